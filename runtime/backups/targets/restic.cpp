#include "runtime/backups/targets/restic.hpp"

#include <fcntl.h>
#include <poll.h>
#include <spawn.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <csignal>
#include <cstdlib>
#include <nlohmann/json.hpp>
#include <optional>
#include <thread>
#include <utility>

#include "messages/unique_fd.hpp"
#include "runtime/backups/targets/restic_cache.hpp"
#include "runtime/base/os/clocks.hpp"
#include "runtime/base/os/file_io.hpp"
#include "runtime/base/os/log.hpp"
#include "runtime/base/os/process.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/os/thread_watch.hpp"

namespace blixard::backups {
namespace {

using namespace std::chrono_literals;
using steady = std::chrono::steady_clock;

constexpr int poll_interval_ms = 100;
constexpr std::size_t errors_max_bytes = 64 * std::size_t{1024};  // later output is discarded
constexpr int pipe_bytes = 1 << 20;                               // a chunk of a file
constexpr auto feed_interval = 250ms;
constexpr auto measure_interval = 1s;
constexpr auto cleanup_timeout = 3s;
/// A process that waits for an unreachable NFS server may survive even SIGKILL.
constexpr auto kill_timeout = 5s;

/// The file descriptors that restic inherits.
enum slot : std::uint8_t {
  in,
  out,
  err,
  passphrase,
  s3_keys,
  authority,
  ssh_key,
  hosts,
  lease,
  slots
};

std::string path_of(slot s) { return "/dev/fd/" + std::to_string(s); }

/// Returns a memfd with `text`. A pipe would not work, because `ssh` reads its files twice.
unique_fd in_memory(const std::string& text) {
  unique_fd fd{::memfd_create("restic", MFD_CLOEXEC)};
  const bool is_written = fd && ::fchmod(fd.get(), 0600) == 0 && write_at(fd.get(), 0, text, {});
  return is_written ? std::move(fd) : unique_fd{};
}

/// Returns the ssh command for SFTP. `ssh` closes inherited descriptors, so it opens those of its
/// parent, restic. It ignores the user's configuration and keys, and never prompts. Its errors go
/// directly to our pipe, because restic may exit before relaying them.
std::string ssh_command(const backup_target& t) {
  const auto of_restic = [](slot s) { return "/proc/$PPID/fd/" + std::to_string(s); };
  auto host = t.host;
  std::erase_if(host, [](char c) { return c == '[' || c == ']'; });
  return "/bin/sh -c 'exec " + find_program("ssh") + " -F none -i " + of_restic(ssh_key) +
         " -o UserKnownHostsFile=" + of_restic(hosts) +
         " -o GlobalKnownHostsFile=none -o StrictHostKeyChecking=yes -o UpdateHostKeys=no"
         " -o IdentitiesOnly=yes -o BatchMode=yes -o ConnectTimeout=20 -o ServerAliveInterval=15"
         " -p " +
         (t.port.empty() ? "22" : t.port) + " -l " + t.user + " -s " + host + " sftp 2>" +
         of_restic(err) + "'";
}

/// Formats the remaining lease in seconds for `read -t`. The value is never 0, which would make
/// `read` return without reading.
std::string lease_text(const restic_options& options) {
  const auto left = std::clamp<std::chrono::milliseconds>(options.lease_left(), 1ms, 1h).count();
  return std::to_string(left / 1000) + "." + std::to_string(1000 + left % 1000).substr(1);
}

/// Returns a command prefix that starts the watchdog before restic. The watchdog kills the process
/// group if the next lease update is late or the pipe is closed.
std::vector<std::string> watchdog_before(const restic_options& options) {
  const auto fd = std::to_string(lease);
  return {find_program("bash"), "--norc", "-c",
          R"({ left=$0; while read -r -t "$left" left; do :; done; kill -KILL 0; } <&)" + fd +
              R"( &>/dev/null & exec "$@" )" + fd + "<&-",
          lease_text(options)};
}

std::vector<std::string> arguments(const backup_target& t, const std::string& path,
                                   const restic_call& call, const restic_options& options) {
  const auto cache =
      call.cache != nullptr ? "--cache-dir=" + call.cache->directory() : "--no-cache";
  std::vector<std::string> all{
      find_program("restic"), cache, "--repo", repository_of(t, path), "--password-file",
      path_of(passphrase)};
  const auto add = [&all](const char* flag, const std::string& value) {
    all.insert(all.end(), {flag, value});
  };
  if (t.type == backup_target::kind::sftp) add("-o", "sftp.command=" + ssh_command(t));
  if (t.type == backup_target::kind::s3) {
    if (!t.region.empty()) add("-o", "s3.region=" + t.region);
    if (!t.authority.empty()) add("--cacert", path_of(authority));
    add("-o", "s3.layout=default");  // saves three requests for detection
  }
  if (options.upload_kib != 0) add("--limit-upload", std::to_string(options.upload_kib));
  all.insert(all.end(), call.words.begin(), call.words.end());
  if (!options.lease_left) return in_background(all);
  auto watched = watchdog_before(options);
  watched.insert(watched.end(), all.begin(), all.end());
  return in_background(watched);
}

std::vector<std::string> environment_for(const restic_call& call, const restic_options& options) {
  std::vector<std::string> out{"PATH=/usr/bin:/bin", "LC_ALL=C.UTF-8",
                               "GOMAXPROCS=" + std::to_string(call.cpus), "RESTIC_PROGRESS_FPS=1",
                               "AWS_SHARED_CREDENTIALS_FILE=" + path_of(s3_keys)};
  for (const std::string name :
       {"HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY", "http_proxy", "https_proxy", "no_proxy"})
    if (const char* value = ::secure_getenv(name.c_str())) out.push_back(name + "=" + value);
  if (!options.temporary_directory.empty()) out.push_back("TMPDIR=" + options.temporary_directory);
  return out;
}

/// Starts the program in a new session without a terminal. Returns 0 and sets errno on failure.
pid_t start(const std::vector<std::string>& argv, const std::vector<std::string>& environment,
            const std::string& directory, const std::array<int, slots>& files) {
  posix_spawn_file_actions_t actions;
  posix_spawnattr_t how;
  posix_spawn_file_actions_init(&actions);
  posix_spawnattr_init(&how);
  std::array<unique_fd, slots> above;  // duplicates above the slots, so dup2 overwrites none
  for (std::size_t i = 0; i < slots; ++i) {
    above[i] = unique_fd{::fcntl(files[i], F_DUPFD_CLOEXEC, int{slots})};
    posix_spawn_file_actions_adddup2(&actions, above[i].get(), static_cast<int>(i));
  }
  posix_spawn_file_actions_addclosefrom_np(&actions, slots);
  posix_spawn_file_actions_addchdir_np(&actions, directory.empty() ? "/" : directory.c_str());
  sigset_t set;
  sigemptyset(&set);
  posix_spawnattr_setsigmask(&how, &set);
  sigaddset(&set, SIGPIPE);
  sigaddset(&set, SIGINT);
  posix_spawnattr_setsigdefault(&how, &set);
  posix_spawnattr_setflags(&how,
                           POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF | POSIX_SPAWN_SETSID);
  pid_t pid = 0;
  const int failed = std::ranges::all_of(above, [](const unique_fd& fd) { return fd.get() >= 0; })
                         ? ::posix_spawn(&pid, argv[0].c_str(), &actions, &how,
                                         pointers_to(argv).data(), pointers_to(environment).data())
                         : EMFILE;
  inherit_background(pid);
  posix_spawnattr_destroy(&how);
  posix_spawn_file_actions_destroy(&actions);
  errno = failed;
  return failed == 0 ? pid : 0;
}

/// A running restic process. Collects its output until it exits or has to be stopped.
class child {
 public:
  child(pid_t pid, std::array<unique_fd, 2> read_end, unique_fd watchdog, const restic_call& call,
        const restic_options& options)
      : pid_(pid),
        pipes_(std::move(read_end)),
        watchdog_(std::move(watchdog)),
        call_(call),
        options_(options) {}

  /// The returned diagnosis refers to this object's buffers.
  tl::expected<std::string, diagnosis> wait() {
    while (!has_exited()) {
      if (!read_pipes(poll_interval_ms) && !pipes_[1]) std::this_thread::sleep_for(2ms);
      if (const auto why = reason_to_stop()) {
        end(why->cause != problem::stopped);
        return tl::unexpected(*why);
      }
      feed_watchdog();
    }
    while (read_pipes(0)) {
    }
    if (const auto why = check_output()) return tl::unexpected(*why);
    if (WIFEXITED(*status_) && WEXITSTATUS(*status_) == 0) {
      if (const auto why = diagnose_success(errors_)) return tl::unexpected(*why);
      if (call_.has_omitted != nullptr) *call_.has_omitted = omits_snapshot(errors_);
      return output_ + line_;
    }
    if (WIFSIGNALED(*status_))
      return tl::unexpected(
          diagnosis{problem::other, "restic was killed by another process or for lack of memory"});
    return tl::unexpected(diagnose(errors_, WEXITSTATUS(*status_)));
  }

 private:
  bool has_exited() {
    if (int status = 0; !status_ && ::waitpid(pid_, &status, WNOHANG) == pid_) status_ = status;
    return status_.has_value();
  }

  /// Sends the remaining lease time. If the pipe is full, the update is lost and the watchdog only
  /// fires earlier.
  void feed_watchdog() {
    if (!options_.lease_left || steady::now() - last_fed_ < feed_interval) return;
    last_fed_ = steady::now();
    const auto line = lease_text(options_) + "\n";
    [[maybe_unused]] const auto written = ::write(watchdog_.get(), line.data(), line.size());
  }

  /// Reads available output. Returns false if none arrived within `wait_ms`.
  bool read_pipes(int wait_ms) {
    if (!pipes_[0] && !pipes_[1]) return false;
    std::array<pollfd, 2> on{{{pipes_[0].get(), POLLIN, 0}, {pipes_[1].get(), POLLIN, 0}}};
    thread_watch::progress();
    if (::poll(on.data(), on.size(), wait_ms) <= 0) return false;
    for (std::size_t i = 0; i < on.size(); ++i) {
      if (on[i].revents == 0) continue;
      const auto n = ::read(on[i].fd, block_.data(), block_.size());
      const std::string_view text{block_.data(), static_cast<std::size_t>(std::max<ssize_t>(n, 0))};
      if (text.empty()) pipes_[i].reset();
      if (i == 0) call_.sink ? pass_output(text) : parse_output(text);
      if (i == 1 && errors_.size() < errors_max_bytes) errors_ += text;
    }
    return true;
  }

  void pass_output(std::string_view bytes) {
    done_ += bytes.size();
    last_progress_ = steady::now();
    if (!check_output()) is_refused_ = !call_.sink(bytes);
  }

  void parse_output(std::string_view text) {
    for (const char c : text) {
      line_ += c;
      if (c != '\n') continue;
      if (line_.starts_with(R"({"message_type":"status")"))
        on_status_line(nlohmann::json::parse(line_, nullptr, false));
      else if (line_.starts_with('[') && line_.find("% ") < line_.find('"'))
        on_progress_bar(line_.substr(line_.find(']') + 1));
      else
        output_ += line_;
      line_.clear();
    }
  }

  void on_status_line(const nlohmann::json& status) {
    if (status.is_object())
      advance(status.value("bytes_done", std::uint64_t{0}),
              status.value("total_bytes", std::uint64_t{0}));
  }

  /// Takes a progress line such as "[0:07] 12.50%  1 / 8 packs", with the time removed.
  void on_progress_bar(std::string bar) {
    if (bar != bar_) last_progress_ = steady::now();
    bar_ = std::move(bar);
  }

  void advance(std::uint64_t done, std::uint64_t total) {
    if (std::exchange(done_, done) == done) return;
    last_progress_ = steady::now();
    if (options_.progress) options_.progress(done, total);
  }

  [[nodiscard]] std::optional<diagnosis> check_output() const {
    if (is_refused_) return diagnosis{problem::stopped};
    const auto bytes = call_.sink ? done_ : output_.size() + line_.size();
    if (bytes <= call_.output_max_bytes) return std::nullopt;
    return diagnosis{problem::other, "its output is larger than expected"};
  }

  void measure_files() {
    if (steady::now() - last_measured_ < measure_interval) return;
    const std::array now{call_.cache != nullptr ? call_.cache->measure() : directory_state{},
                         directory_state::of(call_.output_directory)};
    last_measured_ = steady::now();
    if (std::exchange(files_, now) != now) last_progress_ = last_measured_;
  }

  std::optional<diagnosis> reason_to_stop() {
    if (options_.should_continue && !options_.should_continue()) return diagnosis{problem::stopped};
    if (const auto why = check_output()) return why;
    measure_files();
    if (call_.cache != nullptr && !call_.cache->is_usable()) return diagnosis{problem::full};
    const auto found = diagnose(errors_);
    if (is_final(found.cause) || found.is_lasting) return found;
    if (steady::now() - last_progress_ < call_.timeout) return std::nullopt;
    return found.cause == problem::other ? diagnosis{problem::stalled} : found;
  }

  /// Stops restic. With `may_clean_up` it first gets time to remove its lock. A node that has lost
  /// the right to write must not do even that.
  void end(bool may_clean_up) {
    const auto send_signal = [this](int signal, steady::duration timeout) {
      if (!has_exited()) ::kill(signal == SIGKILL ? -pid_ : pid_, signal);
      for (const auto until = steady::now() + timeout; !has_exited() && steady::now() < until;)
        std::this_thread::sleep_for(5ms);
    };
    if (may_clean_up) send_signal(SIGINT, cleanup_timeout);
    send_signal(SIGKILL, kill_timeout);
  }

  const pid_t pid_;
  std::array<unique_fd, 2> pipes_;  // stdout and stderr, while they are open
  unique_fd watchdog_;
  const restic_call& call_;
  const restic_options& options_;
  std::optional<int> status_;
  std::vector<char> block_ = std::vector<char>(pipe_bytes);
  bool is_refused_ = false;  // by the sink
  std::string output_;
  std::string line_;  // the current, incomplete line
  std::string errors_;
  std::string bar_;
  std::uint64_t done_ = 0;
  steady::time_point last_progress_ = steady::now();
  std::array<directory_state, 2> files_;  // the cache and the output directory
  steady::time_point last_measured_ = steady::now();
  steady::time_point last_fed_ = steady::now();
};

struct pipe_ends {
  pipe_ends() {
    if (std::array<int, 2> fds{}; ::pipe2(fds.data(), O_CLOEXEC) == 0) {
      read_end = unique_fd{fds[0]};
      write_end = unique_fd{fds[1]};
    }
  }
  unique_fd read_end;
  unique_fd write_end;
};

}  // namespace

std::vector<std::string> in_background(const std::vector<std::string>& argv) {
  std::vector<std::string> all{find_program("setpriv"), "--pdeathsig", "KILL",
                               find_program("nice"),    "-n",          "10"};
  all.insert(all.end(), argv.begin(), argv.end());
  return all;
}

std::string repository_of(const backup_target& target, const std::string& path) {
  const auto server = target.host + (target.port.empty() ? "" : ":" + target.port);
  auto directory = target.path + "/" + path;
  switch (target.type) {
    case backup_target::kind::s3:
      return (target.tls ? "s3:https://" : "s3:http://") + server + directory;
    case backup_target::kind::sftp:
      return "sftp://" + target.user + "@" + server + "/" + directory;
    case backup_target::kind::directory:
      break;
  }
  return directory;
}

tl::expected<std::string, failure> run_restic(const backup_target& target, const std::string& path,
                                              const restic_call& call,
                                              const restic_options& options) {
  const auto fail = [&](const diagnosis& why) {
    return tl::unexpected(failure_of(why, target, path));
  };
  if (find_program("restic").empty()) return fail({problem::not_installed, "restic"});
  if (target.type == backup_target::kind::sftp && find_program("ssh").empty())
    return fail({problem::not_installed, "ssh"});
  if (target.type == backup_target::kind::s3 &&
      (target.access_key.empty() || target.secret_key.empty()))
    return fail({problem::keys_refused});  // restic would query the cloud metadata address
  if (options.should_continue && !options.should_continue()) return fail({problem::stopped});
  const std::array given{in_memory(call.input),
                         in_memory(target.passphrase),
                         in_memory("[default]\naws_access_key_id=" + target.access_key +
                                   "\naws_secret_access_key=" + target.secret_key + "\n"),
                         in_memory(target.authority),
                         in_memory(target.ssh_key),
                         in_memory(target.known_hosts)};
  pipe_ends output;
  pipe_ends errors;
  pipe_ends watchdog;  // the read end stays open here, so writes never raise SIGPIPE
  (void)::fcntl(watchdog.write_end.get(), F_SETFL, O_NONBLOCK);
  if (call.sink) (void)::fcntl(output.read_end.get(), F_SETPIPE_SZ, pipe_bytes);
  const pid_t pid = start(
      arguments(target, path, call, options), environment_for(call, options), call.directory,
      {given[0].get(), output.write_end.get(), errors.write_end.get(), given[1].get(),
       given[2].get(), given[3].get(), given[4].get(), given[5].get(), watchdog.read_end.get()});
  if (pid == 0) return fail({problem::other, "restic could not be started: " + system_text()});
  output.write_end.reset();
  errors.write_end.reset();
  child running{pid,
                {std::move(output.read_end), std::move(errors.read_end)},
                std::move(watchdog.write_end),
                call,
                options};
  const auto began_ms = monotonic_ms();
  auto result = running.wait();
  if (call.cache != nullptr) {
    call.cache->measure();
    if (!call.cache->is_usable()) call.cache->remove();
  }
  logger{}.debug("ran restic " + call.words.at(0) + (result ? ": success" : ": failure") +
                 " after " + std::to_string(monotonic_ms() - began_ms) + " ms");
  if (!result) return fail(result.error());
  return std::move(*result);
}

}  // namespace blixard::backups
