// Policies on the command line (INTERNAL): policy.cpp has the grammar, policy_show.cpp the answers.
#pragma once

#include <string>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/base/text/text_table.hpp"
#include "runtime/cli/core/resource.hpp"

namespace blixard::cli {

[[nodiscard]] view policy_answers();
/// The lines of `vm show` about its backups, its snapshots and its times.
void add_policies(const pb::Vm& vm, const node_names& names, text_fields& f);
[[nodiscard]] json policies_json(const pb::Vm& vm);

}  // namespace blixard::cli
