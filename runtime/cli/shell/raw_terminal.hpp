// Switches a terminal to a mode for console input. The original mode is restored by the destructor,
// or when a signal terminates the process.
#pragma once

#include <termios.h>

namespace blixard::shell {

/// The keys that detach from a console.
inline constexpr char ctrl_bracket = 0x1D;
inline constexpr char ctrl_c = 0x03;

class raw_terminal {
 public:
  enum class mode {
    keys,   // pass each key through, for a guest with its own terminal
    lines,  // edit and echo lines locally; the two keys above also end a line
  };
  /// If `catches_signals` is true, signal handlers restore the terminal before the process dies.
  /// Use that only if the console owns the process, and in only one instance at a time.
  raw_terminal(int fd, mode how, bool catches_signals);
  ~raw_terminal();
  raw_terminal(const raw_terminal&) = delete;
  raw_terminal& operator=(const raw_terminal&) = delete;

 private:
  int fd_;
  termios original_mode_{};
  bool catches_signals_;
};

}  // namespace blixard::shell
