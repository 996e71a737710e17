#include "runtime/base/os/process.hpp"

#include <dirent.h>
#include <fcntl.h>
#include <poll.h>
#include <spawn.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <charconv>
#include <csignal>
#include <cstdlib>
#include <filesystem>
#include <map>
#include <memory>
#include <sstream>
#include <tuple>

#include "runtime/base/os/file_io.hpp"
#include "runtime/base/os/log.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/os/thread_watch.hpp"

namespace blixard {
namespace {

using namespace std::chrono_literals;
using steady = std::chrono::steady_clock;

constexpr int poll_interval_ms = 200;

/// Returns the program's standard input as an in-memory file. Unlike with a pipe, the caller does
/// not have to wait for the program to read it.
unique_fd as_file(const std::string& text) {
  if (text.empty()) return unique_fd{::open("/dev/null", O_RDONLY | O_CLOEXEC)};
  unique_fd fd{::memfd_create("input", MFD_CLOEXEC)};
  if (!fd || !write_at(fd.get(), 0, text, {})) return {};
  return fd;
}

std::vector<std::string> environment_in_english() {
  std::vector<std::string> out{"LC_ALL=C.UTF-8"};
  for (char** at = environ; *at != nullptr; ++at)
    if (const std::string_view one = *at;
        !one.starts_with("LC_ALL=") && !one.starts_with("LANGUAGE="))
      out.emplace_back(one);
  return out;
}

/// Spawns the program with no signals blocked and default SIGPIPE handling. Returns 0 on failure.
pid_t start(std::vector<std::string> argv, int input, int output, bool errors_only) {
  posix_spawn_file_actions_t files;
  posix_spawnattr_t how;
  posix_spawn_file_actions_init(&files);
  posix_spawnattr_init(&how);
  posix_spawn_file_actions_adddup2(&files, input, 0);
  posix_spawn_file_actions_adddup2(&files, output, 2);
  if (errors_only)
    posix_spawn_file_actions_addopen(&files, 1, "/dev/null", O_WRONLY, 0);
  else
    posix_spawn_file_actions_adddup2(&files, output, 1);
  sigset_t set;
  sigemptyset(&set);
  posix_spawnattr_setsigmask(&how, &set);
  sigaddset(&set, SIGPIPE);
  posix_spawnattr_setsigdefault(&how, &set);
  posix_spawnattr_setflags(&how, POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF);
  const auto environment = environment_in_english();
  pid_t pid = 0;
  const int failed = ::posix_spawn(&pid, argv[0].c_str(), &files, &how, pointers_to(argv).data(),
                                   pointers_to(environment).data());
  inherit_background(pid);
  posix_spawnattr_destroy(&how);
  posix_spawn_file_actions_destroy(&files);
  return failed == 0 ? pid : 0;
}

/// Collects a program's output until the program exits or is killed.
class output_collector {
 public:
  output_collector(pid_t pid, unique_fd output, const program_options& how, program_result& result)
      : options_(how),
        result_(result),
        pid_(pid),
        process_(static_cast<int>(::syscall(SYS_pidfd_open, pid, 0))),
        output_(std::move(output)) {}

  void collect() {
    bool is_running = true;
    while (is_running && enforce_limits()) {
      std::array<pollfd, 2> on{{{output_.get(), POLLIN, 0}, {process_.get(), POLLIN, 0}}};
      {
        const thread_watch::idle waiting;
        ::poll(on.data(), on.size(), poll_timeout_ms());
      }
      if (on[0].revents != 0 && read_block() == 0) output_.reset();
      // On a kernel without pidfds, the end of the output counts as the exit.
      is_running = process_ ? on[1].revents == 0 : static_cast<bool>(output_);
    }
    if (!is_running) read_remaining();
    if (result_.output.size() > options_.output_max_bytes) truncate_output();
  }

 private:
  /// Enforces the conditions in program_options. Returns false if it killed the program.
  bool enforce_limits() {
    if (options_.should_continue && !sent_sigterm_ && !options_.should_continue()) {
      sent_sigterm_ = true;
      ::kill(pid_, SIGTERM);
    }
    const bool timed_out = options_.limit > 0ms && steady::now() >= deadline_;
    const bool saw_stop_text =
        !options_.enough.empty() && result_.output.find(options_.enough) != std::string::npos;
    if (timed_out) result_.timed_out_after = options_.limit;
    if (timed_out || saw_stop_text) ::kill(pid_, SIGKILL);
    return !timed_out && !saw_stop_text;
  }

  [[nodiscard]] int poll_timeout_ms() const {
    if (options_.limit == 0ms) return poll_interval_ms;
    const auto left = std::chrono::ceil<std::chrono::milliseconds>(deadline_ - steady::now());
    const auto ms = static_cast<int>(std::max(left, 0ms).count());
    return options_.should_continue ? std::min(ms, poll_interval_ms) : ms;
  }

  /// Reads one block of output. Returns its size, or 0 at the end of the output.
  std::size_t read_block() {
    std::array<char, 16384> block{};
    const auto n = ::read(output_.get(), block.data(), block.size());
    if (n <= 0) return 0;
    result_.output.append(block.data(), static_cast<std::size_t>(n));
    // Truncating moves all the retained output, so do not do it after every block.
    if (result_.output.size() > 2 * options_.output_max_bytes) truncate_output();
    return static_cast<std::size_t>(n);
  }

  /// Reads only the output that is already buffered, because a background process may keep writing.
  void read_remaining() {
    int available = 0;
    if (output_) ::ioctl(output_.get(), FIONREAD, &available);
    auto left = static_cast<std::size_t>(available);
    for (std::size_t n = 1; left > 0 && n > 0; left -= std::min(left, n)) n = read_block();
  }

  void truncate_output() {
    result_.output.erase(0, result_.output.size() - options_.output_max_bytes);
    result_.is_truncated = true;
  }

  const program_options& options_;
  program_result& result_;
  const pid_t pid_;
  const unique_fd process_;
  unique_fd output_;
  const steady::time_point deadline_ = steady::now() + options_.limit;
  bool sent_sigterm_ = false;
};

struct close_dir {
  void operator()(DIR* d) const noexcept { ::closedir(d); }
};
using dir_handle = std::unique_ptr<DIR, close_dir>;

/// Parses all of `text` as a pid.
std::optional<pid_t> parse_pid(std::string_view text) {
  pid_t pid = 0;
  const auto [end, failed] = std::from_chars(text.data(), text.data() + text.size(), pid);
  if (failed != std::errc{} || end != text.data() + text.size()) return std::nullopt;
  return pid;
}

bool has_open(pid_t pid, dev_t device, ino_t inode) {
  const std::string base = "/proc/" + std::to_string(pid) + "/fd";
  const dir_handle dir{::opendir(base.c_str())};
  if (!dir) return false;
  while (const dirent* item = ::readdir(dir.get())) {
    struct stat info {};
    if (item->d_name[0] == '.') continue;
    if (::fstatat(::dirfd(dir.get()), item->d_name, &info, 0) != 0) continue;
    if (info.st_dev == device && info.st_ino == inode) return true;
  }
  return false;
}

std::vector<pid_t> all_processes() {
  std::vector<pid_t> result;
  const dir_handle proc{::opendir("/proc")};
  if (!proc) return result;
  while (const dirent* item = ::readdir(proc.get()))
    if (const auto pid = parse_pid(item->d_name)) result.push_back(*pid);
  return result;
}

/// The fields of /proc/PID/stat that are used here.
struct process_stat {
  char state = 0;
  pid_t parent = 0;
  std::uint64_t start_time = 0;
};

/// `directory` is the /proc directory of a process or a thread.
std::optional<process_stat> read_stat(const std::string& directory) {
  const auto text = read_file(directory + "/stat", 4096);
  if (!text) return std::nullopt;
  // The name (field 2) is in parentheses and may contain any character, so count the fields from
  // the last ')'.
  const auto close = text->rfind(')');
  if (close == std::string::npos) return std::nullopt;
  std::istringstream in{text->substr(close + 1)};
  process_stat result;
  in >> result.state >> result.parent;
  std::string skipped;
  for (int field = 5; field < 22; ++field) in >> skipped;
  in >> result.start_time;
  if (!in) return std::nullopt;
  return result;
}

std::optional<process_stat> read_stat(pid_t pid) {
  return read_stat("/proc/" + std::to_string(pid));
}

/// Returns the /proc directories of a process's threads.
std::vector<std::string> threads_of(pid_t pid) {
  std::vector<std::string> result;
  std::error_code scan_error;
  const auto all = "/proc/" + std::to_string(pid) + "/task";
  for (std::filesystem::directory_iterator thread{all, scan_error}, end;
       !scan_error && thread != end; thread.increment(scan_error))
    result.push_back(thread->path().string());
  return result;
}

bool is_stopped_or_frozen(char state) {
  return std::string_view{"TtZX"}.find(state) != std::string_view::npos;
}

/// Reads the kernel's `children` files, which is much faster than scanning thousands of processes.
/// Returns nullopt if the kernel does not provide them. The result is exact unless a child exits
/// during the call.
std::optional<std::vector<pid_t>> listed_children_of(pid_t parent) {
  std::vector<pid_t> result;
  for (const auto& thread : threads_of(parent)) {
    const auto list = read_file(thread + "/children");
    if (!list && ::access(thread.c_str(), F_OK) == 0) return std::nullopt;
    std::istringstream in{list.value_or("")};
    for (pid_t pid = 0; in >> pid;) result.push_back(pid);
  }
  return result;
}

std::multimap<pid_t, pid_t> processes_by_parent() {
  std::multimap<pid_t, pid_t> result;
  for (const pid_t pid : all_processes())
    if (const auto stat = read_stat(pid)) result.emplace(stat->parent, pid);
  return result;
}

std::string& background_cgroup() {
  static std::string path;
  return path;
}

}  // namespace

void expose_to_oom_killer(const char* path) noexcept {
  const unique_fd score{::open(path, O_RDWR | O_CLOEXEC)};
  char sign = 0;
  if (::read(score.get(), &sign, 1) == 1 && sign == '-') std::ignore = ::write(score.get(), "0", 1);
}

void set_background_cgroup(const std::string& path) { background_cgroup() = path; }

void inherit_background(pid_t child) {
  if (child <= 0 ||
      ::getpriority(PRIO_PROCESS, 0) <= ::getpriority(PRIO_PROCESS, static_cast<id_t>(::getpid())))
    return;
  const auto pid = std::to_string(child);
  expose_to_oom_killer(("/proc/" + pid + "/oom_score_adj").c_str());
  if (background_cgroup().empty()) return;
  const unique_fd group{
      ::open((background_cgroup() + "/cgroup.procs").c_str(), O_WRONLY | O_CLOEXEC)};
  std::ignore = ::write(group.get(), pid.data(), pid.size());
}

std::string program_result::last_line() const {
  const auto end = output.find_last_not_of(" \r\n");
  if (end == std::string::npos) return {};
  const auto newline = output.rfind('\n', end);
  return output.substr(newline + 1, end - newline);
}

std::string program_result::reason() const {
  if (is_missing) return "it is not installed";
  std::string ended;
  if (timed_out_after > 0ms)
    ended = "it timed out and was killed after " + std::to_string(timed_out_after / 1s) + " s";
  else if (signal == SIGKILL)
    ended = "it was killed, by another process or because the host ran out of memory";
  else if (signal != 0)
    ended = "signal " + std::to_string(signal) + " terminated it";
  const auto line = last_line();
  if (!ended.empty()) return line.empty() ? ended : ended + "; last output: " + line;
  if (!line.empty()) return line;
  return exit_code < 0
             ? "it could not be started"
             : "it exited with code " + std::to_string(exit_code) + " and printed nothing";
}

std::string find_program(std::string_view name) {
  const char* path = ::getenv("PATH");  // NOLINT(concurrency-mt-unsafe): no setenv calls
  std::istringstream directories{std::string{path == nullptr ? "" : path} +
                                 ":/usr/sbin:/sbin:/usr/bin:/bin:/usr/local/bin"};
  for (std::string directory; std::getline(directories, directory, ':');) {
    const auto file = directory + "/" + std::string{name};
    std::error_code failed;
    if (!directory.empty() && ::access(file.c_str(), X_OK) == 0 &&
        std::filesystem::is_regular_file(file, failed))
      return file;
  }
  return {};
}

program_result run_program(const std::vector<std::string>& argv, const program_options& how) {
  program_result result;
  auto words = argv;
  if (words[0].find('/') == std::string::npos) words[0] = find_program(words[0]);
  result.is_missing = ::access(words[0].c_str(), F_OK) != 0;
  std::array<int, 2> fds{};
  const auto input = as_file(how.input);
  if (result.is_missing || !input || ::pipe2(fds.data(), O_CLOEXEC) != 0) return result;
  unique_fd read_end{fds[0]};
  unique_fd write_end{fds[1]};
  const auto began = steady::now();
  const pid_t pid = start(words, input.get(), write_end.get(), how.errors_only);
  write_end.reset();
  if (pid == 0) return result;
  output_collector{pid, std::move(read_end), how, result}.collect();
  int status = 0;
  while (::waitpid(pid, &status, 0) < 0 && errno == EINTR) {
  }
  if (WIFEXITED(status)) result.exit_code = WEXITSTATUS(status);
  if (WIFSIGNALED(status)) result.signal = WTERMSIG(status);
  // The arguments are left out, because a URL may be a secret.
  logger{}.debug("ran " + words[0] + ": " +
                 (result.signal != 0 ? "signal " + std::to_string(result.signal)
                                     : "exit status " + std::to_string(result.exit_code)) +
                 " after " + std::to_string((steady::now() - began) / 1ms) + " ms");
  return result;
}

std::vector<char*> pointers_to(const std::vector<std::string>& words) {
  std::vector<char*> out;
  out.reserve(words.size() + 1);
  for (const auto& word : words) out.push_back(const_cast<char*>(word.c_str()));  // NOLINT
  out.push_back(nullptr);
  return out;
}

std::optional<std::uint64_t> process_start_time(pid_t pid) {
  const auto stat = read_stat(pid);
  if (!stat || stat->state == 'Z' || stat->state == 'X') return std::nullopt;
  return stat->start_time;
}

std::vector<pid_t> children_of(pid_t parent) {
  std::vector<pid_t> result;
  for (const pid_t pid : all_processes()) {
    const auto stat = read_stat(pid);
    if (stat && stat->parent == parent) result.push_back(pid);
  }
  return result;
}

std::vector<descendant> descendants_of(pid_t ancestor) {
  std::optional<std::multimap<pid_t, pid_t>> all;  // by parent; filled by at most one scan of /proc
  const auto children = [&all](pid_t parent) {
    if (!all)
      if (auto listed = listed_children_of(parent)) return std::move(*listed);
    if (!all) all = processes_by_parent();
    std::vector<pid_t> found;
    for (auto [child, end] = all->equal_range(parent); child != end; ++child)
      found.push_back(child->second);
    return found;
  };
  std::vector<descendant> result;
  std::vector<pid_t> parents{ancestor};
  for (std::size_t i = 0; i < parents.size(); ++i)
    for (const pid_t pid : children(parents[i]))
      if (const auto stat = read_stat(pid)) {
        // `state` describes only the main thread. The other threads stop one by one, so check them
        // too.
        result.push_back({pid, stat->start_time,
                          is_stopped_or_frozen(stat->state) && awake_threads_of(pid).empty()});
        parents.push_back(pid);
      }
  return result;
}

std::vector<awake_thread> awake_threads_of(pid_t pid) {
  std::vector<awake_thread> result;
  for (const auto& thread : threads_of(pid))
    if (const auto stat = read_stat(thread); stat && !is_stopped_or_frozen(stat->state))
      result.push_back({std::stoi(thread.substr(thread.rfind('/') + 1)), stat->state == 'D',
                        stat->state == 'R'});
  return result;
}

unique_fd open_process(pid_t pid, std::uint64_t start_time) {
  if (pid <= 0) return {};
  unique_fd fd{static_cast<int>(::syscall(SYS_pidfd_open, pid, 0))};
  // Compare after opening: if the pid was reused in between, the start time differs.
  if (!fd || process_start_time(pid) != start_time) return {};
  return fd;
}

void kill_process(const unique_fd& pidfd) noexcept {
  if (pidfd) ::syscall(SYS_pidfd_send_signal, pidfd.get(), SIGKILL, nullptr, 0);
}

std::vector<pid_t> holders_of(const std::string& path) {
  std::vector<pid_t> result;
  struct stat info {};
  if (::stat(path.c_str(), &info) != 0) return result;
  for (const pid_t pid : all_processes())
    if (pid != ::getpid() && has_open(pid, info.st_dev, info.st_ino)) result.push_back(pid);
  return result;
}

}  // namespace blixard
