#include "runtime/cli/shell/interruption.hpp"

#include <sys/eventfd.h>
#include <unistd.h>

#include <array>
#include <atomic>
#include <cerrno>
#include <csignal>
#include <cstdint>

namespace blixard::shell {
namespace {

constexpr std::array signals{SIGINT, SIGTERM, SIGHUP};

// The signal handler's only state. The constructor and the destructor write `event`; the handler
// writes `caught_signal`.
std::atomic<int> event{-1};
std::atomic<int> came{0};

extern "C" void tell(int signal) {
  const int before = errno;
  came.store(signal);
  constexpr std::uint64_t one = 1;
  [[maybe_unused]] const auto n = ::write(event.load(), &one, sizeof one);
  errno = before;
}

void set(int signal, void (*handler)(int), int flags) {
  struct sigaction now {};
  if (::sigaction(signal, nullptr, &now) != 0 || now.sa_handler == SIG_IGN) return;
  struct sigaction next {};
  next.sa_handler = handler;
  next.sa_flags = flags;  // no SA_RESTART, so a blocking read is interrupted
  ::sigaction(signal, &next, nullptr);
}

}  // namespace

interruption::interruption() : event_(::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)) {
  came = 0;
  event = event_.get();
  for (const int signal : signals) set(signal, tell, static_cast<int>(SA_RESETHAND));
}

interruption::~interruption() {
  for (const int signal : signals) set(signal, SIG_DFL, 0);
  event = -1;
}

void interruption::pass_on() const {
  const int signal = came.load();
  if (signal == 0) return;
  ::signal(signal, SIG_DFL);
  ::raise(signal);
}

}  // namespace blixard::shell
