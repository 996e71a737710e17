// Starts a VM's process so that it cannot outlive the guard, limits its resources, and kills it
// together with all its descendants.
//
// Every VM process gets its own session and process group, and PDEATHSIG = SIGKILL. If the host has
// a writable cgroup v2 hierarchy, it also gets its own cgroup, so that cgroup.kill reaches
// processes that have left the session. Without a cgroup, the guard acts as a subreaper and kills
// the processes that are reparented to it.
//
// Limits on memory, CPU and the number of processes require cgroup controllers; without them the VM
// is unlimited. RLIMIT_DATA is no substitute, because it counts memory that is reserved but never
// used, such as a Java heap or thread stacks.
#pragma once

#include <sys/types.h>

#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "runtime/guard/shared/record.hpp"

namespace blixard::vm {

/// The maximum number of processes and threads in a VM, if the host can enforce it.
inline constexpr std::uint32_t processes_max = 4096;

/// The cgroup of one VM. The destructor removes it if it is empty.
class vm_cgroup {
 public:
  struct bounds {
    std::uint64_t memory_bytes = 0;  // 0 means unlimited, in all fields
    std::uint32_t vcpus = 0;
    std::uint32_t processes = 0;  // includes threads
    std::uint32_t cpu_weight = 0;
  };
  /// Creates `blixard-<hash of tag>` in `parent`, replacing an old group of that name, and sets the
  /// limits that are available there. If the group cannot be created, the result has an empty path.
  [[nodiscard]] static vm_cgroup make(const std::string& parent, const std::string& tag,
                                      const bounds& wanted);
  vm_cgroup() noexcept = default;
  vm_cgroup(vm_cgroup&& o) noexcept
      : path_(std::exchange(o.path_, {})), limits_(std::exchange(o.limits_, {})) {}
  vm_cgroup& operator=(vm_cgroup&& o) noexcept {
    std::swap(path_, o.path_);
    std::swap(limits_, o.limits_);
    return *this;
  }
  ~vm_cgroup();

  [[nodiscard]] const std::string& path() const noexcept { return path_; }
  /// The limits in effect; a field is 0 if the host lacks that controller.
  [[nodiscard]] const bounds& limits() const noexcept { return limits_; }
  void kill() const noexcept;
  /// Returns true if the kernel's OOM killer has killed a process in the group.
  [[nodiscard]] bool out_of_memory() const;

 private:
  std::string path_;
  bounds limits_;
};

/// Kills all processes in the cgroup at `path` (cgroup.kill). Does nothing if it does not exist.
void kill_cgroup(const std::string& path) noexcept;

/// The file descriptors that the VM process inherits.
struct child_files {
  int input = -1;
  int output = -1;
  int errors = -1;
  int lock = -1;                // inherited, so that the lock is held while any VM process exists
  int monitor = -1;             // QEMU's end of the guard's monitor; becomes guard_monitor_fd
  std::vector<int> disk_locks;  // inherited, like `lock`
  std::vector<int> disks;       // QEMU's NBD sockets; numbered after guard_monitor_fd
  std::vector<int> taps;        // or the ends of filtered links; numbered from first_tap_fd
  int tpm = -1;                 // becomes tpm_fd
  std::vector<int> passed;      // numbered from first_passed_fd
  int protection = -1;          // the socket for ram_protection::install_filter()
};

struct child_process {
  pid_t pid = 0;
  std::uint64_t start_time = 0;
  std::string limits;  // describes the limits in effect, for the user
};

/// Forks and executes `plan` in `directory`, confined as the plan says, and blocks until the exec
/// has succeeded or failed. Errors, such as errc::not_found, include the program's name. The child
/// is killed when the calling thread exits.
[[nodiscard]] tl::expected<child_process, error> start_child(const launch_plan& plan,
                                                             const std::string& directory,
                                                             const child_files& files,
                                                             const vm_cgroup& group);

/// Kills all children of this process, including those that it inherits as a subreaper. Returns
/// false if some are still alive after `deadline_ms`.
bool kill_all_children(std::uint64_t deadline_ms);

}  // namespace blixard::vm
