// The commands that show resource usage: `vm top`, `vm stats` and `node top`.
#pragma once

#include <memory>

#include "runtime/cli/core/commands.hpp"

namespace blixard::cli {

[[nodiscard]] command_spec vm_top_command();
[[nodiscard]] command_spec vm_stats_command();
[[nodiscard]] command_spec node_top_command();

/// `vm show` with text output: fetches the VM, then its statistics for the last day from its node.
[[nodiscard]] std::unique_ptr<procedure> make_vm_show_with_stats(const procedure_plan& plan);

struct output {
  bool json = false;  // the default for commands without -o
  bool terminal = false;
};
/// Adapts a command to its output. On a terminal, `vm top` becomes `watch vm top`, and `vm migrate`
/// gets --until-done.
[[nodiscard]] invocation adapt_to_output(output to, invocation inv);

}  // namespace blixard::cli
