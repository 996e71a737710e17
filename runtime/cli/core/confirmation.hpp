// The consequences of a command, as every interface shows them, and the question that a person is
// asked about them.
//
//   the declared sentence (commands.hpp) + what the cluster's dry run has found ─► sentences
//
// A leader of release 0.10 finds nothing, and a command that is not a log entry has no dry run.
// Only the declared sentence is shown then.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "runtime/cli/core/procedure.hpp"

namespace blixard::cli {

/// Returns what the command declares for the given flags.
[[nodiscard]] harm declared_harm(const invocation& inv);

struct consequences {
  harm kind = harm::none;  // the worst of what is declared and what was found
  std::vector<std::string> sentences = {};
};
/// `tried` is the result of a dry run, for one VM or for several.
[[nodiscard]] consequences consequences_of(const invocation& inv, const command_result& tried);
/// Returns one line for each sentence.
[[nodiscard]] std::string consequences_text(const invocation& inv, const command_result& tried);

/// Returns true if the command asks a person first: it has the flag --yes.
[[nodiscard]] bool takes_yes(const command_spec& command);
/// Returns true if a person is there, and has not answered in advance.
[[nodiscard]] bool may_ask(const invocation& inv);
/// Returns true if this run of the command has consequences that nobody has confirmed yet.
[[nodiscard]] bool needs_confirmation(const invocation& inv);

/// Asks for a procedure that has read what the command would do. `findings` are lines about that.
[[nodiscard]] task::step ask_about(const invocation& inv, const std::vector<std::string>& findings);

/// Tries the command, and asks. It changes nothing, and succeeds if the command is to run. For
/// several VMs, `names` has them all and `each` the commands for the first few.
[[nodiscard]] std::unique_ptr<procedure> make_confirmation(const procedure_plan& plan,
                                                           std::vector<invocation> each = {},
                                                           std::string names = {});

}  // namespace blixard::cli
