// Other programs of this host: running one to its end, and telling a process from a later one.
//
// A program speaks English here, whatever language the node runs in: what it says is read, and
// shown to people together with our own words. Its text stays UTF-8, without which `curl` knows no
// names of hosts beyond ASCII.
//
// A process is identified by pid and start time (/proc/PID/stat, field 22, clock ticks since boot):
// the pair is never reused while the host is up.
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
  std::string input = {};                    // its standard input
  std::chrono::milliseconds limit{10'000};   // then it is killed; 0: never
  std::size_t output_max_bytes = 1U << 20U;  // of more the end is kept
  bool errors_only = false;                  // what it says on standard output is nobody's
  std::string_view enough = {};              // it is killed once it has said this; empty: never
  std::function<bool()> goes_on = {};        // asked every 200 ms: false tells it to end (SIGTERM)
};

struct program_result {
  int exit_code = -1;                       // -1: it was not started, or ended by a signal
  std::string output;                       // standard output and error, as they came
  bool is_cut = false;                      // there was more
  bool is_missing = false;                  // it is not installed
  int signal = 0;                           // that ended it; 0: none
  std::chrono::milliseconds late_after{0};  // its limit, at which it was killed; 0: it was not

  [[nodiscard]] bool ok() const noexcept { return exit_code == 0 && !is_cut; }
  /// The last line that says something.
  [[nodiscard]] std::string last_line() const;
  /// Why it has failed, for a person: never empty. Who is killed has often said nothing.
  [[nodiscard]] std::string reason() const;
};

/// Where the program is: in PATH, or where programs of the system are; empty: nowhere.
[[nodiscard]] std::string find_program(std::string_view name);

/// Runs a program to its end; what it leaves behind in the background is not waited for. `argv`
/// begins with its path, or with a name for find_program. Blocks.
[[nodiscard]] program_result run_program(const std::vector<std::string>& argv,
                                         const program_options& how = {});

/// For exec: valid as long as `words` are.
[[nodiscard]] std::vector<char*> pointers_to(const std::vector<std::string>& words);

/// Nothing when there is no such process or it is a zombie.
[[nodiscard]] std::optional<std::uint64_t> process_start_time(pid_t pid);
/// Live and zombie children of a process, as /proc shows them.
[[nodiscard]] std::vector<pid_t> children_of(pid_t parent);
struct descendant {
  pid_t pid = 0;
  std::uint64_t start_time = 0;
  bool is_still = false;  // stopped, or a zombie: none of its threads runs
};
/// Children of a process, theirs, and so on.
[[nodiscard]] std::vector<descendant> descendants_of(pid_t ancestor);
struct awake_thread {
  pid_t id = 0;
  bool is_in_kernel = false;  // in a wait that no signal ends, as for a disk
};
/// Those threads of a process that are neither stopped nor ended.
[[nodiscard]] std::vector<awake_thread> awake_threads_of(pid_t pid);
/// A pidfd of the process that has this pid and start time; empty when it is gone.
[[nodiscard]] unique_fd open_process(pid_t pid, std::uint64_t start_time);
/// SIGKILL through the pidfd.
void kill_process(const unique_fd& pidfd) noexcept;
/// Processes that have the file open (found in /proc; those of other users are not seen).
[[nodiscard]] std::vector<pid_t> holders_of(const std::string& path);

}  // namespace blixard
