// Label selectors, as rules and services use them to choose VMs (internal to the CLI).
#pragma once

#include <string>
#include <string_view>

#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/format_helpers.hpp"

namespace blixard::cli {

using selector = google::protobuf::RepeatedPtrField<pb::LabelMatch>;

/// Parses the flag's KEY=VALUE values.
[[nodiscard]] build::checked parse_selector(const invocation& i, std::string_view flag,
                                            selector& to);
/// Returns "team=shop tier=web".
[[nodiscard]] std::string selector_text(const selector& labels);
[[nodiscard]] json selector_json(const selector& labels);

}  // namespace blixard::cli
