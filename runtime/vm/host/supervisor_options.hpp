// The settings and callbacks that a node passes to its supervisor, and the counters that it reads
// back.
#pragma once

#include <atomic>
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
#include "runtime/base/os/log.hpp"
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

namespace blixard::disks {
class pool_manager;
}

namespace blixard::stats {
class recorder;
}

namespace blixard::vm {

struct guest_request;  // guest_request.hpp
class memory_channel;  // memory_channel.hpp
struct memory_request;

/// The progress of creating disks from images.
struct disk_progress {
  bool ended = false;
  error failure{.code = errc::ok};  // once ended: ok, or the error
  std::string progress_text;        // until ended: a progress message
  bool is_for_media = false;        // the update is about CDs, which are only fetched
  pb::Why memory_failure = {};  // set if the disks succeeded but the memory_format files did not
};

/// Shared by the job that serves an attached backup, and the VM's supervisor. Sequentially
/// consistent.
struct backup_reads {
  std::atomic<bool> are_waiting{false};   // reads wait for the target; written by the job
  std::atomic<bool> should_defer{false};  // QEMU is blocked on them; written by the supervisor
};

/// Asks for a read-only disk in a running guest (runtime/vm/hooks/backup_disk_hook.hpp).
struct backup_disk_request {
  std::string tenant;
  std::string vm;
  /// QEMU's end of an NBD connection that is being served. Null only asks if that is possible.
  std::shared_ptr<unique_fd> socket;
  std::weak_ptr<backup_reads> job;                      // the disk is unplugged when this expires
  std::function<void(tl::expected<void, error>)> done;  // called at most once, on any thread
};

struct supervisor_options {
  std::string data_dir;      // VMs are in data_dir/vms/<id>/, the lease in data_dir/lease
  std::string guest_kernel;  // kernel for VMs that name none; empty means default_guest()
  std::string guest_initrd;
  /// The command that starts a guard. The VM's directory and flags are appended. Empty means
  /// {"/proc/self/exe", "guard"}.
  std::vector<std::string> guard_argv;
  /// The backends that VMs may use; if empty, every VM is rejected.
  std::vector<backend_kind> backends;
  /// The soft limit of open files for a VM's processes; 0 means this process's limit. Do not pass a
  /// limit that the node has raised for itself: select(2) breaks above 1,024, and some programs
  /// close all descriptors one by one.
  std::uint64_t open_files = 0;
  bool use_lease = true;  // false only in tests, where VMs run without a lease
  std::uint64_t start_deadline_ms =
      static_cast<std::uint64_t>(std::chrono::milliseconds(limits::vm_start_deadline).count());
  std::uint64_t boot_deadline_ms =
      static_cast<std::uint64_t>(std::chrono::milliseconds(limits::vm_boot_deadline).count());
  /// The stop timeout of VMs that do not set their own.
  std::uint64_t stop_deadline_ms =
      static_cast<std::uint64_t>(std::chrono::milliseconds(limits::vm_stop_timeout).count());
  std::uint64_t qmp_deadline_ms =
      static_cast<std::uint64_t>(std::chrono::milliseconds(limits::qmp_deadline).count());
  std::uint64_t press_every_ms = static_cast<std::uint64_t>(
      std::chrono::milliseconds(limits::vm_power_button_interval).count());
  std::uint64_t kill_retry_ms = 5000;  // a VM that survives a kill is killed again, with its guard
  /// Receives a VM's state after every change, and once for every new generation. Called on the
  /// supervisor's thread; must not block, but may call the supervisor. The report's `generation`
  /// identifies the desired state that it refers to.
  std::function<void(const pb::VmReport_One&)> on_report;
  /// The MTU of the VMs' tap devices (tap.hpp); 0 if this node has no VM network.
  std::uint32_t link_mtu = 0;
  bool has_ipv6 = false;  // the VM network carries IPv6
  bool has_nat = false;   // without a VM network, guests get QEMU's user-mode network
  std::string network_space;
  /// This host's passthrough devices, by name (device_address.hpp).
  std::map<std::string, std::string> devices;
  /// The replication settings for guards. Node 0 disables replication.
  replicated_disks copied;
  /// Locks the local replica of a disk (id as text) against writes from other nodes, for as long as
  /// the result is held. May wait for a write in progress. Called on any thread.
  std::function<tl::expected<unique_fd, error>(const std::string& disk)> claim_disk;
  /// Creates disks from images, each complete and durable at path_of_created_disk(). Returns
  /// immediately. The callback may be called on any thread: with the progress about once a second,
  /// and finally with the result. A disk that is already being created is not started again. Unset
  /// if this node has no image store.
  std::function<void(std::vector<disk_base>, std::function<void(disk_progress)>)> make_disks;
  /// Cancels the make_disks() call whose first disk has this id. May be unset.
  std::function<void(const std::string& disk)> cancel_disks;
  /// Receives a guard's proposal about the replicas of its disks. The proposal is repeated about
  /// once a second while it is pending. The rules for on_report apply.
  std::function<void(vm_id, const replication::proposal&)> on_proposal;
  /// Transfers guest memory between nodes. Must outlive the supervisor. Null disables live
  /// migration.
  memory_channel* memory = nullptr;
  /// Moves disks between pools. Must outlive the supervisor. Null means that starts do not wait.
  disks::pool_manager* pools = nullptr;
  /// Records the VMs' statistics. Must outlive the supervisor. Null disables statistics.
  stats::recorder* recorder = nullptr;
  /// The Unix time at which this node last ran, if it has then been off for a while; else 0.
  std::int64_t off_since_ms = 0;
  /// Logs a line at the level "info" or "warn". Called on the supervisor's thread; may be unset.
  logger log;
};

/// Counters since startup. The supervisor's thread writes them, and any thread may read them
/// (relaxed).
struct supervisor_stats {
  std::uint64_t starts = 0;    // guards started
  std::uint64_t restarts = 0;  // those starts that the restart policy caused
  std::uint64_t crashes = 0;   // unrequested exits and failed starts
  std::uint64_t adopted = 0;
  std::uint64_t lease_kills = 0;
  std::uint64_t qmp_timeouts = 0;
  std::uint64_t wakeups = 0;  // iterations of the event loop
};

}  // namespace blixard::vm
