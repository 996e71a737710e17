// Pauses, freezes and thaws the guard's VM as its node's lease requires (guard_impl.hpp).
#include <utility>

#include "runtime/base/os/memory_lock.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/os/unix_time.hpp"
#include "runtime/guard/process/guard_impl.hpp"
#include "runtime/guard/shared/qemu_names.hpp"

namespace blixard::vm {

void guard::start_fence(lease_timer timer) {
  fence_.emplace(static_cast<pid_t>(state_.pid), cgroup_, lease_.page(), std::move(timer));
  if (const auto started = fence_->start(); !started)
    kill_vm(ended_by::start, started.error().message);
  if (disks_) fence_->set_relay(disks_->freeze_switch());
  if (const auto locked = lock_used_memory(); !locked) report_error(locked.error().message);
}

void guard::check_lease() {
  if (child_exited_) return;
  const auto step = lease_.check();
  if (fence_->is_frozen()) freeze();  // the lease may have been renewed since
  switch (step) {
    case lease_watch::step::runs:
      return thaw();
    case lease_watch::step::halts:
      return halt();
    case lease_watch::step::freezes:
      return freeze();
    case lease_watch::step::over:
      return kill_vm(ended_by::lease,
                     "the node's lease expired, and the node is no longer a member");
  }
}

/// Pauses the guest just before the lease expires. The state is published first, so that the
/// supervisor does not mistake it for a pause by the user.
void guard::halt() {
  if (std::exchange(state_.frozen, true)) return;
  state_.halted = true;
  state_.frozen_since_ms = host_time_ms();
  publish(false);
  if (!monitor_) return;
  // Release the forwarded ports: a frozen QEMU would keep them from another node on this host that
  // takes over the VM. The node updates the list while the VM runs, and reopens the ports after a
  // thaw. This comes first because `stop` can block on a disk's replicas.
  if (plan_.has_user_mode_nics)
    if (const auto plan = read_file(name_of::spec).and_then(decode_plan))
      for (const auto& forward : plan->nat_ports)
        monitor_->execute_qmp(hmp_command, hostfwd_remove(forward), -1, [](const auto&) {});
  monitor_->hold(guard_monitor::cause::lease);
}

/// Freezes the VM when the lease has expired, because another node may now start it. The VM is not
/// killed, so that it can resume if no other node has done so.
void guard::freeze() {
  if (frozen_ || killed_by_) return;
  halt();
  if (state_.stopping)
    kill_vm(ended_by::lease, "its host shut down, and the node's lease had expired");
  frozen_ = true;
  frozen_ms_ = now_ms();
  if (!fence_->freeze())
    return kill_vm(ended_by::lease, "the node's lease expired, and the VM could not be frozen");
  if (killed_by_) return;
  state_.proposal.clear();
  publish(false);
  files_->note("frozen: this host is cut off from the cluster");
}

/// Resumes the VM when the node has a lease again. The guest stays paused if the user has paused it
/// or it is waiting for its replicas.
void guard::thaw() {
  if (!state_.frozen || killed_by_) return;
  if (frozen_ && !fence_->thaw(lease_.page())) return;
  state_.frozen = false;
  state_.frozen_for_ms = host_time_ms() - state_.frozen_since_ms;
  state_.halted = is_halted();
  if (std::exchange(frozen_, false)) {
    frozen_total_ms_ += now_ms() - frozen_ms_;
    if (!is_qemu()) pause_process(state_.phase == guard_phase::paused);
    files_->note("resumed: this host has its lease again");
  }
  if (monitor_) monitor_->release_guest(guard_monitor::cause::lease);
  if (disks_) on_disks();
  publish(false);
  if (std::exchange(term_pending_, false)) request_shutdown();
}

}  // namespace blixard::vm
