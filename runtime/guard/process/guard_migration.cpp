#include "runtime/guard/process/guard_migration.hpp"

#include <algorithm>
#include <iterator>
#include <utility>

#include "runtime/guard/shared/disk_replicas.hpp"
#include "runtime/guard/shared/memory_digest.hpp"

namespace blixard::vm {
namespace {

using replication::disk_status;
using replication::migration_step;

}  // namespace

guard_migration::guard_migration(const launch_plan& plan, guard_monitor& qemu,
                                 memory_stream& memory, const std::unique_ptr<guard_disks>& disks,
                                 guard_state& state)
    : qemu_(qemu),
      memory_(memory),
      disks_(disks),
      state_(state),
      pauses_first_(plan.accelerator != "kvm"),
      tolerated_pages_(plan.accelerator == "kvm"
                           ? pages_written_by_kvm(std::max(plan.vcpus, plan.vcpus_max))
                           : 0),
      source_(node_id{plan.node}, pauses_first_) {
  if (plan.incoming_attempt != 0)
    target_.emplace(node_id{plan.node}, plan.incoming_attempt, !plan.copied.directories.empty());
  update_state();
}

// ------------------------------------------------------------------ inputs

void guard_migration::set_target_digest(std::uint64_t generation, std::string digest) {
  if (generation == state_.migration_attempt) target_digest_ = std::move(digest);
}

void guard_migration::fail(std::uint64_t generation, std::string reason, std::uint64_t now_ms) {
  if (generation == state_.migration_attempt) source_.lost(std::move(reason), now_ms);
}

void guard_migration::start_incoming(unique_fd stream) {
  if (target_) memory_.receive(std::move(stream), true);
}

void guard_migration::make_digest() { is_comparing_ = is_comparing_ || target_.has_value(); }

void guard_migration::start_outgoing(std::uint64_t generation, unique_fd stream,
                                     std::uint64_t now_ms) {
  if (generation <= state_.migration_attempt || source_.is_in_progress()) return;
  poll_inputs(now_ms);
  state_.migration_attempt = generation;
  refused_ = !stream || memory_.holds_guest() || !source_.begin(generation, now_ms);
  if (!refused_) stream_ = std::move(stream);
  target_digest_.clear();
}

/// Passes the locks to QEMU as well, so that it holds them like the locks that it inherits at a
/// normal start.
void guard_migration::take_locks(std::vector<unique_fd> locks) {
  if (!state_.wants_locks || !disks_ || locks.size() != disks_->locks().size()) return;
  state_.wants_locks = false;
  for (std::size_t i = 0; i < locks.size(); ++i)
    qemu_.execute_qmp("getfd", R"({"fdname": "lock)" + std::to_string(i) + R"("})", locks[i].get(),
                      [](const auto&) {});
  disks_->open_again(std::move(locks));
}

void guard_migration::decide(const replication::vm_location& vm, std::uint64_t now_ms) {
  refused_ = refused_ && vm.generation <= state_.migration_attempt;
  source_.decide(vm, now_ms);
  if (target_) target_->decide(vm, now_ms);
}

void guard_migration::handle(const std::vector<qmp_message>& events, std::uint64_t now_ms) {
  for (const auto& event : events) {
    if (event.name == "STOP") source_.stopped(now_ms);
    if (event.name == "RESUME") source_.resumed();
  }
}

/// Passes the current state of the relay and of QEMU to the state machines.
void guard_migration::poll_inputs(std::uint64_t now_ms) {
  const auto disks = !disks_                         ? disk_status::none
                     : disks_->closed()              ? disk_status::closed
                     : disks_->allows_guest_to_run() ? disk_status::open
                                                     : disk_status::busy;
  is_reopening_ = is_reopening_ && disks == disk_status::closed;
  source_.disks(disks, now_ms);
  const auto& memory = state_.memory;
  if (target_) {
    target_->disks(disks, now_ms);
    if (memory.status == memory_state::step::complete) target_->loaded(now_ms);
    if (memory.status == memory_state::step::failed) target_->failed();
  }
  if (is_sending_) {
    source_.sent({.sent_bytes = memory.sent_bytes,
                  .total_bytes = memory.total_bytes,
                  .left_bytes = memory.left_bytes,
                  .rounds = memory.rounds,
                  .throttle_percent = memory.throttle_percent},
                 now_ms);
    memory_.set_switchover(source_.switchover_ms());
    is_sending_ = memory.status == memory_state::step::flowing;
    if (memory.status == memory_state::step::complete) source_.completed(now_ms);
    if (memory.status == memory_state::step::failed) source_.failed(memory.reason, now_ms);
  }
  if (is_comparing_) compare(now_ms);
  source_.tick(now_ms);
}

void guard_migration::compare(std::uint64_t now_ms) {
  const auto& memory = state_.memory;
  if (memory.reason.empty()) memory_.make_digest();
  if (target_) return;  // the supervisor sends the digest to the source
  if (!memory.reason.empty()) return source_.lost(memory.reason, now_ms);
  if (memory.digest.empty() || target_digest_.empty()) return;
  is_comparing_ = false;
  const auto pages = count_differing_pages(memory.digest, target_digest_);
  source_.compared(pages <= tolerated_pages_ ? std::string{}
                   : pages == 1              ? "at least 1 page"
                                             : "at least " + std::to_string(pages) + " pages",
                   now_ms);
}

// ------------------------------------------------------------------ steps

bool guard_migration::is_idle() const noexcept {
  return !target_ && !source_.is_in_progress() && !state_.is_migrating_out &&
         !state_.migration_failure && !refused_;
}

bool guard_migration::work(std::uint64_t now_ms) {
  for (bool more = true; more;) {
    poll_inputs(now_ms);
    auto steps = source_.take_steps();
    if (target_) std::ranges::copy(target_->take_steps(), std::back_inserter(steps));
    for (const auto step : steps) execute_step(step, now_ms);
    more = !steps.empty();
  }
  update_state();
  return !must_kill_qemu_;
}

void guard_migration::execute_step(migration_step step, std::uint64_t now_ms) {
  switch (step) {
    case migration_step::suppress_pauses:
      if (disks_) disks_->suppress_pauses(true);
      return;
    case migration_step::hold_guest:  // at other times, memory_stream holds the guest itself
      if (is_sending_) qemu_.hold(guard_monitor::cause::memory);
      return;
    case migration_step::send:
      if (memory_.holds_guest()) return source_.failed("its memory is being saved", now_ms);
      is_sending_ = true;
      return memory_.send(std::move(stream_),
                          {.answers = true,
                           .pauses_first = pauses_first_,
                           .switchover_ms = source_.switchover_ms(),
                           .bandwidth = source_.bandwidth()},
                          now_ms);
    case migration_step::cancel:
      return memory_.cancel("the migration was aborted");
    case migration_step::compare:
      is_comparing_ = true;
      return;
    case migration_step::close_disks:
      return disks_->close();
    case migration_step::release_locks:
      return disks_->release_locks();
    case migration_step::open_disks:
      is_reopening_ = !target_;
      state_.wants_locks = !disks_->has_locks();
      if (!state_.wants_locks) disks_->open_again({});
      return;
    case migration_step::release_guest:
      if (target_) state_.downtime_ms = std::exchange(target_, std::nullopt)->still_ms();
      if (disks_) disks_->suppress_pauses(false);
      stream_.reset();
      is_comparing_ = false;
      return memory_.resume_guest();
    case migration_step::end:
      must_kill_qemu_ = true;
      return;
  }
}

void guard_migration::update_state() {
  const auto wanted = source_.wanted();
  if (!proposal_.empty() && state_.proposal == proposal_) state_.proposal.clear();
  proposal_ = wanted ? encode(*wanted) : std::string{};
  if (wanted) state_.proposal = proposal_;
  state_.is_migrating_out = source_.is_in_progress() || is_reopening_;
  state_.is_migrating_in = target_.has_value();
  state_.wants_digest = is_comparing_ && !target_ && target_digest_.empty();
  auto failure = source_.failure();
  if (refused_) failure = {.to = {}, .message = "its guard is not ready to migrate it"};
  state_.migration_failure.reset();
  if (failure) state_.migration_failure = static_cast<std::uint32_t>(failure->why);
  state_.migration_error = failure ? failure->message : std::string{};
  state_.needed_downtime_ms = failure ? failure->needed_downtime_ms : 0;
}

}  // namespace blixard::vm
