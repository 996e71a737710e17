#include "runtime/cli/shell/raw_terminal.hpp"

#include <unistd.h>

#include <array>
#include <csignal>

namespace blixard::shell {
namespace {

constexpr std::array fatal_signals{SIGHUP,  SIGINT,  SIGQUIT, SIGTERM, SIGPIPE,
                                   SIGABRT, SIGSEGV, SIGBUS,  SIGFPE};

// State for the signal handler, which is installed after these are set and removed before they
// change.
int caught_fd = -1;
termios caught_before{};

void restore_and_reraise(int signal) {
  ::tcsetattr(caught_fd, TCSANOW, &caught_before);
  ::signal(signal, SIG_DFL);
  ::raise(signal);
}

}  // namespace

raw_terminal::raw_terminal(int fd, mode how, bool catches_signals)
    : fd_(fd), catches_signals_(catches_signals) {
  if (::tcgetattr(fd_, &before_) != 0) return;
  if (catches_signals_) {
    caught_fd = fd_;
    caught_before = before_;
    for (const int signal : fatal_signals) ::signal(signal, restore_and_reraise);
  }
  termios now = before_;
  if (how == mode::keys) {
    ::cfmakeraw(&now);
  } else {
    now.c_lflag |= ICANON | ECHO | ECHOE | ECHOK;
    now.c_lflag &= ~static_cast<tcflag_t>(ISIG);
    now.c_iflag |= ICRNL;
    now.c_oflag |= OPOST | ONLCR;
    now.c_cc[VEOL] = ctrl_bracket;
    now.c_cc[VEOL2] = ctrl_c;
  }
  ::tcsetattr(fd_, TCSADRAIN, &now);
}

raw_terminal::~raw_terminal() {
  ::tcsetattr(fd_, TCSADRAIN, &before_);
  if (!catches_signals_) return;
  for (const int signal : fatal_signals) ::signal(signal, SIG_DFL);
}

}  // namespace blixard::shell
