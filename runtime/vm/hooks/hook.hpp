// Hooks do all the work for one VM other than deciding when to start and stop it, which is the task
// of the `lifecycle` state machine (lifecycle.hpp). Each hook handles one concern and owns the
// state for it.
//
//   vm_entry ── on_start, on_guard_state, reconcile, on_exit, ... ──► every hook, in order
//                  vm_common: the state that all hooks share
//
// A hook registers itself in its constructor. From then on it receives every callback, and the
// supervisor wakes up for its deadline. To add a hook, write a class in a new file and make it a
// member of vm_entry.
#pragma once

#include <cstdint>
#include <initializer_list>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "runtime/disks/replication/entries.hpp"
#include "runtime/guard/shared/record.hpp"
#include "runtime/vm/guest/guest_identity.hpp"
#include "runtime/vm/host/disks.hpp"
#include "runtime/vm/host/launch.hpp"
#include "runtime/vm/host/lifecycle.hpp"
#include "runtime/vm/host/vm_environment.hpp"

namespace blixard::vm {

class vm_hook;

/// Returns the earliest of the deadlines, or nullopt if none is set.
[[nodiscard]] std::optional<std::uint64_t> soonest(
    std::initializer_list<std::optional<std::uint64_t>> all) noexcept;

/// How long a migration or a suspend waits for the guest to release an attached backup.
inline constexpr std::uint64_t backup_release_timeout_ms = 20'000;

struct vm_common {
  vm_common(vm_environment& env, std::uint64_t vm, std::string path);

  [[nodiscard]] std::string path(const char* name) const { return directory + "/" + name; }
  [[nodiscard]] std::string directory_of_disk(const std::string& disk) const {
    return environment.options().data_dir + "/disks/" + disk;
  }
  [[nodiscard]] bool is_qemu() const { return plan.backend == backend_kind::qemu; }
  /// Whether the guest has the network cards of pb::Vm.nics.
  [[nodiscard]] bool has_links() const { return !plan.taps.empty() || plan.has_user_mode_nics; }
  /// Returns true if writes to the VM's disks are replicated. The guard may then pause the guest.
  [[nodiscard]] bool is_replicated() const { return !plan.copied.directories.empty(); }
  [[nodiscard]] bool is_up() const {
    return lifecycle_state.now() == condition::running ||
           lifecycle_state.now() == condition::paused;
  }
  /// Returns true from the request for backup_disk until the guest has released it.
  [[nodiscard]] bool has_backup_disk() const;
  /// Returns true if the VM has a process or is about to get one.
  [[nodiscard]] bool is_alive() const;
  /// Returns a label for messages, such as "vm 7 (web)".
  [[nodiscard]] std::string label() const;
  /// Returns the node-specific inputs for make_plan().
  [[nodiscard]] launch_context context() const;
  /// Returns the host name and the addresses that the guest should have.
  [[nodiscard]] guest_identity identity() const;
  /// Returns the VM's managed disks with their desired sizes. The VM's own disk has no name.
  [[nodiscard]] std::vector<attached_disk> sized_disks() const;
  /// Return the size of a disk's file, and the size that the running guest sees; nothing if the
  /// file is missing.
  [[nodiscard]] std::optional<std::uint64_t> file_size_of(const std::string& disk) const;
  [[nodiscard]] std::optional<std::uint64_t> size_in_guest(const std::string& disk) const;
  /// Grows the files of all disks except `in_guest` to their desired sizes. Errors: those of
  /// vm_store::grow().
  [[nodiscard]] tl::expected<void, error> grow_disks(
      const std::vector<std::string>& in_guest) const;
  /// Writes `plan` to disk, for a later supervisor that adopts this VM.
  void save_plan() const;
  [[nodiscard]] logger log() const { return environment.options().log.about(label()); }

  vm_environment& environment;
  const std::uint64_t id;
  const std::string directory;
  std::uint64_t now_ms = 0;  // VM time (vm_clock) of the input that is being handled

  lifecycle lifecycle_state;  // hooks feed their observations into it

  // The desired state, written by vm_entry.
  std::shared_ptr<const pb::Vm> wanted;  // null until the first one arrives
  /// Addresses of the nodes with replicas of the VM's disks.
  replication::node_addresses replica_addresses;
  vm_files files;  // derived from `wanted`
  vm_info info;    // as stored in vm.json

  // The actual state.
  /// The plan of the current or last run; hooks update it when they change the running VM.
  launch_plan plan;
  guard_state state;              // the last state that the guard reported
  std::uint64_t watchdog_ms = 0;  // when the watchdog last fired; 0 means never
  bool adopting = false;          // an adopted VM has not been confirmed as running yet
  bool processes_frozen = false;  // the guest's processes are frozen for a memory snapshot
  /// An outgoing live migration is in progress, which blocks other changes to the machine.
  bool is_migrating_out = false;
  /// An incoming live migration is in progress. `lifecycle_state` takes over when the guest
  /// resumes.
  bool is_migrating_in = false;

  std::vector<vm_hook*> hooks;
};

class vm_hook {
 public:
  explicit vm_hook(vm_common& vm) : vm_(vm) { vm.hooks.push_back(this); }
  virtual ~vm_hook() = default;
  vm_hook(const vm_hook&) = delete;
  vm_hook& operator=(const vm_hook&) = delete;

  /// Called before a guard is started. Reset any state of the previous run here.
  virtual void on_start() {}
  /// Called when the guard has reported its state (vm_.state). `before` is the previous state.
  virtual void on_guard_state(const guard_state& /*before*/) {}
  /// Called when a new QMP connection has been opened.
  virtual void on_qmp_connected() {}
  /// Called when the guest resets the machine and reboots in the same QEMU process.
  virtual void on_reboot() {}
  /// Called after each input, once the lifecycle's actions have been started. Must be cheap.
  virtual void reconcile() {}
  /// Called when all processes of the VM have exited.
  virtual void on_exit() {}

  virtual void on_event(fd_role /*role*/) {}
  /// Called at deadline() at the latest, and often earlier.
  virtual void on_time() {}
  [[nodiscard]] virtual std::optional<std::uint64_t> deadline() const { return std::nullopt; }
  /// Adds this hook's fields to the VM's report. Called only while the VM is alive.
  virtual void add_to_report(pb::VmReport_One& /*report*/) const {}

 protected:
  vm_common& vm_;
};

}  // namespace blixard::vm
