// Compares an existing VM with a requested one, for `vm create --if-missing` (internal to the CLI).
#pragma once

#include <string_view>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/commands.hpp"

namespace blixard::cli {

/// Returns the `vm create` flags whose requested values differ from the existing VM. Settings that
/// were not requested are ignored, because the cluster may have chosen them or the user may have
/// changed them since. Does no I/O.
[[nodiscard]] std::vector<std::string_view> flags_that_differ(const invocation& i,
                                                              const pb::VmSpec& requested,
                                                              pb::Vm existing);

}  // namespace blixard::cli
