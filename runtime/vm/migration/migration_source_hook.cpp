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

// The other node says errc::overloaded while it fetches a CD of the VM.
constexpr std::uint64_t fetch_for_ms = 1'800'000;
constexpr std::uint64_t fetch_again_ms = 250;

/// Of another node, or of QEMU.
std::string as_one_line(const std::string& text) {
  constexpr std::size_t most_bytes = 400;
  return describe::bounded(clean_line(text), most_bytes);
}

}  // namespace

describe::reason why_run_stays(const launch_plan& plan, const guard_state& state) {
  using describe::make_reason;
  if (plan.backend != backend_kind::qemu) return make_reason(pb::Why::RUN_IS_PROCESS);
  if (!state.moves || plan.shape.empty()) return make_reason(pb::Why::RUN_IS_OLD);
  if (!state.disks.empty() && plan.copied.directories.empty())
    return make_reason(pb::Why::RUN_NOT_COPIED);
  if (!plan.forwards.empty()) return make_reason(pb::Why::RUN_HAS_FORWARDS);
  return {};
}

void migration_source_hook::settle() {
  follow_cluster();
  const bool is_due = vm_.now_ms >= due_ms_;
  if (step_ == step::waits && is_due && vm_.is_up() && qemu_.is_ready() && !vm_.state.halted &&
      !vm_.state.is_leaving && !is_busy_())
    describe_machine_now();
  else if (step_ == step::waits && vm_.now_ms >= due_ms_ + busy_for_ms)
    fail(pb::Why::MEMORY_NOT_SENT, "a snapshot or a change of its disks does not end");
  else if (step_ == step::offers_later && is_due)
    offer();
  if (step_ == step::told && vm_.state.move_try == *try_ && vm_.state.wants_digest &&
      !std::exchange(asks_digest_, true))
    ask_digest();
  const bool has_begun = step_ != step::none && step_ != step::waits && step_ != step::over;
  vm_.is_leaving = has_begun || vm_.state.is_leaving;
}

void migration_source_hook::follow_cluster() {
  const bool is_to_go =
      vm_.wanted && vm_.lifecycle_state.has_desire() && vm_.lives() && moves_live(*vm_.wanted);
  if (try_ && (!vm_.wanted || vm_.wanted->generation() != *try_)) ended();
  if (!is_to_go && step_ != step::told) ended();
  if (!is_to_go) return;
  if (!try_) {
    try_ = std::make_shared<const std::uint64_t>(vm_.wanted->generation());
    to_ = node_id{vm_.wanted->move_to()};
    step_ = step::waits;
    due_ms_ = vm_.now_ms + after_failure_ms * vm_.wanted->moving().failures();
  }
  // An earlier supervisor has come so far.
  if (step_ == step::waits && vm_.state.move_try == *try_) step_ = step::told;
}

void migration_source_hook::ended() {
  try_.reset();
  step_ = step::none;
  asks_digest_ = false;
  failure_.Clear();
  shown_ = {};
  vm_.is_leaving = false;
}

std::optional<std::uint64_t> migration_source_hook::deadline() const {
  if (step_ == step::waits) return due_ms_ + (due_ms_ > vm_.now_ms ? 0 : busy_for_ms);
  return step_ == step::offers_later ? std::optional{due_ms_} : std::nullopt;
}

void migration_source_hook::fail(pb::Why::Code code, const std::string& said) {
  step_ = step::over;
  failure_ = describe::make_reason(code, {to_.value()});
  failure_.set_said(as_one_line(said));
  vm_.log("warn", describe::say(failure_));
}

// ------------------------------------------------------------------ before the guard

void migration_source_hook::describe_machine_now() {
  if (const auto why = why_run_stays(vm_.plan, vm_.state); why.code() != pb::Why::NOTHING)
    return fail(pb::Why::MEMORY_NOT_SENT, describe::say(why));
  step_ = step::describes;
  describe_machine(
      qemu_.executor(), vm_.plan, vm_.state,
      [this, alive = std::weak_ptr{try_}](const tl::expected<machine_shape, error>& shape) {
        if (alive.expired()) return;
        if (!shape) return fail(pb::Why::MEMORY_NOT_SENT, shape.error().message);
        shape_ = encode(*shape);
        offer_until_ms_ = vm_.now_ms + offer_for_ms;
        pause_ms_ = offer_again_ms;
        offer();
      });
}

/// `then` is called on the supervisor's thread, unless the try is over by then.
void migration_source_hook::ask(const migration_request& question,
                                std::function<void(memory_answer, unique_fd)> then) {
  auto* const channel = vm_.environment.options().memory;
  if (channel == nullptr)
    return then(tl::unexpected(make_error(errc::connection_lost, "this node sends none")), {});
  const auto address = vm_.where.find(to_);
  channel->ask({.cluster = vm_.environment.cluster(),
                .to = to_,
                .address = address == vm_.where.end() ? std::string{} : address->second,
                .text = encode(question),
                .streams = question.what == migration_request::kind::offer},
               [&loop = vm_.environment, id = vm_.id, alive = std::weak_ptr{try_},
                tell = std::move(then)](memory_answer answer, unique_fd stream) {
                 loop.later(id, [alive, tell, said = std::move(answer),
                                 held = std::make_shared<unique_fd>(std::move(stream))] {
                   if (!alive.expired()) tell(said, std::move(*held));
                 });
               });
}

void migration_source_hook::offer() {
  step_ = step::offers;
  ask({.what = migration_request::kind::offer, .vm = vm_.id, .generation = *try_, .shape = shape_},
      [this](const memory_answer& answer, unique_fd stream) { offered(answer, stream); });
}

void migration_source_hook::offered(const memory_answer& answer, const unique_fd& stream) {
  if (answer) {
    step_ = step::told;
    shown_ms_ = vm_.now_ms;
    if (!guard_.send(guard_commands::send_memory{*try_}, std::array{stream.get()}))
      fail(pb::Why::MEMORY_NOT_SENT, "its guard does not listen");
    return;
  }
  const auto code = answer.error().code;
  if (code == errc::overloaded && vm_.now_ms < offer_until_ms_ + fetch_for_ms) {
    step_ = step::offers_later;
    due_ms_ = vm_.now_ms + fetch_again_ms;
    return;
  }
  const bool may_pass = code == errc::unavailable || code == errc::connection_lost;
  if (!may_pass || vm_.now_ms >= offer_until_ms_)
    return fail(code == errc::connection_lost ? pb::Why::MEMORY_NOT_SENT : pb::Why::TARGET_REFUSES,
                answer.error().message);
  step_ = step::offers_later;
  due_ms_ = std::min(vm_.now_ms + pause_ms_, offer_until_ms_);
  pause_ms_ *= 2;
}

// ------------------------------------------------------------------ while the guard is at it

void migration_source_hook::ask_digest() {
  ask({.what = migration_request::kind::digest, .vm = vm_.id, .generation = *try_, .shape = {}},
      [this](const memory_answer& answer, unique_fd /*none*/) {
        const bool is_digest = answer && !answer->empty() && answer->size() <= digest_max_bytes &&
                               answer->find_first_not_of("0123456789abcdef") == std::string::npos;
        if (is_digest) return guard_.send(guard_commands::target_digest{*try_, *answer});
        const auto cause = answer ? "invalid digest" : as_one_line(answer.error().message);
        guard_.send(guard_commands::fail_migration{
            *try_, "the memory on the target could not be compared: " + cause});
      });
}

describe::reason migration_source_hook::failure() const {
  const auto& state = vm_.state;
  if (state.move_try != *try_ || !state.move_failure) return failure_;
  return replication::why_of(
      {.generation = *try_,
       .why = static_cast<replication::move_failure::cause>(*state.move_failure),
       .to = to_,
       .said = as_one_line(state.move_said)});
}

void migration_source_hook::heard(const guard_state& before) {
  const auto& state = vm_.state;
  if (try_ && state.move_failure && !before.move_failure)
    vm_.log("warn", "its memory has not moved: " + describe::say(failure()));
  if (!try_ || state.move_try != *try_ || !state.is_leaving) return;
  const bool is_whole = state.memory.is == memory_state::step::whole;
  if (!is_whole && vm_.now_ms < shown_ms_ + progress_every_ms) return;
  shown_ = state.memory;
  shown_ms_ = vm_.now_ms;
}

void migration_source_hook::describe(pb::VmReport_One& report) const {
  if (!vm_.is_up()) return;
  auto stays = why_run_stays(vm_.plan, vm_.state);
  report.set_live(stays.code() == pb::Why::NOTHING);
  if (!report.live()) *report.mutable_not_live() = std::move(stays);
  if (!try_) return;
  auto failed = failure();
  if (shown_.total_bytes == 0 && failed.code() == pb::Why::NOTHING) return;
  auto& move = *report.mutable_move();
  move.Clear();  // of its own arrival
  move.set_generation(*try_);
  move.set_sent_bytes(shown_.sent_bytes);
  move.set_left_bytes(shown_.left_bytes);
  move.set_total_bytes(shown_.total_bytes);
  move.set_rounds(shown_.rounds);
  move.set_throttle_percent(shown_.throttle_percent);
  if (failed.code() != pb::Why::NOTHING) *move.mutable_failed() = std::move(failed);
}

}  // namespace blixard::vm
