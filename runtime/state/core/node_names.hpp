// The names by which messages refer to nodes.
#pragma once

#include <string>

#include "messages/ids.hpp"
#include "runtime/describe/reasons.hpp"
#include "runtime/state/core/inventory.hpp"

namespace blixard::state {

/// Returns a function that maps a node id to the node's name, or to its number if it has no usable
/// name. The function keeps the names as they are at this call.
[[nodiscard]] describe::namer names_of(const inventory& in);
/// Like names_of(), but with the names that the nodes had when that entry was applied.
[[nodiscard]] describe::namer names_at(const inventory& in, log_index index);

/// Returns `wanted`, or if another member has that name, one with the node's id appended. A node
/// that `is_running` keeps the latter even if the former has become free.
[[nodiscard]] std::string free_node_name(const inventory& in, node_id id, const std::string& wanted,
                                         bool is_running);
/// Gives `now` the former names of the record `old`, which may be null, and its name if that ends.
void record_former_name(const pb::Node* old, log_index index, pb::Node& now);

}  // namespace blixard::state
