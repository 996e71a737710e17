// What VMs and hosts use: the commands, for the nouns `vm` and `node`, and how they are run.
#pragma once

#include <memory>

#include "runtime/cli/core/commands.hpp"

namespace blixard::cli {

[[nodiscard]] command_spec vm_top_command();
[[nodiscard]] command_spec vm_stats_command();
[[nodiscard]] command_spec node_top_command();

/// `vm show` for a person: the VM, then what its node has measured of the last day.
[[nodiscard]] std::unique_ptr<procedure> make_vm_showing(const procedure_plan& plan);

struct output {
  bool json = false;  // where the command does not say
  bool terminal = false;
};
/// What is run where the answer goes there: on a terminal `vm top` is `watch vm top`, and `vm
/// migrate` has --until-done.
[[nodiscard]] invocation as_run_for(output to, invocation inv);

}  // namespace blixard::cli
