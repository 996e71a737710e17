// `vm console`: a VM's console (console_link.hpp) on a terminal, or between standard input and
// output.
#pragma once

#include <cstdio>
#include <string>

#include "runtime/cli/core/commands.hpp"
#include "runtime/cli/core/format.hpp"
#include "runtime/client/port.hpp"

namespace blixard::shell {

struct console_ends {
  int in = 0;
  int out = 1;
  std::FILE* err = stderr;     // for notes
  int stop_fd = -1;            // readable: leave; -1: none
  bool in_own_process = true;  // signals may be caught, to put the terminal back
};

/// Blocks until somebody leaves (Ctrl-]), the VM is gone, or, without a terminal, until the input
/// has ended and the VM has been silent for a second. The result has nothing to be shown but why it
/// failed.
[[nodiscard]] cli::command_result run_console(client::port& p, const cli::invocation& inv,
                                              const console_ends& ends);

/// Without what asks a terminal a question: it would answer now, and type that into a guest that
/// has long gone on. Pure.
[[nodiscard]] std::string without_questions(std::string_view printed);

}  // namespace blixard::shell
