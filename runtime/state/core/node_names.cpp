#include "runtime/state/core/node_names.hpp"

#include "messages/domain/node_name.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/text/node_number.hpp"

namespace blixard::state {

describe::namer names_of(const inventory& in) {
  return [nodes = in.nodes](std::uint64_t id) {
    const auto* node = nodes.find(node_id{id});
    const bool is_named = node != nullptr && is_custom_node_name(id, node->info->name()) &&
                          !reads_as_node_number(node->info->name());
    return is_named ? node->info->name() : std::to_string(id);
  };
}

}  // namespace blixard::state
