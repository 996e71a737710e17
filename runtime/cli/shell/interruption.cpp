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
std::atomic<int> caught_signal{0};

extern "C" void on_interrupt_signal(int signal) {
  const int before = errno;
  caught_signal.store(signal);
  constexpr std::uint64_t one = 1;
  [[maybe_unused]] const auto n = ::write(event.load(), &one, sizeof one);
  errno = before;
}

void install_handler(int signal, void (*handler)(int), int flags) {
  struct sigaction now {};
  if (::sigaction(signal, nullptr, &now) != 0 || now.sa_handler == SIG_IGN) return;
  struct sigaction next {};
  next.sa_handler = handler;
  next.sa_flags = flags;  // no SA_RESTART, so a blocking read is interrupted
  ::sigaction(signal, &next, nullptr);
}

}  // namespace

interruption::interruption() : event_(::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)) {
  caught_signal = 0;
  event = event_.get();
  for (const int signal : signals)
    install_handler(signal, on_interrupt_signal, static_cast<int>(SA_RESETHAND));
}

interruption::~interruption() {
  for (const int signal : signals) install_handler(signal, SIG_DFL, 0);
  event = -1;
}

void interruption::reraise() const {
  const int signal = caught_signal.load();
  if (signal == 0) return;
  ::signal(signal, SIG_DFL);
  ::raise(signal);
}

}  // namespace blixard::shell
