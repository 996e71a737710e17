// The supervisor: brings the VMs of this node to what the cluster wants, and says what is true.
//
// One thread with one epoll loop serves all VMs; nothing in it waits for a single one. What is to
// be done with a VM is decided by a pure state machine (lifecycle.hpp); the supervisor starts
// guards, talks to them and to QEMU (QMP), and keeps the deadlines. A supervisor that goes away
// leaves the VMs running; the next one adopts them from vms/<id>/.
//
// Order of calls after a start: start() scans and adopts, set_desired() for every VM assigned to
// this node, then retain() with the full set: whatever was found and is not in it is killed. Until
// then adopted VMs run on, under the lease.
//
// Files of a VM are removed where it is deleted, or where somebody asks for that, and in no other
// case (disks.hpp).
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
  /// Stops the thread; VMs run on (that is the point), under their guards and the lease.
  ~supervisor();
  supervisor(const supervisor&) = delete;
  supervisor& operator=(const supervisor&) = delete;

  /// Makes data_dir/vms, scans it and starts the thread. Call once. `cluster` is the one that this
  /// node belongs to: ids of files that have none are made from it.
  /// Errors: errc::internal or disk_full when the directory cannot be made or read.
  [[nodiscard]] tl::expected<void, error> start(cluster_id cluster = {});
  /// Ends the thread and closes every connection to guards; idempotent. VMs run on.
  void stop();
  /// Reports of every VM that runs here that it is stopping, since its host shuts down. What is
  /// done about that is for the guards (host_stop.hpp), and stop() comes next. Any thread.
  void report_host_stop();

  /// What the cluster wants of a VM that is assigned to this node. An older generation than the
  /// last is ignored. Returns at once; what follows comes as reports. Any thread.
  /// `where`: addresses of the nodes that have copies of its disks.
  void set_desired(std::shared_ptr<const pb::Vm> vm, replication::node_addresses where = {});
  /// The VM is not this node's any more: it is killed and `gone` reported; its files stay. Any
  /// thread.
  void forget(vm_id id);
  /// The VM is another node's, and is to come here with its memory; null: no more, and what has
  /// come of it ends. Any thread.
  void expect(vm_id id, std::shared_ptr<const pb::Vm> vm, replication::node_addresses where = {});
  /// What the node of such a VM asks. Returns at once. Any thread.
  void take_question(memory_question question);
  /// The VMs that this node has, each with its pb::Vm.placed_index.
  using placements = std::map<vm_id, std::uint64_t>;
  /// forget() for every known VM that is not in `own`. `may_be_elsewhere`: the node's lease had
  /// ended, so that of those in it only what is of the same stay goes on. Any thread.
  void retain(placements own, bool may_be_elsewhere);
  /// What the last retain() has ended, has: nothing lives here that another node may run. Any
  /// thread.
  [[nodiscard]] bool strangers_are_gone() const noexcept;

  /// Of a VM that is assigned to this node. Returns at once. Any thread.
  void take_snapshot(snapshot_order order);
  /// A command or a piece of a file, for the guest's agent. Returns at once. Any thread.
  void ask_guest(vm_id id, guest_request request);

  /// The last `lines` lines of the VM's console (all of it while it fits the files), oldest first,
  /// or what came since `after`, and where the next question goes on (console.hpp). Reads files on
  /// the caller's thread. Empty when there is nothing. Any thread.
  [[nodiscard]] console_part console(vm_id id, std::size_t lines, const std::string& after) const;
  /// The folder with its console and what is typed there (console.hpp, console_input.hpp). Any
  /// thread.
  [[nodiscard]] std::string directory_of(vm_id id) const;
  /// Every VM of which something may live on this node: wanted, found at the start, or on its way
  /// out. One leaves the list when nothing of it lives. Any thread; takes a short lock.
  [[nodiscard]] std::set<vm_id> held() const;
  /// The copies of disks of VMs that are elsewhere (disks.hpp): all of them; those of one VM. Any
  /// thread; takes a short lock.
  void copies_are(disk_copies all);
  void copies_are(vm_id id, std::set<std::string> disks);
  /// What is here of VMs in the trash, oldest first. Any thread; takes a short lock.
  void trash_is(std::vector<trashed_files> all);
  /// What this node has set aside of VMs that are elsewhere, and which removals are done. It is
  /// looked for in the background after retain(), and again after each change: another pointer
  /// means that something has changed. Null: not known yet. Any thread; takes a short lock.
  [[nodiscard]] std::shared_ptr<const kept_files> kept() const;
  /// All that is to be removed here, as the cluster knows it (Node.removals), by the ids of
  /// pb::KeptFiles; the next call replaces it. What belongs to a VM that is assigned to this node
  /// stays. Returns at once; what is done shows in kept()->removed. Any thread.
  void remove_kept(std::vector<std::string> ids);
  [[nodiscard]] supervisor_stats stats() const noexcept;

 private:
  class impl;
  std::unique_ptr<impl> impl_;
};

}  // namespace blixard::vm
