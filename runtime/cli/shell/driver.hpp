// Runs one task to completion on a port. For plain threads that may block (ctl and the shell).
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

/// Reads this machine's clocks.
[[nodiscard]] cli::task_clock system_clock();

/// Callbacks for output, confirmation and interruption. All are called on the driver's thread.
struct driver_hooks {
  /// Shows a partial result (follow, watch).
  std::function<void(const cli::command_result&)> partial;
  /// Shows a note to the user. Optional.
  std::function<void(const std::string&)> note;
  /// Shows a progress line on a terminal. An empty text clears it before other output. Optional.
  std::function<void(const std::string&)> progress;
  /// Asks the user to confirm. If this is not set, the answer is always yes.
  std::function<bool(const std::string& question)> confirm;
  /// A descriptor to poll in addition to the port's; -1 for none.
  int interrupt_fd = -1;
  /// Called when `interrupt_fd` is readable. Returning true cancels the command.
  std::function<bool()> interrupted;
  /// The command is cancelled when this becomes readable; -1 for none. The driver never reads from
  /// it.
  int stop_fd = -1;
};

/// An implementation of driver_hooks::progress for when standard error is a terminal.
void show_progress(const std::string& text);

/// Sets driver_hooks::confirm if standard input is a terminal, wherever the output goes. The
/// default answer is no. Call it after setting `stop_fd`.
void confirm_on_terminal(driver_hooks& hooks);

/// Returns true if the user typed y or yes.
[[nodiscard]] bool is_yes(std::string_view answer);

/// Blocks until the task finishes or is interrupted. An interrupted task returns errc::cancelled,
/// with a hint if requests that were already sent may still take effect.
[[nodiscard]] cli::command_result run_task(client::port& p, cli::task t, const driver_hooks& hooks);

/// Sends one request and blocks until the reply arrives or the request times out. Used for
/// completion and the prompt. Errors: those of client::reply.
[[nodiscard]] cli::command_result ask_once(client::port& p, const client::request& r);

/// Adds --tenant for a user who has roles in only one tenant. If the node cannot tell, the command
/// stays as it is.
[[nodiscard]] tl::expected<void, error> resolve_tenant(client::port& p, cli::invocation& inv);
/// Replaces the node names in a command with IDs. Errors: those of cli::node_names::id_of, or the
/// failure to fetch the names.
[[nodiscard]] tl::expected<void, error> resolve_nodes(client::port& p, cli::invocation& inv);
/// Fetches what only the text output of a result needs: the names of the nodes, and the lookups of
/// cli::related_lookups().
void complete_for_people(client::port& p, cli::command_result& r, cli::invocation& inv);

/// Fetches completion candidates from a node: names of VMs, nodes, keys or other listed items.
[[nodiscard]] std::vector<std::string> fetch_completions(client::port& p,
                                                         const cli::completion& wanted,
                                                         std::uint32_t timeout_ms);

}  // namespace blixard::shell
