// Runs a child process with pipes to its stdin and from its stdout. The child is killed when the
// test exits.
#pragma once

#include <fcntl.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <string>
#include <vector>

#include "messages/check.hpp"
#include "messages/unique_fd.hpp"
#include "runtime/base/faults/fault.hpp"

namespace blixard::disks::test {

class child {
 public:
  /// The child receives `inherited` as file descriptor 3.
  explicit child(std::vector<std::string> argv, const unique_fd& inherited = {}) {
    std::array<int, 2> in{}, out{};
    CHECK(::pipe2(in.data(), O_CLOEXEC) == 0 && ::pipe2(out.data(), O_CLOEXEC) == 0);
    std::vector<char*> args;
    args.reserve(argv.size() + 1);
    for (auto& a : argv) args.push_back(a.data());
    args.push_back(nullptr);
    pid_ = ::fork();
    if (pid_ == 0) {
      ::prctl(PR_SET_PDEATHSIG, SIGKILL);
      ::dup2(in[0], 0);
      ::dup2(out[1], 1);
      if (inherited.get() == 3) ::fcntl(3, F_SETFD, 0);
      if (inherited && inherited.get() != 3) ::dup2(inherited.get(), 3);
      ::execvp(args[0], args.data());
      ::_exit(127);
    }
    ::close(in[0]);
    ::close(out[1]);
    in_ = unique_fd{in[1]};
    out_ = unique_fd{out[0]};
  }
  ~child() { end(SIGKILL); }
  child(const child&) = delete;
  child& operator=(const child&) = delete;

  void write_input(const std::string& text) const {
    CHECK_EQ(::write(in_.get(), text.data(), text.size()), static_cast<ssize_t>(text.size()));
  }
  /// Reads the child's output until `text` appears, and returns the output before it. Returns an
  /// empty string if the output ends first.
  std::string await(const std::string& text) {
    for (;;) {
      if (const auto at = output_.find(text); at != std::string::npos) {
        auto before = output_.substr(0, at);
        output_.erase(0, at + text.size());
        return before;
      }
      std::array<char, 4096> block{};
      const auto n = ::read(out_.get(), block.data(), block.size());
      if (n <= 0) return {};
      output_.append(block.data(), static_cast<std::size_t>(n));
    }
  }
  void signal(int number) const { ::kill(pid_, number); }
  /// Closes the child's stdin, sends the signal `by` unless it is 0, and returns the child's wait
  /// status.
  int end(int by = 0) {
    if (pid_ <= 0) return 0;
    in_.reset();
    if (by != 0) signal(by);
    int status = 0;
    ::waitpid(std::exchange(pid_, 0), &status, 0);
    return status;
  }

 private:
  pid_t pid_ = 0;
  unique_fd in_, out_;
  std::string output_;
};

/// Runs `work` in a forked process with these faults. Returns 0 if it has returned true, 1 if it
/// has returned false, and 137 if a fault has ended it.
template <class F>
int exit_code_with_faults(const std::string& faults, F work) {
  const pid_t pid = ::fork();
  if (pid == 0) ::_exit(fault::arm(faults, 0) && work() ? 0 : 1);
  int status = 0;
  return pid > 0 && ::waitpid(pid, &status, 0) == pid && WIFEXITED(status) ? WEXITSTATUS(status)
                                                                           : -1;
}

}  // namespace blixard::disks::test
