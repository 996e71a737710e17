// A terminal that hands on what is typed as it is typed, until it is put back as it was: at the end
// of the object, or by a signal that ends the process.
#pragma once

#include <termios.h>

namespace blixard::shell {

/// Keys that leave a console.
inline constexpr char ctrl_bracket = 0x1D;
inline constexpr char ctrl_c = 0x03;

class raw_terminal {
 public:
  enum class mode {
    keys,   // each key as it is, for a guest that has a terminal of its own
    lines,  // edited and shown here, for a program that reads lines; both keys above end one, too
  };
  /// `catches_signals`: the process is this terminal's alone, and a signal that would end it first
  /// has the terminal put back. One at a time does that.
  raw_terminal(int fd, mode how, bool catches_signals);
  ~raw_terminal();
  raw_terminal(const raw_terminal&) = delete;
  raw_terminal& operator=(const raw_terminal&) = delete;

 private:
  int fd_;
  termios before_{};
  bool catches_signals_;
};

}  // namespace blixard::shell
