// The supervisor's object for one VM.
//
// The VM's lifecycle, a pure state machine, makes the decisions. Hooks (hook.hpp) do the work, one
// concern each. This class turns events into inputs for both, and passes the lifecycle's actions to
// the responsible hook. It never blocks, and is used only on the supervisor's thread.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "runtime/vm/hooks/agent_hook.hpp"
#include "runtime/vm/hooks/backup_disk_hook.hpp"
#include "runtime/vm/hooks/clock_hook.hpp"
#include "runtime/vm/hooks/devices_hook.hpp"
#include "runtime/vm/hooks/disks_hook.hpp"
#include "runtime/vm/hooks/guard_hook.hpp"
#include "runtime/vm/hooks/guest_hook.hpp"
#include "runtime/vm/hooks/health_hook.hpp"
#include "runtime/vm/hooks/job_hook.hpp"
#include "runtime/vm/hooks/links_hook.hpp"
#include "runtime/vm/hooks/nat_ports_hook.hpp"
#include "runtime/vm/hooks/qemu_hook.hpp"
#include "runtime/vm/hooks/resize_hook.hpp"
#include "runtime/vm/hooks/screen_hook.hpp"
#include "runtime/vm/hooks/snapshots_hook.hpp"
#include "runtime/vm/hooks/stats_hook.hpp"
#include "runtime/vm/hooks/suspension_hook.hpp"
#include "runtime/vm/hooks/windows_hook.hpp"
#include "runtime/vm/migration/migration_source_hook.hpp"
#include "runtime/vm/migration/migration_target_hook.hpp"
#include "runtime/vm/vm_clock.hpp"
#include "runtime/vm/vm_reports.hpp"
#include "runtime/vm/vm_start.hpp"

namespace blixard::vm {

class vm_entry {
 public:
  vm_entry(vm_environment& environment, screen_budget& screens, std::uint64_t id,
           std::string directory)
      : vm_(environment, id, std::move(directory)), screen_(vm_, qemu_, screens) {}
  ~vm_entry();
  vm_entry(const vm_entry&) = delete;
  vm_entry& operator=(const vm_entry&) = delete;

  /// Takes over a VM that an earlier supervisor left running.
  void adopt(std::uint64_t now_ms);
  void set_desired(std::shared_ptr<const pb::Vm> vm, replication::node_addresses addresses,
                   std::uint64_t now_ms);
  /// Prepares for a live migration of the VM to this node. Precondition: is_only_expected().
  void expect(std::shared_ptr<const pb::Vm> vm, replication::node_addresses addresses,
              std::uint64_t now_ms);
  /// Handles a request from the source node, after expect(). The result goes to `answer`.
  void handle_migration_request(const migration_request& request,
                                migration_target_hook::responder answer, std::uint64_t now_ms);
  /// Aborts an incoming migration unless the cluster confirms it soon. Called after the cluster
  /// state was replaced.
  void await_confirmation(std::uint64_t now_ms);
  /// Returns true if the VM has not run here: the entry is new, or the VM is still migrating here.
  [[nodiscard]] bool is_only_expected() const {
    return !vm_.lifecycle_state.has_desired_state() && !vm_.is_alive();
  }
  /// Returns true if the VM is migrating here and the handover has not been seen yet.
  [[nodiscard]] bool awaits_handover() const {
    return vm_.is_migrating_in && vm_.plan.generation == vm_.plan.incoming_attempt;
  }
  /// Runs work that was queued with vm_environment::later().
  void run(const std::function<void()>& work, std::uint64_t now_ms);
  /// Receives the result of vm_environment::claim_disks(): the disks' locks, or an error.
  void on_disks_claimed(const std::vector<std::string>& disks, claimed_disks locks,
                        std::uint64_t now_ms);
  /// Takes a snapshot. The result goes to order.done.
  void snapshot(snapshot_request order, std::uint64_t now_ms);
  void attach_backup(backup_disk_request request, std::uint64_t now_ms);
  /// Handles a request for the guest agent or the screen. The result goes to request.done.
  void handle_guest_request(guest_request request, std::uint64_t now_ms);
  [[nodiscard]] bool has_name(const std::string& tenant, const std::string& name) const {
    return vm_.wanted && !is_gone() && !is_only_expected() && vm_.files.tenant == tenant &&
           vm_.files.name == name;
  }
  /// Receives the progress of vm_environment::make_disks().
  void on_disk_progress(const disk_progress& updates, std::uint64_t now_ms);
  void forget(std::uint64_t now_ms);
  /// Called after the node's lease had expired. `placed` is the VM's current placed_index. Kills a
  /// run that belongs to an earlier placement, because the VM may have run on another node since.
  void check_placement(std::uint64_t placed, std::uint64_t now_ms);
  /// Returns true while the VM still has processes here that belong to an outdated placement.
  [[nodiscard]] bool is_stale() const noexcept { return stale_; }
  /// Reports the VM as stopping because the host is shutting down. Its guard will stop it.
  void on_host_stop(std::uint64_t now_ms);
  void on_event(fd_role role, std::uint64_t now_ms);
  void on_time(std::uint64_t now_ms);

  /// Returns the latest time at which on_time() must be called.
  [[nodiscard]] std::optional<std::uint64_t> deadline() const;
  [[nodiscard]] bool waits_for_lease() const { return vm_.lifecycle_state.waits_for_lease(); }
  /// Returns true if nothing remains of the VM and that has been reported.
  [[nodiscard]] bool is_gone() const {
    return vm_.lifecycle_state.now() == condition::gone ||
           (is_only_expected() && migration_target_.is_abandoned());
  }

 private:
  void update_clock(std::uint64_t now_ms);
  [[nodiscard]] std::optional<exit_info> load_last_run(const pb::Vm& vm);
  void store_desired(std::shared_ptr<const pb::Vm> vm, replication::node_addresses addresses);
  void update_placement();
  void update_lease();
  void begin_snapshot(snapshot_request order);
  void process_actions();
  void run_action(action a);
  void power_down();
  void pause_or_resume(bool pause);
  void pause_when_thawed();
  void kill();
  void remove();
  [[nodiscard]] bool is_being_changed();
  [[nodiscard]] agent_sender make_agent_sender();

  vm_common vm_;
  vm_clock clock_;  // source of vm_.now_ms
  std::uint64_t real_ms_ = 0;
  bool stale_ = false;
  // Hooks are called in this order. A hook may use the hooks that are declared above it.
  guard_hook guard_{vm_};
  qemu_hook qemu_{vm_, guard_};
  agent_hook agent_{vm_, qemu_};
  migration_target_hook migration_target_{vm_, guard_, qemu_, agent_};
  post_migration_hook post_migration_{vm_, guard_, qemu_, agent_};
  clock_hook guest_clock_{vm_, qemu_, agent_};
  warm_hook warm_{vm_, guard_, qemu_, agent_};
  memory_snapshot_hook memory_{vm_, guard_, qemu_, agent_};
  snapshots_hook snapshots_{vm_, guard_, qemu_, agent_, memory_};
  backup_disk_hook backup_disk_{vm_, guard_, qemu_};
  stats_hook stats_{vm_, qemu_, agent_};
  suspension_hook suspension_{vm_, guard_, [this] { return is_being_changed(); }};
  devices_hook devices_{vm_, qemu_};
  vm_start start_{vm_, guard_, snapshots_, suspension_, devices_, warm_};
  disks_hook disks_{vm_, guard_, qemu_, snapshots_};
  resize_hook resize_{vm_, qemu_, agent_};
  links_hook links_{vm_, qemu_};
  nat_ports_hook nat_ports_{vm_, guard_, qemu_};
  migration_source_hook migration_source_{vm_, guard_, qemu_, agent_,
                                          [this] { return is_being_changed(); }};
  windows_hook windows_{vm_, qemu_, agent_};
  health_hook health_{vm_, make_agent_sender(), agent_.channel()};
  job_hook job_{vm_};
  guest_hook guest_{vm_, make_agent_sender(), job_};
  screen_hook screen_;
  work_files_hook work_files_{vm_};
  // Last, so that it reports the others' work.
  vm_reports reports_{vm_, suspension_, job_, work_files_};

  std::uint64_t crashes_seen_ = 0;
  std::optional<snapshot_request> waiting_snapshot_;  // waits for a change of the disks
  std::uint64_t snapshot_due_ms_ = 0;
  std::optional<std::uint64_t> pause_due_ms_;  // set while a pause waits for a thaw
};

}  // namespace blixard::vm
