// The list of problems, for the commands that show it.
#pragma once

#include <memory>
#include <string>

#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/format_helpers.hpp"
#include "runtime/cli/core/procedure.hpp"

namespace blixard::cli {

inline constexpr flag_spec problem_exit_flag{
    .name = "--exit-code",
    .help = "exit with 10 if there is a warning, and with 11 if a problem is critical",
    .offered = offered_in::terminals};

/// Shows at most `most` problems. Returns an empty string if the node did not send the list.
[[nodiscard]] std::string problems_text(const pb::ClusterStatus& status, int most);
/// Returns the members `problems`, `problems_omitted` and `silences`.
[[nodiscard]] json problems_json(const pb::ClusterStatus& status);

/// Reads the status. Without a leader it still fails, but with what the connected node knows.
[[nodiscard]] std::unique_ptr<procedure> make_status(const procedure_plan& plan);
[[nodiscard]] command_spec cluster_report_command();

}  // namespace blixard::cli
