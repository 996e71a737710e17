// The `policy` commands (internal to the CLI). policy.cpp defines the commands and builds their
// requests, policy_flags.cpp parses their flags, and policy_show.cpp formats their output.
#pragma once

#include <string>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/base/text/text_table.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/procedure.hpp"
#include "runtime/cli/core/resource.hpp"

namespace blixard::cli {

/// Parses the flags of `policy create` or `policy set`. Given values replace those in `to`.
[[nodiscard]] build::checked read_policy_flags(const invocation& i, pb::PolicySet& to);

[[nodiscard]] view policies_view();
/// Adds the lines of `vm show` about the VM's scheduled backups, snapshots, starts and stops.
void add_policies(const pb::Vm& vm, const node_names& names, text_fields& f);
[[nodiscard]] json policies_json(const pb::Vm& vm);

/// Returns the values of the policy's --label flags.
[[nodiscard]] std::vector<std::string> selector_texts(const pb::Policy& p);

inline constexpr flag_spec full_flag{
    .name = "--full", .help = "read the whole disks, instead of building on the previous backup"};
inline constexpr flag_spec full_check_flag{
    .name = "--full-check", .help = "afterwards, read and check all data in the repository"};
/// Returns a request that has only the options of these two flags.
[[nodiscard]] pb::PolicyRun run_with_options(const invocation& i);

}  // namespace blixard::cli
