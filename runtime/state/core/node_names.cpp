#include "runtime/state/core/node_names.hpp"

#include "messages/domain/node_name.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/text/node_number.hpp"

namespace blixard::state {

namespace {

/// A removed node keeps its name only until a member has the same name.
bool has_lost_name(const cow_tree<node_usage, node_order>& all, const pb::Node& node) {
  bool is_taken = false;
  if (node.removed())
    all.for_each([&](const node_usage& n) {
      is_taken = is_taken || (!n.info->removed() && n.info->name() == node.name());
    });
  return is_taken;
}

}  // namespace

describe::namer names_of(const inventory& in) {
  return [nodes = in.nodes](std::uint64_t id) {
    const auto* node = nodes.find(node_id{id});
    const bool is_named = node != nullptr && is_custom_node_name(id, node->info->name()) &&
                          !reads_as_node_number(node->info->name()) &&
                          !has_lost_name(nodes, *node->info);
    return is_named ? node->info->name() : std::to_string(id);
  };
}

}  // namespace blixard::state
