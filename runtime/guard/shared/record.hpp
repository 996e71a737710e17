// What stands on disk about a VM: the plan that a guard is to carry out and the state it reports.
//
//   vms/<id>/spec.json    launch_plan: written by the supervisor before the guard starts
//   vms/<id>/state.json   guard_state: written by the guard; the same text goes over guard.sock
//
// Both are JSON objects of one line; unknown keys are ignored, so that an older guard can be
// adopted by a newer daemon and the other way round.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "runtime/base/config/config.hpp"

namespace blixard::vm {

enum class backend_kind : std::uint8_t { qemu = 1, process = 2 };

[[nodiscard]] const char* to_string(backend_kind b) noexcept;  // "qemu", "process"

// Files of a VM's directory.
namespace name_of {
inline constexpr const char* spec = "spec.json";
inline constexpr const char* state = "state.json";
inline constexpr const char* lock = "lock";
inline constexpr const char* socket = "guard.sock";
inline constexpr const char* qmp = "qmp.sock";
inline constexpr const char* agent = "agent.sock";    // of the guest's agent
inline constexpr const char* screen = "screen.sock";  // VNC, for its node alone
inline constexpr const char* console = "console.log";
inline constexpr const char* typed = "console.in";     // what people type there, a named pipe
inline constexpr const char* errors = "stderr.log";    // QEMU's own messages
inline constexpr const char* guard_log = "guard.log";  // the guard's own messages
inline constexpr const char* work = "work";            // working directory of a process VM
inline constexpr const char* memory = "memory";        // of a suspended guest (memory_file.hpp)
}  // namespace name_of

/// Disks whose writes go to copies on other nodes (runtime/disks). QEMU starts paused and has a
/// socket for each of them, on the descriptors after its monitor's; the guard has the locks of
/// their folders, on those after the VM's.
struct copied_disks {
  std::vector<std::string> directories;  // DATA/disks/UUID; none: no disk is copied
  std::vector<std::string> unstamped;    // those of them of which that is true (vm_replicas.hpp)
  std::uint64_t node = 0;                // this one
  std::uint64_t cluster = 0;
  std::string owner;              // the text of vm.json
  std::uint32_t lag_seconds = 0;  // pb::VmSpec.copy_lag_seconds
  tls_files tls;
};

/// The TPM of a guest (guard_tpm.hpp).
struct tpm_plan {
  std::string program;    // swtpm; empty: there is no TPM
  std::string disk;       // the file of the VM's disk `firmware`, which keeps its state
  bool was_kept = false;  // there, as the cluster knows: if it is not, the VM does not start
  bool is_new = false;    // whatever is there
};

/// A start that was to be from the memory of a snapshot (runtime/vm/hooks/warm_hook.hpp).
struct warm_plan {
  std::uint64_t index = 0;  // pb::WarmStart.planned_index; 0: none was
  std::string ram;          // paths of its two files; empty: the guest boots instead
  std::string state;
  std::string why_cold;  // then: a pb::Why, in hex
  bool is_held = false;  // its programs do not go on yet, and it does not count as running
};

/// One start of a VM, resolved to the last argument.
struct launch_plan {
  std::uint64_t vm = 0;
  std::uint64_t generation = 0;     // of the desired state at the start
  std::uint64_t restarts = 0;       // value of Vm.restarts that this start honours
  std::uint64_t set_index = 0;      // pb::Vm.set_index of the spec that it has taken over
  std::uint64_t started_index = 0;  // the same, of the one that it was made from
  std::uint64_t placed = 0;         // pb::Vm.placed_index: which stay on this node it belongs to
  std::uint32_t failures = 0;       // failed attempts before this one (restart policy)
  std::string name;
  backend_kind backend = backend_kind::process;
  std::string accelerator;         // qemu: kvm or tcg
  std::string uuid;                // qemu: what query-uuid must answer
  std::vector<std::string> argv;   // argv[0] is looked up in PATH of `env` when it has no slash
  std::vector<std::string> env;    // the whole environment, KEY=value
  std::uint32_t vcpus = 0;         // limit of a process, what a guest has; 0: none, not known
  std::uint64_t memory_bytes = 0;  // the same
  // What `vm set` may make of them while it runs (resize.hpp); 0: not known, it stays as it is.
  std::uint32_t vcpus_max = 0;
  std::uint64_t memory_max_bytes = 0;
  std::vector<std::string> forwards;  // ports that QEMU itself forwards, as text_of_forward()
  std::uint64_t open_files = 0;       // soft limit of descriptors; 0: the guard's
  std::string lease;                  // path of the lease page
  std::string ready_text;             // on the console, when the guest is up; empty: not known
  bool uefi = false;                  // qemu: its firmware says on the console what it boots
  /// How long an orderly stop may take that the guard sees to; 0: limits::vm_stop_timeout.
  std::uint64_t stop_timeout_ms = 0;
  /// qemu: argv has a monitor for the guard on descriptor guard_monitor_fd.
  bool guard_qmp = false;
  bool resumes = false;             // qemu: its guest goes on from name_of::memory
  bool suspends_with_host = false;  // qemu: a guard that is told to end saves its memory there
  tpm_plan tpm;
  warm_plan warm;
  bool presses_keys = false;  // qemu: an installer on a CD waits for one (windows_hook.hpp)
  copied_disks copied;
  /// qemu: ids of the disks that the node has made, in order, and what is in the ports in which
  /// disks come and go while it runs; empty: nothing.
  std::vector<std::string> disks;
  std::vector<std::string> ports;
  std::vector<std::string>
      taps;                   // names of its links (tap.hpp); QEMU finds them from first_tap_fd on
  std::string network_space;  // where these are; empty: on the host
  /// qemu: its links are on QEMU's user-mode network instead (runtime/vm/host/user_network.hpp).
  bool has_user_links = false;
  std::vector<std::string> nat_ports;  // the ports that are open there, written like `forwards`
  /// qemu: what it was started as (machine_shape.hpp), in text; empty: not known.
  std::string shape;
  /// qemu: its guest does not boot, but goes on from a memory that the guard is given.
  bool incoming = false;
  /// Of one that comes from another node: the try, by the VM's generation. Its guard starts without
  /// the locks of its disks.
  std::uint64_t arrives_as = 0;
  std::uint64_t node = 0;  // qemu: this one; 0: its guard knows nothing of moves
};

/// Where QEMU finds its end of the guard's monitor, a pair of sockets that exists before QEMU does.
inline constexpr int guard_monitor_fd = 3;
/// And that of the pair to swtpm: behind those of the disks, before those of the links.
inline constexpr int tpm_fd = 99;
/// And warm_plan::ram.
inline constexpr int ram_fd = 98;

enum class guard_phase : std::uint8_t { starting, running, paused, exited };
/// Who ended a VM.
enum class ended_by : std::uint8_t {
  itself,   // it exited, crashed, or something outside killed it
  command,  // the supervisor asked the guard
  lease,    // the node's lease ran out (or was not there at the start)
  start,    // it could not be started at all
};

/// What a guard does with its guest's memory and name_of::memory (memory_saver.hpp).
struct kept_memory {
  enum class step : std::uint8_t {
    none,
    saving,
    saved,
    not_saved,
    loading,
    resumed,
    not_loaded,
    warm,  // as resumed, from warm_plan's files
  };
  step is = step::none;
  std::uint64_t order = 0;  // that came with the word `suspend`; 0: its host shuts down
  std::uint64_t bytes = 0;  // of the file, so far
  std::string why;          // of not_saved and not_loaded, for a person
};

/// How far a guest's memory is on its way out of its QEMU, or into it (memory_stream.hpp).
struct memory_state {
  enum class step : std::uint8_t {
    none,
    flowing,
    whole,  // all of it has gone, or come; the guest stands still
    failed,
  };
  step is = step::none;
  std::uint64_t sent_bytes = 0;
  std::uint64_t left_bytes = 0;
  std::uint64_t total_bytes = 0;
  std::uint32_t rounds = 0;            // over all that the guest has changed meanwhile
  std::uint32_t throttle_percent = 0;  // of its processors' time that it does not get
  std::string reason;                  // failed: for a person
  std::string digest;                  // whole, where it was asked for: memory_digest.hpp
  friend bool operator==(const memory_state&, const memory_state&) = default;
};

/// Why UEFI starts no system, by what it prints (uefi_watch.hpp).
enum class boot_problem : std::uint8_t { none, loader_refused, no_loader };

struct guard_state {
  guard_phase phase = guard_phase::starting;
  std::uint64_t guard_pid = 0;
  std::uint64_t guard_start = 0;  // ticks since boot, as process_start_time()
  std::uint64_t pid = 0;          // of the VM; also its process group and session
  std::uint64_t pid_start = 0;
  std::uint64_t boot = 0;  // boot_id_hash()
  std::string cgroup;      // directory of its own cgroup, or empty
  std::string limits;      // which limits hold, for a person
  bool ready = false;      // launch_plan::ready_text has been on the console
  boot_problem problem = boot_problem::none;
  /// The guard itself was told to end (SIGTERM: the host shuts down) and stops the VM in good
  /// order. Stays true when it has exited: then nobody has asked for the VM's end, and it has not
  /// failed.
  bool stopping = false;
  // Only when exited:
  ended_by by = ended_by::itself;
  int exit_code = -1;  // or -1
  int signal = 0;      // that killed it, or 0
  std::string reason;  // for a person
  /// It ended by itself and in good order: a process with code 0, a guest that powered off. A guest
  /// does that, too, when somebody presses its power button: whether that was asked for is known to
  /// who did. Guards of the first release do not say it: false.
  bool finished = false;
  std::string shutdown;  // qemu: the reason in its SHUTDOWN event; empty: there was none, or no
                         // monitor (guards of the first release)
  /// The guard keeps the guest from running, for the sake of the copies of its disks: until the
  /// first start was decided, and for moments later on. Nobody else lets it go on.
  bool halted = false;
  /// The node has no lease, or is about to lose it: nothing of the VM runs, and no time counts.
  bool frozen = false;
  /// qemu: `stop` and `cont` are words to the guard, who knows why else the guest stands still.
  bool pauses = false;
  kept_memory kept;
  bool copies_memory = false;  // qemu: the guard knows the word `copy-memory`
  std::string
      wish;  // replication::wish, to be carried to the cluster (disk_replicas.hpp); empty: none
  std::string copies;       // for a person: what is wrong with them
  bool tpm_kept = false;    // the state of this run's TPM has reached its disk
  std::string tpm_problem;  // for a person: why its last change has not
  // qemu: disks that come and go while it runs (qemu_disk_hotplug.hpp)
  bool plugs = false;              // the guard knows how
  bool closed = false;             // the guest stands still, to be given other disks
  std::vector<std::string> disks;  // ids of those that it has now
  std::vector<std::string> ports;  // as in launch_plan
  std::string disks_reason;        // why one has not come, or not gone
  // qemu: a guest that goes to another node, or comes from one (guard_migration.hpp)
  bool moves = false;  // the guard knows how
  memory_state memory;
  std::uint64_t move_try = 0;  // the VM's generation, of the last try to leave
  bool is_leaving = false;     // that try has not ended
  /// Why it has failed: replication::move_failure::cause, and its words.
  std::optional<std::uint32_t> move_failure;
  std::string move_said;
  bool wants_digest = false;  // of the memory on the other node
  std::optional<std::uint64_t>
      still_ms;              // of a guest that has come and gone on: replication::move_target
  bool is_arriving = false;  // its guest has not gone on here yet
  bool wants_locks = false;  // of its disks, to go on here
};

/// What a supervisor tells a guard whose guest gets other disks: all of them, in order.
struct fitted_disks {
  struct disk {
    std::string id;
    std::string name;
    std::string directory;  // DATA/disks/UUID
    bool lock = false;  // that of the folder comes with it; else the guard has it, or needs none
    bool unstamped = false;  // as copied_disks has it
    friend bool operator==(const disk&, const disk&) = default;
  };
  std::vector<disk> disks;
  copied_disks copied;  // its folders are those of `disks`; no node: nothing is copied
};

[[nodiscard]] std::string encode(const fitted_disks& disks);
[[nodiscard]] std::string encode(const launch_plan& plan);
[[nodiscard]] std::string encode(const guard_state& state);
/// Errors: errc::internal with what is wrong with the text.
[[nodiscard]] tl::expected<launch_plan, error> decode_plan(std::string_view text);
[[nodiscard]] tl::expected<guard_state, error> decode_state(std::string_view text);
[[nodiscard]] tl::expected<fitted_disks, error> decode_disks(std::string_view text);

}  // namespace blixard::vm
