// Runs one task to its end on a port, from a plain thread that may block (ctl and the shell).
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <string_view>

#include "runtime/cli/core/complete.hpp"
#include "runtime/cli/core/node_names.hpp"
#include "runtime/cli/core/task.hpp"
#include "runtime/client/port.hpp"

namespace blixard::shell {

/// The clocks of this machine.
[[nodiscard]] cli::task_clock system_clock();

/// What may end a command early, besides its own end. All are called on the driver's thread.
struct driver_hooks {
  /// Shows a partial result (follow, watch).
  std::function<void(const cli::command_result&)> partial;
  /// Tells a person something besides the result; may be empty.
  std::function<void(const std::string&)> note;
  /// Shows how far it is, on a terminal; an empty text when something else comes. May be empty.
  std::function<void(const std::string&)> progress;
  /// Asks a person; empty: there is none, and what was asked for is done.
  std::function<bool(const std::string& question)> confirm;
  /// A descriptor to watch besides the port's, -1 for none...
  int interrupt_fd = -1;
  /// ...and what to do when it is readable: true cancels the command.
  std::function<bool()> interrupted;
  /// Readable: the command is cancelled; -1 for none. It is not read.
  int stop_fd = -1;
};

/// For driver_hooks::progress where standard error is a terminal.
void show_progress(const std::string& text);

/// What a person types who agrees: y or yes.
[[nodiscard]] bool is_yes(std::string_view answer);

/// Blocks until the task is finished or interrupted; then the result is errc::cancelled (and the
/// outcome of a request that was sent is unknown: the message says so).
[[nodiscard]] cli::command_result run_task(client::port& p, cli::task t, const driver_hooks& hooks);

/// Asks once and waits, for completion and the prompt; errors as in `reply`.
[[nodiscard]] cli::command_result ask_once(client::port& p, const client::request& r);

/// Lets a command speak of nodes as people do. Numbers take the place of names that stand in it:
/// errors as cli::node_names::id_of, or that nobody could be asked.
[[nodiscard]] tl::expected<void, error> number_nodes(client::port& p, cli::invocation& inv);
/// What is told of nodes is told by their names, where `p` knows them.
void name_nodes(client::port& p, const cli::command_result& r, cli::invocation& inv);

/// The names on a node that may stand where the word is: of VMs, nodes, keys, or what a noun lists.
[[nodiscard]] std::vector<std::string> ask_names(client::port& p, const cli::completion& wanted,
                                                 std::uint32_t timeout_ms);

}  // namespace blixard::shell
