#include "runtime/guard/process/guard_migration.hpp"

#include <algorithm>
#include <iterator>
#include <utility>

#include "runtime/guard/shared/disk_replicas.hpp"
#include "runtime/guard/shared/memory_digest.hpp"

namespace blixard::vm {
namespace {

using replication::disks_are;
using replication::move_step;

}  // namespace

guard_move::guard_move(const launch_plan& plan, guard_monitor& qemu, memory_stream& memory,
                       const std::unique_ptr<guard_disks>& disks, guard_state& state)
    : qemu_(qemu),
      memory_(memory),
      disks_(disks),
      state_(state),
      stops_first_(plan.accelerator != "kvm"),
      source_(node_id{plan.node}, stops_first_) {
  if (plan.arrives_as != 0)
    target_.emplace(node_id{plan.node}, plan.arrives_as, !plan.copied.directories.empty());
  state_.moves = true;
  update_state();
}

// ------------------------------------------------------------------ inputs

void guard_move::set_target_digest(std::uint64_t generation, std::string digest) {
  if (generation == state_.move_try) target_digest_ = std::move(digest);
}

void guard_move::fail(std::uint64_t generation, std::string reason, std::uint64_t now_ms) {
  if (generation == state_.move_try) source_.lost(std::move(reason), now_ms);
}

void guard_move::arrive(unique_fd stream) {
  if (target_) memory_.receive(std::move(stream), true);
}

void guard_move::make_digest() { compares_ = compares_ || target_.has_value(); }

void guard_move::leave(std::uint64_t generation, unique_fd stream, std::uint64_t now_ms) {
  if (generation <= state_.move_try || source_.is_under_way()) return;
  poll_inputs(now_ms);
  state_.move_try = generation;
  refused_ = !stream || memory_.holds_guest() || !source_.begin(generation, now_ms);
  if (!refused_) stream_ = std::move(stream);
  target_digest_.clear();
}

/// Passes the locks to QEMU as well, so that it holds them like the locks that it inherits at a
/// normal start.
void guard_move::take_locks(std::vector<unique_fd> locks) {
  if (!state_.wants_locks || !disks_ || locks.size() != disks_->locks().size()) return;
  state_.wants_locks = false;
  for (std::size_t i = 0; i < locks.size(); ++i)
    qemu_.ask("getfd", R"({"fdname": "lock)" + std::to_string(i) + R"("})", locks[i].get(),
              [](const auto&) {});
  disks_->open_again(std::move(locks));
}

void guard_move::decide(const replication::vm_location& vm, std::uint64_t now_ms) {
  refused_ = refused_ && vm.generation <= state_.move_try;
  source_.decide(vm, now_ms);
  if (target_) target_->decide(vm, now_ms);
}

void guard_move::hear(const std::vector<qmp_message>& events, std::uint64_t now_ms) {
  for (const auto& event : events)
    if (event.name == "STOP") source_.stopped(now_ms);
}

/// Passes the current state of the relay and of QEMU to the state machines.
void guard_move::poll_inputs(std::uint64_t now_ms) {
  const auto disks = !disks_              ? disks_are::none
                     : disks_->closed()   ? disks_are::closed
                     : disks_->lets_run() ? disks_are::open
                                          : disks_are::busy;
  reopens_ = reopens_ && disks == disks_are::closed;
  source_.disks(disks, now_ms);
  const auto& memory = state_.memory;
  if (target_) {
    target_->disks(disks, now_ms);
    if (memory.is == memory_state::step::whole) target_->loaded(now_ms);
    if (memory.is == memory_state::step::failed) target_->failed();
  }
  if (sends_) {
    source_.sent(memory.sent_bytes, memory.total_bytes, now_ms);
    sends_ = memory.is == memory_state::step::flowing;
    if (memory.is == memory_state::step::whole) source_.completed(now_ms);
    if (memory.is == memory_state::step::failed) source_.failed(memory.reason, now_ms);
  }
  if (compares_) compare(now_ms);
  source_.tick(now_ms);
}

void guard_move::compare(std::uint64_t now_ms) {
  const auto& memory = state_.memory;
  if (memory.reason.empty()) memory_.make_digest();
  if (target_) return;  // the supervisor sends the digest to the source
  if (!memory.reason.empty()) return source_.lost(memory.reason, now_ms);
  if (memory.digest.empty() || target_digest_.empty()) return;
  compares_ = false;
  const auto pages = pages_that_differ(memory.digest, target_digest_);
  source_.compared(pages == 0   ? std::string{}
                   : pages == 1 ? "at least 1 page"
                                : "at least " + std::to_string(pages) + " pages",
                   now_ms);
}

// ------------------------------------------------------------------ steps

bool guard_move::is_idle() const noexcept {
  return !target_ && !source_.is_under_way() && !state_.is_leaving && !state_.move_failure &&
         !refused_;
}

bool guard_move::work(std::uint64_t now_ms) {
  for (bool more = true; more;) {
    poll_inputs(now_ms);
    auto steps = source_.take();
    if (target_) std::ranges::copy(target_->take(), std::back_inserter(steps));
    for (const auto step : steps) carry_out(step, now_ms);
    more = !steps.empty();
  }
  update_state();
  return !ends_;
}

void guard_move::carry_out(move_step step, std::uint64_t now_ms) {
  switch (step) {
    case move_step::spare_guest:
      if (disks_) disks_->spare_guest(true);
      return;
    case move_step::hold_guest:  // at other times, memory_stream holds the guest itself
      if (sends_) qemu_.hold(guard_monitor::cause::memory);
      return;
    case move_step::send:
      if (memory_.holds_guest()) return source_.failed("its memory is being saved", now_ms);
      sends_ = true;
      return memory_.send(std::move(stream_), {.answers = true, .stops_first = stops_first_},
                          now_ms);
    case move_step::cancel:
      return memory_.cancel("the migration was aborted");
    case move_step::compare:
      compares_ = true;
      return;
    case move_step::close_disks:
      return disks_->close();
    case move_step::release_locks:
      return disks_->release_locks();
    case move_step::open_disks:
      reopens_ = !target_;
      state_.wants_locks = !disks_->has_locks();
      if (!state_.wants_locks) disks_->open_again({});
      return;
    case move_step::let_go:
      if (target_) state_.still_ms = std::exchange(target_, std::nullopt)->still_ms();
      if (disks_) disks_->spare_guest(false);
      stream_.reset();
      compares_ = false;
      return memory_.resume_guest();
    case move_step::end:
      ends_ = true;
      return;
  }
}

void guard_move::update_state() {
  const auto wanted = source_.wanted();
  if (!proposal_.empty() && state_.wish == proposal_) state_.wish.clear();
  proposal_ = wanted ? encode(*wanted) : std::string{};
  if (wanted) state_.wish = proposal_;
  state_.is_leaving = source_.is_under_way() || reopens_;
  state_.is_arriving = target_.has_value();
  state_.wants_digest = compares_ && !target_ && target_digest_.empty();
  auto failure = source_.failure();
  if (refused_) failure = {.to = {}, .said = "its guard is not ready to migrate it"};
  state_.move_failure.reset();
  if (failure) state_.move_failure = static_cast<std::uint32_t>(failure->why);
  state_.move_said = failure ? failure->said : std::string{};
}

}  // namespace blixard::vm
