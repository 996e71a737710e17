// Runs external programs, and inspects processes through /proc.
//
// Programs run with LC_ALL=C.UTF-8, regardless of the node's locale. Their output has to be English
// because it is parsed and included in our own messages. UTF-8 is needed for `curl` to accept
// non-ASCII host names.
//
// A process is identified by its pid and start time (field 22 of /proc/PID/stat, in clock ticks
// since boot). That pair is never reused while the host is up.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "messages/unique_fd.hpp"

namespace blixard {

struct program_options {
  std::string input = {};  // The program's standard input.
  /// The program is killed after this time; 0 means no limit.
  std::chrono::milliseconds limit{10'000};
  std::size_t output_max_bytes = 1U << 20U;  // If the output is longer, only its end is kept.
  bool errors_only = false;  // Captures only standard error, and discards standard output.
  /// If not empty, the program is killed once its output contains this text.
  std::string_view enough = {};
  /// Polled every 200 ms. If it returns false, the program is sent SIGTERM.
  std::function<bool()> should_continue = {};
};

struct program_result {
  int exit_code = -1;         // -1 if the program did not start or was killed by a signal.
  std::string output;         // Standard output and standard error, interleaved.
  bool is_truncated = false;  // True if the output was truncated.
  bool is_missing = false;    // True if the program is not installed.
  int signal = 0;             // The signal that killed the program, or 0.
  /// The time limit if the program was killed for exceeding it, otherwise 0.
  std::chrono::milliseconds timed_out_after{0};

  [[nodiscard]] bool ok() const noexcept { return exit_code == 0 && !is_truncated; }
  /// Returns the last non-blank line of the output.
  [[nodiscard]] std::string last_line() const;
  /// Returns a readable reason for the failure. Never empty, even if the program printed nothing.
  [[nodiscard]] std::string reason() const;
};

/// Searches PATH and the standard system directories. Returns an empty string if the program is not
/// found.
[[nodiscard]] std::string find_program(std::string_view name);

/// Runs a program and blocks until it exits. Does not wait for background processes that it leaves
/// behind. `argv[0]` is a path, or a name to look up with find_program().
[[nodiscard]] program_result run_program(const std::vector<std::string>& argv,
                                         const program_options& how = {});

/// Undoes the node's protection from the OOM killer, which a child has inherited. `path` is the
/// child's oom_score_adj. Safe to call between fork and exec.
void expose_to_oom_killer(const char* path) noexcept;
/// Names the cgroup for background programs. Call it before starting any thread.
void set_background_cgroup(const std::string& path);
/// If the calling thread has a low priority (background.hpp), moves its child to that cgroup.
void inherit_background(pid_t child);

/// Builds a null-terminated array for exec. The pointers are valid as long as `words` is.
[[nodiscard]] std::vector<char*> pointers_to(const std::vector<std::string>& words);

/// Returns nullopt if the process does not exist or is a zombie.
[[nodiscard]] std::optional<std::uint64_t> process_start_time(pid_t pid);
/// Returns the children of a process, including zombies.
[[nodiscard]] std::vector<pid_t> children_of(pid_t parent);
struct descendant {
  pid_t pid = 0;
  std::uint64_t start_time = 0;
  bool is_stopped_or_frozen = false;  // stopped or a zombie: none of its threads is running
};
/// Returns the children of a process, their children, and so on.
[[nodiscard]] std::vector<descendant> descendants_of(pid_t ancestor);
struct awake_thread {
  pid_t id = 0;
  bool is_in_kernel = false;  // in uninterruptible sleep, for example waiting for a disk
  bool is_runnable = false;
};
/// Returns the threads of a process that have neither stopped nor exited.
[[nodiscard]] std::vector<awake_thread> awake_threads_of(pid_t pid);
/// Opens a pidfd for the process with this pid and start time. The result is empty if the process
/// has exited.
[[nodiscard]] unique_fd open_process(pid_t pid, std::uint64_t start_time);
/// Sends SIGKILL through the pidfd.
void kill_process(const unique_fd& pidfd) noexcept;
/// Returns the other processes that have the file open. Other users' processes are not visible.
[[nodiscard]] std::vector<pid_t> holders_of(const std::string& path);

}  // namespace blixard
