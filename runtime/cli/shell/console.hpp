// `vm console`: connects a VM's console (console_link.hpp) to a terminal, or to standard input and
// output.
#pragma once

#include <cstdio>
#include <string>

#include "runtime/cli/core/commands.hpp"
#include "runtime/cli/core/format.hpp"
#include "runtime/client/port.hpp"

namespace blixard::shell {

struct console_io {
  int in = 0;
  int out = 1;
  std::FILE* err = stderr;     // for notes
  int stop_fd = -1;            // detach when it becomes readable; -1 for none
  bool in_own_process = true;  // allows catching signals to restore the terminal
};

/// Blocks until the user detaches (Ctrl-]) or the VM is deleted. Without a terminal, it also
/// returns once the input has ended and the VM has printed nothing for a second. The result is
/// empty unless there was an error.
[[nodiscard]] cli::command_result run_console(client::port& p, const cli::invocation& inv,
                                              const console_io& io);

/// Removes terminal queries from replayed output. The terminal would answer them now, and the
/// answers would be typed into a guest that is no longer waiting for them. Pure.
[[nodiscard]] std::string strip_terminal_queries(std::string_view printed);

}  // namespace blixard::shell
