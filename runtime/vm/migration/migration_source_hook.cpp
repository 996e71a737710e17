#include "runtime/vm/migration/migration_source_hook.hpp"

#include <algorithm>
#include <array>
#include <utility>

#include "messages/domain/vm_replicas.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/describe/text.hpp"
#include "runtime/disks/replication/entries.hpp"
#include "runtime/disks/replication/migration.hpp"
#include "runtime/guard/shared/console.hpp"

namespace blixard::vm {
namespace {

// The target responds with errc::overloaded while it is fetching one of the VM's CDs.
constexpr std::uint64_t fetch_timeout_ms = 1'800'000;
constexpr std::uint64_t fetch_retry_ms = 250;

/// Sanitizes and truncates text from another node or from QEMU.
std::string as_one_line(const std::string& text) {
  constexpr std::size_t most_bytes = 400;
  return describe::bounded(clean_line(text), most_bytes);
}

}  // namespace

describe::reason why_not_migratable(const launch_plan& plan, const guard_state& state) {
  using describe::make_reason;
  if (plan.backend != backend_kind::qemu) return make_reason(pb::Why::RUN_IS_PROCESS);
  if (!state.disks.empty() && plan.copied.directories.empty())
    return make_reason(pb::Why::RUN_NOT_COPIED);
  if (!plan.forwards.empty()) return make_reason(pb::Why::RUN_HAS_FORWARDS);
  return {};
}

void migration_source_hook::reconcile() {
  update_attempt();
  const bool is_due = vm_.now_ms >= due_ms_;
  if (step_ == step::waiting && is_due && vm_.is_up() && qemu_.is_ready() && !vm_.state.halted &&
      !vm_.state.is_migrating_out && !is_busy_())
    describe_machine_now();
  else if (step_ == step::waiting && vm_.has_backup_disk() &&
           vm_.now_ms >= due_ms_ + backup_release_timeout_ms)
    fail(pb::Why::MEMORY_NOT_SENT, "the guest has not released its attached backup");
  else if (step_ == step::waiting && vm_.now_ms >= due_ms_ + busy_timeout_ms)
    fail(pb::Why::MEMORY_NOT_SENT, "a snapshot or disk change is taking too long");
  else if (step_ == step::retrying_offer && is_due)
    offer();
  if (step_ == step::sending && vm_.state.migration_attempt == *attempt_ &&
      vm_.state.wants_digest && !std::exchange(digest_requested_, true))
    request_digest();
  const bool has_begun = step_ != step::none && step_ != step::waiting && step_ != step::over;
  vm_.is_migrating_out = has_begun || vm_.state.is_migrating_out;
}

void migration_source_hook::update_attempt() {
  const bool should_migrate = vm_.wanted && vm_.lifecycle_state.has_desired_state() &&
                              vm_.is_alive() && is_migrating_live(*vm_.wanted);
  if (attempt_ && (!vm_.wanted || vm_.wanted->generation() != *attempt_)) on_exit();
  if (!should_migrate && step_ != step::sending) on_exit();
  if (!should_migrate) return;
  if (!attempt_) {
    attempt_ = std::make_shared<const std::uint64_t>(vm_.wanted->generation());
    target_ = node_id{vm_.wanted->move_to()};
    step_ = step::waiting;
    due_ms_ = vm_.now_ms + after_failure_ms * vm_.wanted->moving().failures();
  }
  // An earlier supervisor has already passed the stream to the guard.
  if (step_ == step::waiting && vm_.state.migration_attempt == *attempt_) step_ = step::sending;
}

void migration_source_hook::on_exit() {
  attempt_.reset();
  step_ = step::none;
  digest_requested_ = false;
  failure_.Clear();
  reported_ = {};
  vm_.is_migrating_out = false;
}

std::optional<std::uint64_t> migration_source_hook::deadline() const {
  if (step_ == step::waiting) return due_ms_ + (due_ms_ > vm_.now_ms ? 0 : busy_timeout_ms);
  return step_ == step::retrying_offer ? std::optional{due_ms_} : std::nullopt;
}

void migration_source_hook::fail(pb::Why::Code code, const std::string& detail) {
  step_ = step::over;
  failure_ = describe::make_reason(code, {target_.value()});
  failure_.set_said(as_one_line(detail));
  vm_.log().warn(describe::sentence_for(failure_));
}

// ------------------------------------------------------------------ offering the VM

void migration_source_hook::describe_machine_now() {
  if (const auto why = why_not_migratable(vm_.plan, vm_.state); why.code() != pb::Why::NOTHING)
    return fail(pb::Why::MEMORY_NOT_SENT, describe::sentence_for(why));
  step_ = step::describing;
  describe_machine(
      qemu_.executor(), vm_.plan, vm_.state,
      [this, alive = std::weak_ptr{attempt_}](tl::expected<machine_shape, error> shape) {
        if (alive.expired()) return;
        if (!shape) return fail(pb::Why::MEMORY_NOT_SENT, shape.error().message);
        shape->owes_thaw = agent_.channel().owes_thaw();
        shape_ = encode(*shape);
        offer_until_ms_ = vm_.now_ms + offer_timeout_ms;
        offer_delay_ms_ = offer_retry_ms;
        offer();
      });
}

/// Sends a request to the target. `then` is called on the supervisor's thread, unless the attempt
/// is over by then.
void migration_source_hook::submit(const migration_request& request,
                                   std::function<void(memory_response, unique_fd)> then) {
  auto* const channel = vm_.environment.options().memory;
  if (channel == nullptr)
    return then(tl::unexpected(make_error(errc::connection_lost, "this node cannot send memory")),
                {});
  const auto address = vm_.replica_addresses.find(target_);
  channel->submit(
      {.cluster = vm_.environment.cluster(),
       .to = target_,
       .address = address == vm_.replica_addresses.end() ? std::string{} : address->second,
       .text = encode(request),
       .streams = request.what == migration_request::kind::offer},
      [&loop = vm_.environment, id = vm_.id, alive = std::weak_ptr{attempt_},
       handler = std::move(then)](memory_response answer, unique_fd stream) {
        loop.later(id, [alive, handler, response = std::move(answer),
                        held = std::make_shared<unique_fd>(std::move(stream))] {
          if (!alive.expired()) handler(response, std::move(*held));
        });
      });
}

void migration_source_hook::offer() {
  step_ = step::offering;
  submit({.what = migration_request::kind::offer,
          .vm = vm_.id,
          .generation = *attempt_,
          .shape = shape_},
         [this](const memory_response& answer, unique_fd stream) {
           on_offer_response(answer, stream);
         });
}

void migration_source_hook::on_offer_response(const memory_response& answer,
                                              const unique_fd& stream) {
  if (answer) {
    step_ = step::sending;
    reported_ms_ = vm_.now_ms;
    if (!guard_.send(guard_commands::send_memory{*attempt_}, std::array{stream.get()}))
      fail(pb::Why::MEMORY_NOT_SENT, "its guard does not accept commands");
    return;
  }
  const auto code = answer.error().code;
  if (code == errc::overloaded && vm_.now_ms < offer_until_ms_ + fetch_timeout_ms) {
    step_ = step::retrying_offer;
    due_ms_ = vm_.now_ms + fetch_retry_ms;
    return;
  }
  const bool is_transient = code == errc::unavailable || code == errc::connection_lost;
  if (!is_transient || vm_.now_ms >= offer_until_ms_)
    return fail(code == errc::connection_lost ? pb::Why::MEMORY_NOT_SENT : pb::Why::TARGET_REFUSES,
                answer.error().message);
  step_ = step::retrying_offer;
  due_ms_ = std::min(vm_.now_ms + offer_delay_ms_, offer_until_ms_);
  offer_delay_ms_ *= 2;
}

// ------------------------------------------------------------------ during the transfer

void migration_source_hook::request_digest() {
  submit(
      {.what = migration_request::kind::digest, .vm = vm_.id, .generation = *attempt_, .shape = {}},
      [this](const memory_response& answer, unique_fd /*none*/) {
        const bool is_digest = answer && !answer->empty() && answer->size() <= digest_max_bytes &&
                               answer->find_first_not_of("0123456789abcdef") == std::string::npos;
        if (is_digest) return guard_.send(guard_commands::target_digest{*attempt_, *answer});
        const auto cause = answer ? "invalid digest" : as_one_line(answer.error().message);
        guard_.send(guard_commands::fail_migration{
            *attempt_, "the memory on the target could not be compared: " + cause});
      });
}

describe::reason migration_source_hook::failure() const {
  const auto& state = vm_.state;
  if (state.migration_attempt != *attempt_ || !state.migration_failure) return failure_;
  return replication::why_of(
      {.generation = *attempt_,
       .why = static_cast<replication::migration_failure::cause>(*state.migration_failure),
       .to = target_,
       .message = as_one_line(state.migration_error),
       .max_downtime_ms = vm_.wanted ? vm_.wanted->moving().max_downtime_ms() : 0,
       .needed_downtime_ms = state.needed_downtime_ms});
}

void migration_source_hook::on_guard_state(const guard_state& before) {
  const auto& state = vm_.state;
  if (attempt_ && state.migration_failure && !before.migration_failure)
    vm_.log().warn("live migration failed: " + describe::sentence_for(failure()));
  if (!attempt_ || state.migration_attempt != *attempt_ || !state.is_migrating_out) return;
  const bool is_complete = state.memory.status == memory_state::step::complete;
  if (!is_complete && vm_.now_ms < reported_ms_ + progress_every_ms) return;
  reported_ = state.memory;
  reported_ms_ = vm_.now_ms;
}

void migration_source_hook::add_to_report(pb::VmReport_One& report) const {
  if (!vm_.is_up()) return;
  auto blocker = why_not_migratable(vm_.plan, vm_.state);
  report.set_live(blocker.code() == pb::Why::NOTHING);
  if (!report.live()) *report.mutable_not_live() = std::move(blocker);
  if (!attempt_) return;
  auto failed = failure();
  if (reported_.total_bytes == 0 && failed.code() == pb::Why::NOTHING) return;
  auto& move = *report.mutable_move();
  move.Clear();  // drop the data of the migration that brought it here
  move.set_generation(*attempt_);
  move.set_sent_bytes(reported_.sent_bytes);
  move.set_left_bytes(reported_.left_bytes);
  move.set_total_bytes(reported_.total_bytes);
  move.set_rounds(reported_.rounds);
  move.set_throttle_percent(reported_.throttle_percent);
  if (failed.code() != pb::Why::NOTHING) *move.mutable_failed() = std::move(failed);
}

}  // namespace blixard::vm
