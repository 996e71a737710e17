// The supervisor brings the VMs of this node to their desired state and reports their actual state.
//
// One thread with one epoll loop serves all VMs and never blocks on a single VM. A pure state
// machine (lifecycle.hpp) decides what to do with each VM. The supervisor starts guards,
// communicates with them and with QEMU (QMP), and tracks the deadlines. VMs keep running when the
// supervisor exits, and the next supervisor adopts them from vms/<id>/.
//
// At startup, call in this order: start(), which adopts running VMs; set_desired() for every VM
// that is assigned to this node; then retain() with the full set, which kills any adopted VM that
// is not in the set. Until then, adopted VMs keep running under the lease.
//
// A VM's files are removed only when the VM is deleted or a user requests their removal
// (disks.hpp).
#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "messages/ids.hpp"
#include "runtime/disks/replication/entries.hpp"
#include "runtime/guard/shared/console.hpp"
#include "runtime/vm/host/disks.hpp"
#include "runtime/vm/host/snapshot.hpp"
#include "runtime/vm/host/supervisor_options.hpp"

namespace blixard::vm {

class supervisor {
 public:
  explicit supervisor(supervisor_options options);
  /// Stops the thread. The VMs keep running under their guards and the lease.
  ~supervisor();
  supervisor(const supervisor&) = delete;
  supervisor& operator=(const supervisor&) = delete;

  /// Creates data_dir/vms, adopts the VMs in it and starts the thread. Call once. `cluster` is this
  /// node's cluster; it is used to derive ids for files that have none. Errors: errc::internal or
  /// disk_full if the directory cannot be created or read.
  [[nodiscard]] tl::expected<void, error> start(cluster_id cluster = {});
  /// Stops the thread and closes all connections to guards. Idempotent. The VMs keep running.
  void stop();
  /// Reports every running VM as stopping because the host is shutting down. The guards do the
  /// actual stopping (host_stop.hpp). Call stop() next. Thread-safe.
  void report_host_stop();

  /// Sets the desired state of a VM that is assigned to this node. A generation older than the last
  /// one is ignored. `addresses` lists the nodes that have replicas of the VM's disks. Returns
  /// immediately; results arrive as reports. Thread-safe.
  void set_desired(std::shared_ptr<const pb::Vm> vm, replication::node_addresses addresses = {});
  /// Kills a VM that is not assigned to this node any more and reports it as `gone`. Its files are
  /// kept. Thread-safe.
  void forget(vm_id id);
  /// Announces that a VM on another node will live-migrate to this node. A null `vm` cancels the
  /// announcement and kills any QEMU that was started for the migration. Thread-safe.
  void expect(vm_id id, std::shared_ptr<const pb::Vm> vm,
              replication::node_addresses addresses = {});
  /// Handles a request from the source node of such a migration. Returns immediately. Thread-safe.
  void handle_migration_request(memory_request request);
  /// The VMs that are assigned to this node, each with its pb::Vm.placed_index.
  using placements = std::map<vm_id, std::uint64_t>;
  /// Calls forget() for every known VM that is not in `own`. Set `may_be_elsewhere` if the node's
  /// lease had expired: a VM in `own` then keeps running only if its placed_index is unchanged.
  /// Thread-safe.
  void retain(placements own, bool may_be_elsewhere);
  /// Returns true once every VM that the last retain() killed has exited, so that no VM is alive
  /// here that another node may be running. Thread-safe.
  [[nodiscard]] bool stale_vms_stopped() const noexcept;

  /// Takes a snapshot of a VM that is assigned to this node. Returns immediately. Thread-safe.
  void take_snapshot(snapshot_request order);
  /// Plugs a backup into a VM that runs on this node. Returns immediately. Thread-safe.
  void attach_backup(backup_disk_request request);
  /// Passes a client's request to the guest agent or the screen. Returns immediately. Thread-safe.
  void handle_guest_request(vm_id id, guest_request request);

  /// Returns the last `lines` lines that the VM's console files hold, oldest first, or the output
  /// since the cursor `after`. The result includes the cursor for the next call (console.hpp), and
  /// is empty if there is no output. Reads files on the caller's thread. Thread-safe.
  [[nodiscard]] console_batch console(vm_id id, std::size_t lines, const std::string& after) const;
  /// Returns the directory that holds the VM's console output and input (console.hpp,
  /// console_input.hpp). Thread-safe.
  [[nodiscard]] std::string directory_of(vm_id id) const;
  /// Returns every VM that may have a process on this node: assigned here, adopted at startup, or
  /// being stopped. A VM is dropped from the set only after all its processes have exited.
  /// Thread-safe; takes a short lock.
  [[nodiscard]] std::set<vm_id> held() const;
  /// Sets the local replicas of disks whose VMs are on other nodes (disks.hpp), for all VMs or for
  /// one. Thread-safe; takes a short lock.
  void set_replicas(local_replicas all);
  void set_replicas(vm_id id, std::set<std::string> disks);
  /// Sets the local files of VMs in the trash, oldest first. Thread-safe; takes a short lock.
  void set_trash(std::vector<trashed_files> all);
  /// Returns the set-aside files of VMs that are on other nodes, and the completed removals. A
  /// background scan updates the result after retain() and after each change, so a different
  /// pointer means different content. Null until the first scan has finished. Thread-safe; takes a
  /// short lock.
  [[nodiscard]] std::shared_ptr<const set_aside_files> kept() const;
  /// Sets the full list of set-aside files to remove (Node.removals), as pb::KeptFiles ids. Each
  /// call replaces the previous list. Files of a VM that is assigned to this node are never
  /// removed. Returns immediately; completed removals appear in kept()->removed. Thread-safe.
  void remove_set_aside(std::vector<std::string> ids);
  /// Looks for set-aside files again, and empties the trash.
  void rescan_files();
  [[nodiscard]] supervisor_stats stats() const noexcept;

 private:
  class impl;
  std::unique_ptr<impl> impl_;
};

}  // namespace blixard::vm
