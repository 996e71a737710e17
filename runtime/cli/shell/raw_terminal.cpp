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
int saved_fd = -1;
termios saved_mode{};

void restore_and_reraise(int signal) {
  ::tcsetattr(saved_fd, TCSANOW, &saved_mode);
  ::signal(signal, SIG_DFL);
  ::raise(signal);
}

}  // namespace

raw_terminal::raw_terminal(int fd, mode how, bool catches_signals)
    : fd_(fd), catches_signals_(catches_signals) {
  if (::tcgetattr(fd_, &original_mode_) != 0) return;
  if (catches_signals_) {
    saved_fd = fd_;
    saved_mode = original_mode_;
    for (const int signal : fatal_signals) ::signal(signal, restore_and_reraise);
  }
  termios now = original_mode_;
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
  ::tcsetattr(fd_, TCSADRAIN, &original_mode_);
  if (!catches_signals_) return;
  for (const int signal : fatal_signals) ::signal(signal, SIG_DFL);
}

}  // namespace blixard::shell
