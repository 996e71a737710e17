// The guard's side of one VM process: start it so that it cannot outlive the guard, limit it, and
// kill it with everything that came out of it.
//
// Every VM process has its own session and process group, PDEATHSIG = SIGKILL, and where the host
// has cgroup v2 mounted and writable a cgroup of its own. The cgroup is what makes the kill
// complete (cgroup.kill also reaches processes that left the session); without it the guard, as
// subreaper, kills what is reparented to it. Limits of memory, CPU and the number of processes come
// from the cgroup's controllers, and there are none where those are not available: RLIMIT_DATA in
// their place counts what a program reserves and never touches, as Java and every thread do.
#pragma once

#include <sys/types.h>

#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "runtime/guard/shared/record.hpp"

namespace blixard::vm {

/// Processes and threads of a VM at most, where the host can limit them.
inline constexpr std::uint32_t processes_max = 4096;

/// A cgroup of our own; removed by the destructor when nothing is left in it.
class vm_cgroup {
 public:
  struct bounds {
    std::uint64_t memory_bytes = 0;  // zero: no such limit
    std::uint32_t vcpus = 0;
    std::uint32_t processes = 0;  // and threads
  };
  /// Makes `blixard-<hash of tag>` in `parent`, with the limits that can be had there. Where that
  /// is not possible the result has an empty path.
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
  /// Those that hold; zero where the host does not have the controller.
  [[nodiscard]] const bounds& limits() const noexcept { return limits_; }
  void kill() const noexcept;
  /// True when the kernel has killed something in it, since it was at its limit of memory.
  [[nodiscard]] bool out_of_memory() const;

 private:
  std::string path_;
  bounds limits_;
};

/// Kills everything in a cgroup by its directory (cgroup.kill). Nothing happens when there is none.
void kill_cgroup(const std::string& path) noexcept;

/// Descriptors that the VM process gets.
struct child_files {
  int input = -1;
  int output = -1;
  int errors = -1;
  int lock = -1;     // stays open in the child, so that the lock tells whether anything of it lives
  int monitor = -1;  // QEMU's end of the guard's monitor; becomes guard_monitor_fd
  std::vector<int> disk_locks;  // stay open in the child, too
  std::vector<int> disks;       // QEMU's ends of copied disks; become those after it
  std::vector<int> taps;        // become those from first_tap_fd on
  int tpm = -1;                 // becomes tpm_fd
  int ram = -1;                 // becomes ram_fd
  int shield = -1;              // for ram_shield::raise()
};

struct child_process {
  pid_t pid = 0;
  std::uint64_t start_time = 0;
  std::string limits;  // which limits hold, for a person
};

/// Forks and executes `plan` in `directory`. Blocks until the exec has happened or failed.
/// Errors: errc::not_found and others with the program's name. Must be called by the thread whose
/// death is to kill the child.
[[nodiscard]] tl::expected<child_process, error> start_child(const launch_plan& plan,
                                                             const std::string& directory,
                                                             const child_files& files,
                                                             const vm_cgroup& group);

/// Kills every child that this process has (and, as subreaper, gets) until none is left.
/// True when none is left; false when some do not die within `deadline_ms`.
bool kill_all_children(std::uint64_t deadline_ms);

}  // namespace blixard::vm
