// The REPL: reads lines, runs the commands through a port, and prints the results.
//
// On a terminal, the shell offers line editing (libedit), a history file (mode 0600), and
// completion of commands, flags and names. The prompt shows the node, its role and the term. Ctrl-C
// cancels the running command and Ctrl-D exits. Without a terminal, the input is a script, which
// stops at the first error with that error's exit code. The shell runs on its own thread, never on
// an actor scheduler's.
//
// The terminal generates no signals (ISIG is off). Ctrl-C arrives as a byte, so it never stops a
// node that hosts the shell.
#pragma once

#include <cstdio>
#include <string>

#include "runtime/client/port.hpp"

namespace blixard::shell {

struct shell_options {
  std::FILE* in = stdin;
  std::FILE* out = stdout;
  std::FILE* err = stderr;
  std::string history_file;          // used on a terminal; empty means default_history_file()
  std::uint32_t timeout_ms = 10000;  // per command
  bool script_answers_json = false;  // a script prints only JSON lines on `out`
  int stop_fd = -1;  // exit when it becomes readable (the node is stopping); -1 for none
};

/// Returns $BLIXARD_HISTORY, else $XDG_STATE_HOME/blixard/history, else ~/.blixard_history. Returns
/// an empty string if none is available.
[[nodiscard]] std::string default_history_file();

/// Runs until the end of input, `quit`, or a script's first error. Blocks the calling thread.
/// @returns the exit code (apps/manual/reference/cli.md, "Exit codes"), which is always 0 on a
/// terminal.
[[nodiscard]] int run_shell(client::port& p, const shell_options& options);

}  // namespace blixard::shell
