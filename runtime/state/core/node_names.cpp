#include "runtime/state/core/node_names.hpp"

#include <algorithm>
#include <cstdint>

#include "messages/domain/node_name.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/text/derived_name.hpp"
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

describe::namer names_of(const inventory& in) { return names_at(in, log_index{UINT64_MAX}); }

describe::namer names_at(const inventory& in, log_index index) {
  return [nodes = in.nodes, index](std::uint64_t id) {
    const auto* node = nodes.find(node_id{id});
    if (node == nullptr) return std::to_string(id);
    const auto& all = node->info->former_names();
    const auto former = std::ranges::find_if(
        all, [&](const auto& one) { return index.value() < one.until_index(); });
    const auto& name = former != all.end() ? former->name() : node->info->name();
    const bool is_named = is_custom_node_name(id, name) && !reads_as_node_number(name) &&
                          (former != all.end() || !has_lost_name(nodes, *node->info));
    return is_named ? name : std::to_string(id);
  };
}

std::string free_node_name(const inventory& in, node_id id, const std::string& wanted,
                           bool is_running) {
  const auto* own = in.find(id);
  const auto has = [&](const std::string& name) {
    return own != nullptr && !own->info->removed() && own->info->name() == name;
  };
  if (!is_custom_node_name(id.value(), wanted) || has(wanted)) return wanted;
  const auto is_taken = [&](const std::string& name) {
    bool out = false;
    in.nodes.for_each([&](const node_usage& n) {
      out = out || (n.id != id && !n.info->removed() && n.info->name() == name);
    });
    return out;
  };
  auto numbered = derived_name(wanted, to_string(id));
  if (!(is_running && has(numbered)) && !is_taken(wanted)) return wanted;
  return is_taken(numbered) ? default_node_name(id.value()) : numbered;
}

void record_former_name(const pb::Node* old, log_index index, pb::Node& now) {
  constexpr int former_names_max = 8;
  auto& all = *now.mutable_former_names();
  all.Clear();
  if (old == nullptr) return;
  all = old->former_names();
  if (old->name().empty() || old->name() == now.name()) return;
  if (all.size() >= former_names_max) all.erase(all.begin());
  auto& last = *all.Add();
  last.set_name(old->name());
  last.set_until_index(index.value());
}

}  // namespace blixard::state
