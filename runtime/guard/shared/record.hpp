// The two records that are stored for each VM: the plan that its guard executes, and the state that
// the guard reports.
//
//   vms/<id>/spec.json    launch_plan: written by the supervisor before the guard starts
//   vms/<id>/state.json   guard_state: written by the guard, and also sent over guard.sock
//
// Each is a JSON object on one line. Unknown keys are ignored, so that a node can adopt guards of
// an older or newer version. For the same reason, keys never change; record.cpp maps them to
// members.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "runtime/base/config/config.hpp"
#include "runtime/base/text/ipv4.hpp"

namespace blixard::vm {

enum class backend_kind : std::uint8_t { qemu = 1, process = 2 };

[[nodiscard]] const char* to_string(backend_kind b) noexcept;  // "qemu", "process"

// The files in a VM's directory.
namespace name_of {
inline constexpr const char* spec = "spec.json";
inline constexpr const char* state = "state.json";
inline constexpr const char* lock = "lock";
inline constexpr const char* socket = "guard.sock";
inline constexpr const char* qmp = "qmp.sock";
inline constexpr const char* agent = "agent.sock";    // the guest agent's socket
inline constexpr const char* screen = "screen.sock";  // VNC; only the node connects to it
inline constexpr const char* console = "console.log";
inline constexpr const char* typed = "console.in";         // console input, a named pipe
inline constexpr const char* errors = "stderr.log";        // QEMU's own messages
inline constexpr const char* guard_log = "guard.log";      // the guard's own messages
inline constexpr const char* work = "work";                // working directory of a process VM
inline constexpr const char* tpm = "tpm";                  // swtpm's directory
inline constexpr const char* screenshots = "screenshots";  // the only directory QEMU writes to
inline constexpr const char* fenced = "fenced";            // the node has frozen the VM itself
inline constexpr const char* memory = "memory";            // a suspended guest (memory_file.hpp)
}  // namespace name_of

/// Disks whose writes are replicated to other nodes (runtime/disks). QEMU starts paused and
/// inherits one NBD socket per disk, numbered after its monitor. The guard inherits the locks of
/// the disks' directories, numbered after the VM's lock.
struct replicated_disks {
  std::vector<std::string> directories;  // DATA/disks/UUID; empty: nothing is replicated
  std::vector<std::string> unstamped;    // the directories without a stamp yet (vm_replicas.hpp)
  std::uint64_t node = 0;                // the local node's id
  std::uint64_t cluster = 0;
  std::string owner;              // the contents of vm.json
  std::uint32_t lag_seconds = 0;  // how far a replica may lag (--replica-lag); 0 means synchronous
  tls_files tls;
};

/// The TPM of a guest (guard_tpm.hpp).
struct tpm_plan {
  std::string program;      // the path of swtpm; empty: no TPM
  std::string disk;         // the file of the `firmware` disk, which stores the TPM's state
  bool was_stored = false;  // the cluster has recorded a stored state; fail if it is missing
  bool is_new = false;      // create a new TPM, ignoring any stored state
};

/// A requested start from the memory of a snapshot (runtime/vm/hooks/warm_hook.hpp).
struct warm_plan {
  std::uint64_t index = 0;  // pb::WarmStart.planned_index; 0: no warm start was requested
  std::string ram;          // this and `state` are file paths; empty: the guest boots instead
  std::string state;
  std::string why_cold;  // why the guest boots instead: a pb::Why, in hex
  bool is_held = false;  // the guest's programs are still frozen; it does not count as running
};

/// What a confined program may reach besides its descriptors and the installed software
/// (confinement.hpp). Paths name files or directories, and need not exist.
struct confinement_plan {
  bool is_enabled = false;
  std::vector<std::string> readable;
  std::vector<std::string> writable;
  /// The node's private files and directories. Nothing that contains one of them is made readable.
  std::vector<std::string> secrets;
  bool has_network = false;  // IP sockets, for QEMU's user-mode network
  bool has_usb = false;      // the kernel's device events, for USB passthrough
};

/// A file or socket that the guard opens for QEMU.
struct passed_file {
  enum class kind : std::uint8_t { readable, writable, listener, direct };  // direct: also writable
  kind type = kind::readable;
  std::string path;  // a listener's path is relative to the VM's directory
  friend bool operator==(const passed_file&, const passed_file&) = default;
};

/// The addresses that stand for the host in the user-mode network of a NIC (nic_filter.hpp).
struct host_aliases {
  ipv4 gateway = 0;
  ipv4 name_server = 0;
  friend bool operator==(const host_aliases&, const host_aliases&) = default;
};

/// Everything that is needed for one start of a VM, including the complete command line.
struct launch_plan {
  std::uint64_t vm = 0;
  std::uint64_t generation = 0;     // the generation of the desired state at the start
  std::uint64_t restarts = 0;       // the value of Vm.restarts that this start fulfils
  std::uint64_t set_index = 0;      // pb::Vm.set_index of the spec now in effect
  std::uint64_t started_index = 0;  // pb::Vm.set_index of the spec at the start
  std::uint64_t placed = 0;         // pb::Vm.placed_index: identifies the placement on this node
  std::uint32_t failures = 0;       // failed attempts before this one (restart policy)
  std::string name;
  backend_kind backend = backend_kind::process;
  std::string accelerator;         // qemu: kvm or tcg
  std::string uuid;                // qemu: what query-uuid must return
  std::vector<std::string> argv;   // argv[0] is looked up in PATH of `env` when it has no slash
  std::vector<std::string> env;    // the whole environment, KEY=value
  std::uint32_t vcpus = 0;         // a process's limit or a guest's vCPUs; 0: unlimited or unknown
  std::uint64_t memory_bytes = 0;  // like `vcpus`, for memory
  // The limits for hot-plugging with `vm set` (resize.hpp); 0 means unknown, so no change is
  // possible.
  std::uint32_t vcpus_max = 0;
  std::uint64_t memory_max_bytes = 0;
  std::vector<std::string> forwards;  // ports that QEMU forwards, as from text_of_forward()
  std::uint64_t open_files = 0;       // soft limit on descriptors; 0: the same as the guard's
  std::string lease;                  // path of the lease page
  std::string ready_text;             // console text that shows the guest is up; empty: unknown
  bool uefi = false;                  // qemu: the firmware logs its boot attempts to the console
  /// The timeout for a graceful stop that the guard initiates; 0 means limits::vm_stop_timeout.
  std::uint64_t stop_timeout_ms = 0;
  /// qemu: argv has a monitor for the guard on descriptor guard_monitor_fd.
  bool guard_qmp = false;
  bool resumes = false;             // qemu: the guest resumes from name_of::memory
  bool suspends_with_host = false;  // qemu: on SIGTERM, the guard suspends the guest
  tpm_plan tpm;
  warm_plan warm;
  bool presses_keys = false;  // qemu: an installer CD waits for a key press (windows_hook.hpp)
  replicated_disks copied;
  /// qemu: `disks` lists the ids of the disks that the node manages, in order. `ports` has one
  /// entry for each hot-plug port: the id of its disk, or an empty string if the port is free.
  std::vector<std::string> disks;
  std::vector<std::string> ports;
  std::vector<std::string> taps;  // tap names (tap.hpp); QEMU gets them from first_tap_fd on
  bool uses_vhost = false;        // QEMU also gets one vhost-net descriptor per tap, after the taps
  std::string network_space;      // the taps' network namespace; empty: the host's
  /// qemu: the NICs use QEMU's user-mode network instead of taps
  /// (runtime/vm/host/user_network.hpp).
  bool has_user_mode_nics = false;
  std::vector<std::string> nat_ports;  // ports open on that network, formatted like `forwards`
  /// One entry for each such NIC. QEMU gets both ends of its filtered link, from first_tap_fd on.
  /// Empty if release 0.10.0 started the VM.
  std::vector<host_aliases> nic_filters;
  /// qemu: the encoded machine_shape at the start; empty if unknown.
  std::string shape;
  /// qemu: the guest does not boot, but resumes from memory that is passed to the guard.
  bool incoming = false;
  /// For an incoming live migration, the attempt (the VM's generation); otherwise 0. Such a guard
  /// starts without the locks of the disks.
  std::uint64_t incoming_attempt = 0;
  std::uint64_t node = 0;  // qemu: the local node's id; 0: the guard does not support migration
  std::vector<passed_file> passed;  // qemu: QEMU gets them from first_passed_fd on
  confinement_plan confinement;     // qemu
};

/// The descriptor at which QEMU inherits its end of the guard's monitor.
inline constexpr int guard_monitor_fd = 3;
/// QEMU's descriptor for the socket to swtpm: above those of the disks, below those of the taps.
inline constexpr int tpm_fd = 99;
/// QEMU's descriptor for the first of launch_plan::passed: above those of the disks, below tpm_fd.
inline constexpr int first_passed_fd = 48;

enum class guard_phase : std::uint8_t { starting, running, paused, exited };
/// What caused a VM to exit.
enum class ended_by : std::uint8_t {
  itself,   // it exited, crashed, or was killed by another process
  command,  // the supervisor requested it
  lease,    // the node's lease expired, or was missing at the start
  start,    // it could not be started
};

/// The progress of saving or loading name_of::memory (memory_saver.hpp).
struct saver_state {
  enum class step : std::uint8_t {
    none,
    saving,
    saved,
    not_saved,
    loading,
    resumed,
    not_loaded,
    warm,  // like resumed, but from the files in warm_plan
  };
  step status = step::none;
  std::uint64_t suspend_generation =
      0;                    // the generation in the `suspend` command; 0 for a host shutdown
  std::uint64_t bytes = 0;  // bytes transferred so far
  std::string why;          // for not_saved and not_loaded: the reason, for the user
};

/// The progress of streaming a guest's memory out of or into QEMU (memory_stream.hpp).
struct memory_state {
  enum class step : std::uint8_t {
    none,
    flowing,
    complete,  // all memory has been sent or received; the guest is paused
    failed,
  };
  step status = step::none;
  std::uint64_t sent_bytes = 0;
  std::uint64_t left_bytes = 0;
  std::uint64_t total_bytes = 0;
  std::uint32_t rounds = 0;            // passes over the guest's dirty pages
  std::uint32_t throttle_percent = 0;  // how much of the guest's CPU time is withheld
  std::string reason;                  // why it failed, for the user
  std::string digest;                  // set on request once complete (memory_digest.hpp)
  friend bool operator==(const memory_state&, const memory_state&) = default;
};

/// Why UEFI did not boot a system, according to its console output (uefi_watch.hpp).
enum class boot_problem : std::uint8_t { none, loader_refused, no_loader };

/// The progress of the `mark` command. The guest may resume as soon as the mark is set.
enum class mark_step : std::uint8_t { refused, set, saved };

struct guard_state {
  guard_phase phase = guard_phase::starting;
  std::uint64_t guard_pid = 0;
  std::uint64_t guard_start = 0;  // ticks since boot, as from process_start_time()
  std::uint64_t pid = 0;          // the VM's pid, process group and session
  std::uint64_t pid_start = 0;
  std::uint64_t boot = 0;  // boot_id_hash()
  std::string cgroup;      // the directory of the VM's cgroup, or empty
  std::string limits;      // describes the limits in effect, for the user
  bool ready = false;      // launch_plan::ready_text has appeared on the console
  boot_problem problem = boot_problem::none;
  /// True if the guard has received SIGTERM (the host is shutting down) and is stopping the VM
  /// gracefully. It stays true after the exit, which then counts neither as requested nor as a
  /// failure.
  bool stopping = false;
  // Valid only in the phase `exited`:
  ended_by by = ended_by::itself;
  int exit_code = -1;  // -1 if there is none
  int signal = 0;      // the signal that killed the VM, or 0
  std::string reason;  // for the user
  /// True if the VM exited cleanly by itself: a process with code 0, or a guest that powered off.
  /// A power-off also counts if the power button was pressed without the guard's involvement, so
  /// the caller that pressed it must track that.
  bool finished = false;
  /// qemu: the reason in its SHUTDOWN event. Empty if there was none.
  std::string shutdown;
  /// True while the guard keeps the guest paused: for its replicas (until the cluster allows the
  /// start, and briefly later on), for a memory stream, or for the lease. Only the guard may resume
  /// it.
  bool halted = false;
  /// True if the node's lease has expired or is about to. The VM does not run, and its timeouts are
  /// suspended.
  bool frozen = false;
  std::int64_t frozen_since_ms = 0;  // Unix time of the last freeze
  std::int64_t frozen_for_ms = 0;    // its duration, once it is over
  saver_state saver;
  bool has_fence = false;   // false for the guards of 0.9.0 and earlier (process/fence.hpp)
  std::string proposal;     // encoded as in disk_replicas.hpp, for the cluster; may be empty
  std::string replicas;     // describes problems with the replicas, for the user
  bool tpm_kept = false;    // the TPM state of this run has been written to the disk
  std::string tpm_problem;  // describes a problem with the TPM, for the user
  // qemu: disk hot-plug (qemu_disk_hotplug.hpp)
  bool closed = false;             // the guest is paused and its disks are closed for a change
  std::vector<std::string> disks;  // ids of the disks that are attached now
  /// The id of the disk in each hot-plug port; empty if the port is free.
  std::vector<std::string> ports;
  /// By id, the size of each replicated disk as the guest sees it.
  std::map<std::string, std::uint64_t> disk_bytes;
  std::string disks_reason;  // why a disk could not be added, removed or grown
  // qemu: backups
  std::uint64_t mark = 0;  // from the last `mark` command that has made progress
  mark_step marking = mark_step::refused;
  // qemu: live migration (guard_migration.hpp)
  memory_state memory;
  std::uint64_t migration_attempt = 0;  // the VM's generation at the last outgoing attempt
  bool is_migrating_out = false;        // that attempt is still in progress
  /// Why the attempt failed: a replication::migration_failure::cause, and its message.
  std::optional<std::uint32_t> migration_failure;
  std::string migration_error;
  std::uint64_t needed_downtime_ms = 0;  // as in replication::migration_failure
  bool wants_digest = false;             // the guard needs the digest of the target's memory
  std::optional<std::uint64_t>
      downtime_ms;               // on the target, once resumed: its share of the downtime
  bool is_migrating_in = false;  // on the target: the guest has not resumed yet
  bool wants_locks = false;      // the guard needs the disks' locks to resume the guest
  /// After the exit: pb::Vm.drained_opener if the asynchronous replicas have every acknowledged
  /// write; otherwise 0.
  std::uint64_t drained_opener = 0;
};

/// The complete, ordered set of disks for a running guest: the argument of the `disks` command.
struct disk_set {
  struct disk {
    std::string id;
    std::string name;
    std::string directory;   // DATA/disks/UUID
    bool lock = false;       // its lock is sent with the command; else already held or not needed
    bool unstamped = false;  // the disk has no stamp yet
    friend bool operator==(const disk&, const disk&) = default;
  };
  std::vector<disk> disks;
  replicated_disks copied;  // takes its directories from `disks`; node 0: no replication
};

[[nodiscard]] std::string encode(const disk_set& disks);
[[nodiscard]] std::string encode(const launch_plan& plan);
[[nodiscard]] std::string encode(const guard_state& state);
/// Decoding fails with errc::internal and a description of the problem.
[[nodiscard]] tl::expected<launch_plan, error> decode_plan(std::string_view text);
[[nodiscard]] tl::expected<guard_state, error> decode_state(std::string_view text);
[[nodiscard]] tl::expected<disk_set, error> decode_disks(std::string_view text);

}  // namespace blixard::vm
