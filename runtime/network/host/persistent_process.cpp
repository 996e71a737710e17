#include "runtime/network/host/persistent_process.hpp"

#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <fstream>
#include <optional>

#include "messages/unique_fd.hpp"
#include "runtime/base/os/process.hpp"

namespace blixard::network {
namespace {

constexpr int process_timeout_ms = 10'000;

}  // namespace

persistent_process persistent_process::begin(const std::vector<std::string>& argv,
                                             const std::string& directory,
                                             const std::function<bool(int ready)>& first) {
  std::array<int, 2> fds{};
  if (::pipe2(fds.data(), O_CLOEXEC) != 0) return {};
  const unique_fd read_end{fds[0]};
  unique_fd ready{fds[1]};
  const auto arguments = pointers_to(argv);
  const pid_t pid = ::fork();
  if (pid == 0) {
    ::setsid();
    const int null_fd = ::open("/dev/null", O_RDWR);
    for (int fd = 0; fd < 3; ++fd) ::dup2(null_fd, fd);
    if (::chdir(directory.c_str()) == 0 && first(ready.get()))
      ::execv(arguments[0], arguments.data());
    ::_exit(1);
  }
  ready.reset();
  pollfd p{read_end.get(), POLLIN, 0};
  char byte = 0;
  if (pid > 0 && ::poll(&p, 1, process_timeout_ms) == 1 && ::read(read_end.get(), &byte, 1) == 1)
    return {pid, process_start_time(pid).value_or(0)};
  if (pid > 0) ::kill(pid, SIGKILL);
  if (pid > 0) ::waitpid(pid, nullptr, 0);
  return {};
}

persistent_process persistent_process::find(const std::string& file) {
  persistent_process out;
  std::ifstream{file} >> out.pid >> out.start;
  return out.is_running() ? out : persistent_process{};
}

void persistent_process::keep(const std::string& file) const {
  std::ofstream{file} << pid << ' ' << start << '\n';
}

bool persistent_process::is_running() const {
  return pid > 0 && process_start_time(pid) == std::optional(start);
}

void persistent_process::end() const {
  const auto process = open_process(pid, start);
  if (!process) return;
  kill_process(process);
  pollfd p{process.get(), POLLIN, 0};
  ::poll(&p, 1, process_timeout_ms);
  ::waitpid(pid, nullptr, WNOHANG);  // reap the process if it is our child
}

}  // namespace blixard::network
