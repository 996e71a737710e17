// The settings and callbacks that a node passes to its supervisor, and the counters that it reads
// back.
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

namespace blixard::stats {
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
  std::function<void(vm_id, const replication::wish&)> on_wish;
  /// Carries the memory of guests between the nodes, and outlives the supervisor; null: none moves.
  memory_channel* memory = nullptr;
  /// Hears which VMs there are to measure, and outlives the supervisor; null: nobody measures.
  stats::recorder* recorder = nullptr;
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

}  // namespace blixard::vm
