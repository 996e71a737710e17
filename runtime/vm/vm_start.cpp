#include "runtime/vm/vm_start.hpp"

#include <unistd.h>

#include <utility>

#include "messages/domain/pools.hpp"
#include "messages/domain/vm_pending.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/os/clocks.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/disks/pools/pool_manager.hpp"
#include "runtime/vm/host/start_queue.hpp"

namespace blixard::vm {
namespace {

constexpr std::uint64_t start_poll_ms = 100;

}  // namespace

vm_start::~vm_start() { vm_.environment.warm_starts().leave(vm_.id); }

void vm_start::begin() {
  const auto waited_for = std::exchange(waits_for_, step::nothing);
  const bool has_waited = waited_for == step::others || waited_for == step::turn;
  if (!has_waited) began_ms_ = monotonic_ms();
  if (vm_.lifecycle_state.desired().suspends)
    return abandon_keeping_memory();  // a suspend was requested while the start was waiting
  auto blocker = suspension_.start_blocker();
  if (may_be_handed_over(*vm_.wanted)) blocker = "waiting for its live migration to finish";
  snapshots_.revoke();
  if (blocker.empty() && snapshots_.holds_disks())
    blocker = "waiting for its disk to be copied for a snapshot";
  if (blocker.empty()) blocker = devices_.fetch();
  if (blocker.empty()) blocker = pool_move_blocker();
  if (auto* const pools = vm_.environment.options().pools; pools != nullptr && blocker.empty())
    blocker = pools->check_files(vm_.files.disks);
  if (!blocker.empty()) return wait(blocker);
  if (const auto placed = vm_.environment.store().place_disks(vm_.files); !placed) {
    if (!suspension_.resumes()) return fail(placed.error(), true);
    // Giving up would lose the saved memory, so wait for the pool instead.
    return wait(placed.error().message);
  }
  if (has_waited) vm_.lifecycle_state.preparing({}, vm_.now_ms);
  auto disks = vm_.environment.store().disks_to_create(vm_.files);
  for (auto& file : warm_.to_fetch()) disks.push_back(std::move(file));
  if (!disks.empty()) {
    waits_for_ = step::disks;
    first_disk_ = disks.front().disk;
    return vm_.environment.make_disks(vm_.id, std::move(disks));
  }
  if (warm_.is_expected() && !take_turn()) return;
  if (!is_replicated(suspension_.resumes() ? *vm_.wanted : with_start_spec(*vm_.wanted)) ||
      vm_.environment.options().copied.node == 0 ||
      backend_of(*vm_.wanted, vm_.context()) != backend_kind::qemu)
    return start_guard({});
  waits_for_ = step::claim;
  claimed_for_ = vm_.files.disks;
  vm_.environment.claim_disks(vm_.id, claimed_for_);
}

bool vm_start::take_turn() {
  if (vm_.environment.warm_starts().ask(vm_.id, monotonic_ms())) return true;
  wait("waiting for other warm starts on its node", step::turn);
  return false;
}

void vm_start::wait(const std::string& reason, step what) {
  waits_for_ = what;
  poll_ms_ = vm_.now_ms + start_poll_ms;
  vm_.lifecycle_state.preparing(reason, vm_.now_ms);
}

/// A restart after a crash must be quick, so it does not wait for `disk move`. Nor does a resume,
/// because saved memory is valid only with the same files.
std::string vm_start::pool_move_blocker() const {
  auto* const pools = vm_.environment.options().pools;
  if (pools == nullptr) return {};
  const bool waits = moves_disks_at_start(*vm_.wanted) && vm_.lifecycle_state.failures() == 0 &&
                     !suspension_.resumes();
  auto blocker = pools->prepare_start(vm_.files.disks, waits, began_ms_);
  if (blocker.empty() && waits && vm_.wanted->waits_for_pool_move())
    blocker = "waiting for the other replicas of its disk to move to their pool";
  return blocker;
}

bool vm_start::cancel() {
  const auto& cancel_disks = vm_.environment.options().cancel_disks;
  if (waits_for_ == step::disks && cancel_disks) cancel_disks(first_disk_);
  vm_.environment.warm_starts().leave(vm_.id);
  return std::exchange(waits_for_, step::nothing) != step::nothing;
}

void vm_start::on_disk_progress(const disk_progress& updates) {
  if (waits_for_ != step::disks) return;  // the start was cancelled
  if (!updates.ended) return vm_.lifecycle_state.preparing(updates.progress_text, vm_.now_ms);
  waits_for_ = step::nothing;
  if (updates.failure.code != errc::ok) return fail(updates.failure, false);
  warm_.fetched(updates.memory_failure);
  begin();
}

void vm_start::on_disks_claimed(const std::vector<std::string>& disks, claimed_disks locks) {
  // Ignore the result if the start was cancelled or a newer claim has replaced this one.
  if (waits_for_ != step::claim || disks != claimed_for_) return;
  waits_for_ = step::nothing;
  locks ? start_guard(*locks) : fail(locks.error(), false);
}

void vm_start::start_guard(const std::vector<unique_fd>& disk_locks) {
  auto& store = vm_.environment.store();
  // From here on, the exit status of the previous run is irrelevant, even if this start fails.
  if (!store.is_taken(vm_.files)) ::unlink(vm_.path(name_of::state).c_str());
  auto lock = store.open_directory(vm_.files);
  if (!lock) return fail(lock.error(), lock.error().code == errc::not_found);
  if (!prepare_plan()) return;
  if (vm_.is_qemu() && !suspension_.resumes())
    if (auto grown = vm_.grow_disks({}); !grown) return fail(grown.error(), false);
  for (auto* hook : vm_.hooks) hook->on_start();
  // Store the image format before QEMU opens a disk, so that the next start does not probe it
  // again.
  if (auto kept = store.keep(vm_.files, vm_.info); !kept) return fail(kept.error(), false);
  for (const char* old : {name_of::qmp, name_of::agent, name_of::screen, name_of::errors})
    ::unlink(vm_.path(old).c_str());
  if (auto started = guard_.start(std::move(*lock), disk_locks); !started)
    return fail(started.error(), false);
  guard_.send_decision();
  vm_.environment.count(vm_environment::counter::start);
  if (vm_.plan.failures > 0) vm_.environment.count(vm_environment::counter::restart);
}

/// Builds vm_.plan. Returns false, after informing the lifecycle, if the VM cannot run here.
bool vm_start::prepare_plan() {
  auto context = vm_.context();
  auto info = vm_.info;  // a copy, so that nothing is recorded about a rejected image
  context.info = &info;
  auto plan = suspension_.resumes() ? suspension_.plan_to_resume(context) : warm_.plan(context);
  if (!plan && suspension_.resumes()) {
    abandon_keeping_memory();
    return false;
  }
  if (!plan) {
    vm_.plan = launch_plan{};
    vm_.plan.name = vm_.wanted->spec().name();
    vm_.plan.backend = backend_of(*vm_.wanted, vm_.context());
    fail(plan.error(), true);
    return false;
  }
  vm_.info = std::move(info);
  vm_.plan = std::move(*plan);
  vm_.plan.failures = vm_.lifecycle_state.failures();
  vm_.state = guard_state{};
  return true;
}

void vm_start::fail(const error& e, bool is_permanent) {
  // Giving up would lose the saved memory.
  if (suspension_.resumes() && mentions_shortage(e.message)) return wait(e.message);
  vm_.lifecycle_state.exited(
      {ended_by::start, e.message + (e.hint.empty() ? "" : "; " + e.hint), {}, is_permanent},
      vm_.now_ms);
}

/// Abandons the start and keeps the saved memory. This does not count as a failure of the VM.
void vm_start::abandon_keeping_memory() {
  exit_info how;
  how.by = ended_by::start;
  how.has_memory = true;
  vm_.lifecycle_state.exited(how, vm_.now_ms);
}

void vm_start::reconcile() {
  if (vm_.lifecycle_state.now() != condition::starting) vm_.environment.warm_starts().leave(vm_.id);
}

void vm_start::on_time() {
  if (waits_for_ == step::turn && take_turn()) begin();
  if (waits_for_ == step::others && poll_ms_ <= vm_.now_ms) begin();
}

std::optional<std::uint64_t> vm_start::deadline() const {
  if (waits_for_ == step::turn) return vm_.environment.warm_starts().is_next(vm_.id) ? 0 : poll_ms_;
  return waits_for_ == step::others ? std::optional{poll_ms_} : std::nullopt;
}

}  // namespace blixard::vm
