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
#include "messages/limits.hpp"
#include "messages/schema/reasons.pb.h"
#include "runtime/disks/replication/entries.hpp"
#include "runtime/guard/shared/console.hpp"
#include "runtime/guard/shared/lease.hpp"
#include "runtime/guard/shared/record.hpp"
#include "runtime/vm/host/disks.hpp"
#include "runtime/vm/host/host.hpp"
#include "runtime/vm/host/snapshot.hpp"

namespace blixard::pb {
class Vm;
class VmReport_One;
}  // namespace blixard::pb

namespace blixard::figures {
class recorder;
}

namespace blixard::vm {

struct guest_request;  // guest_request.hpp
class memory_channel;  // memory_channel.hpp
struct memory_question;

/// How far disks are that are made of images.
struct disks_made {
  bool ended = false;
  error failure{.code = errc::ok};  // ended: ok, or why not
  std::string how_far;              // until then, for a person
  bool of_media = false;            // it is about CDs, which were only to be fetched
  pb::Why memory_failure = {};      // ended well, but for the files of memory_format: why
};

struct supervisor_options {
  std::string data_dir;      // VMs live in data_dir/vms/<id>/, the lease in data_dir/lease
  std::string guest_kernel;  // of VMs that name none; empty: default_guest()
  std::string guest_initrd;
  /// What starts a guard; "DIR" and flags are appended. Empty: {/proc/self/exe, "guard"}.
  std::vector<std::string> guard_argv;
  std::vector<backend_kind> backends;  // that VMs may use here; none: every VM is refused
  /// Soft limit of open files of a VM's processes; 0: this process's. Not what a node has raised
  /// for itself: select(2) breaks above 1,024, and some programs close all descriptors one by one.
  std::uint64_t open_files = 0;
  bool use_lease = true;  // false only in tests: VMs start and live without a lease
  std::uint64_t start_deadline_ms =
      static_cast<std::uint64_t>(std::chrono::milliseconds(limits::vm_start_deadline).count());
  std::uint64_t boot_deadline_ms =
      static_cast<std::uint64_t>(std::chrono::milliseconds(limits::vm_boot_deadline).count());
  /// Of VMs that name none themselves.
  std::uint64_t stop_deadline_ms =
      static_cast<std::uint64_t>(std::chrono::milliseconds(limits::vm_stop_timeout).count());
  std::uint64_t qmp_deadline_ms =
      static_cast<std::uint64_t>(std::chrono::milliseconds(limits::qmp_deadline).count());
  std::uint64_t press_every_ms =
      static_cast<std::uint64_t>(std::chrono::milliseconds(limits::vm_press_every).count());
  std::uint64_t kill_retry_ms = 5000;  // a VM that does not die is killed again, guard and all
  /// A VM is seen. Called on the supervisor's thread for every change (and once for every new
  /// generation); must not block, may call the supervisor. `generation` is the one of the desired
  /// state that the report is about.
  std::function<void(const pb::VmReport_One&)> on_report;
  /// Of the links that VMs have to this node's network (tap.hpp); 0: there is none.
  std::uint32_t link_mtu = 0;
  bool has_ipv6 = false;  // those links carry IPv6
  bool has_nat = false;   // without them, guests get QEMU's user-mode network
  std::string network_space;
  std::map<std::string, std::string> devices;  // of this host, by name (device_address.hpp)
  /// What a guard that copies disks needs; no node: nothing is copied here.
  copied_disks copied;
  /// Makes sure that no other node writes to this disk (id in text) here, as long as the result is
  /// held. May wait for a last write. Any thread.
  std::function<tl::expected<unique_fd, error>(const std::string& disk)> claim_disk;
  /// Makes disks of images, each at path_of_made_disk(), whole and durable. Returns at once; tells
  /// from any thread, every second or so, how far it is, and last how it ended. Disks that are
  /// being made already are not begun anew. Empty: this node has no images.
  std::function<void(std::vector<disk_base>, std::function<void(disks_made)>)> make_disks;
  /// What a VM's guard wishes to have decided about the copies of its disks; again while it stands,
  /// every second or so. As on_report.
  std::function<void(vm_id, const copies::wish&)> on_wish;
  /// Carries the memory of guests between the nodes, and outlives the supervisor; null: none moves.
  memory_channel* memory = nullptr;
  /// Hears which VMs there are to measure, and outlives the supervisor; null: nobody measures.
  figures::recorder* recorder = nullptr;
  /// A line for the log (level: "info" or "warn"). Called on the supervisor's thread; may be empty.
  std::function<void(const char* level, const std::string& line)> on_log;
};

/// Counters since start; each is written by the supervisor's thread and read by any (relaxed).
struct supervisor_stats {
  std::uint64_t starts = 0;    // of guards
  std::uint64_t restarts = 0;  // of these, by the restart policy
  std::uint64_t crashes = 0;   // exits that nobody asked for, and starts that failed
  std::uint64_t adopted = 0;
  std::uint64_t lease_kills = 0;
  std::uint64_t qmp_timeouts = 0;
  std::uint64_t wakeups = 0;  // turns of the loop
};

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
  void set_desired(std::shared_ptr<const pb::Vm> vm, copies::node_addresses where = {});
  /// The VM is not this node's any more: it is killed and `gone` reported; its files stay. Any
  /// thread.
  void forget(vm_id id);
  /// The VM is another node's, and is to come here with its memory; null: no more, and what has
  /// come of it ends. Any thread.
  void expect(vm_id id, std::shared_ptr<const pb::Vm> vm, copies::node_addresses where = {});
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
