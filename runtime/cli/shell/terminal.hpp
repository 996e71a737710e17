// The shell's terminal: line editing with history and completion (libedit), and keyboard input
// while a command runs.
//
// ISIG stays off for the object's lifetime, so Ctrl-C arrives as a byte instead of a signal. It
// discards the line being edited, or cancels the running command. Anything else typed while a
// command runs is kept for the next line.
#pragma once

#include <cstdio>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

namespace blixard::shell {

struct terminal_options {
  std::FILE* in = nullptr;
  std::FILE* out = nullptr;
  std::FILE* err = nullptr;
  std::string history_file;  // empty means that the history is not saved
  int stop_fd = -1;          // read_line() returns when it becomes readable
};

class terminal {
 public:
  /// The response to Tab: text to insert at the cursor, and candidates to list.
  struct suggestion {
    std::string insert;
    std::vector<std::string> list;
  };
  using complete_fn = std::function<suggestion(const std::string& before_cursor)>;

  terminal(terminal_options options, complete_fn complete);
  ~terminal();
  terminal(const terminal&) = delete;
  terminal& operator=(const terminal&) = delete;

  /// Returns the next line without its newline, or an empty line after Ctrl-C. Returns nullopt at
  /// the end of input (Ctrl-D on an empty line, a closed terminal, or stop_fd).
  [[nodiscard]] std::optional<std::string> read_line(const std::string& prompt);
  /// Adds a line to the history, unless it starts with a space.
  void remember(const std::string& line);

  /// To watch the keyboard while a command runs, poll input_fd() for reading and then call
  /// interrupted().
  [[nodiscard]] int input_fd() const;
  /// Returns true if the user pressed Ctrl-C or the terminal was closed.
  [[nodiscard]] bool interrupted();

 private:
  class impl;
  std::unique_ptr<impl> impl_;
};

}  // namespace blixard::shell
