// The `policy` commands (internal to the CLI). policy.cpp defines the commands and builds their
// requests, and policy_show.cpp formats their output.
#pragma once

#include <string>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/base/text/text_table.hpp"
#include "runtime/cli/core/resource.hpp"

namespace blixard::cli {

[[nodiscard]] view policies_view();
/// Adds the lines of `vm show` about the VM's scheduled backups, snapshots, starts and stops.
void add_policies(const pb::Vm& vm, const node_names& names, text_fields& f);
[[nodiscard]] json policies_json(const pb::Vm& vm);

}  // namespace blixard::cli
