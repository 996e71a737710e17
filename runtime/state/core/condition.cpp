// See condition.hpp.
#include "runtime/state/core/condition.hpp"

#include <algorithm>

#include "messages/schema/cluster.pb.h"

namespace blixard::state {
namespace {

/// Returns true if VMs can be running on a node in this condition.
bool can_run_vms(condition c) noexcept {
  return is_healthy(c) || c == condition::disk_full || c == condition::read_only ||
         c == condition::recovering;
}

node_observation observe(const node_observer& observer, node_id node) {
  return observer ? observer(node) : node_observation{};
}

}  // namespace

std::string_view to_string(condition c) noexcept {
  static constexpr std::array<std::string_view, condition_count> names{
      "joining",   "ready",    "cordoned", "draining",   "left",        "down",   "disk_full",
      "read_only", "stopping", "leaving",  "recovering", "unreachable", "cut_off"};
  return names[static_cast<std::size_t>(c)];
}

bool is_responsive(const pb::Node& node, const node_observation& seen) {
  return seen.answers || (seen.linked && node.disk_full());
}

condition condition_of(const pb::Node& node, const node_observation& seen) {
  const auto state = node.state();
  const bool answers = is_responsive(node, seen);
  if (state == pb::NODE_LEFT) return condition::left;
  if (node.removed()) return condition::leaving;
  const bool is_known = state != pb::NODE_DOWN && state != pb::NODE_JOINING;
  if (!answers && (seen.witness || state == pb::NODE_DOWN)) return condition::down;
  if (!answers) return is_known ? condition::unreachable : condition::joining;
  if (seen.recovering) return condition::recovering;
  if (!is_known && !seen.witness)
    return state == pb::NODE_DOWN ? condition::down : condition::joining;
  if (seen.cut_off) return condition::cut_off;
  if (seen.disk_full || node.disk_full())
    return node.read_only() ? condition::read_only : condition::disk_full;
  if (node.draining()) return condition::draining;
  if (node.cordoned()) return condition::cordoned;
  return state == pb::NODE_CORDONED ? condition::stopping : condition::ready;
}

bool is_healthy(condition c) noexcept {
  return c == condition::ready || c == condition::cordoned || c == condition::draining ||
         c == condition::stopping;
}

node_counts count_nodes(const inventory& in, const node_observer& observer) {
  node_counts out;
  in.nodes.for_each([&](const node_usage& n) {
    const auto c = condition_of(*n.info, observe(observer, n.id));
    ++out.nodes[static_cast<std::size_t>(c)];
    if (!can_run_vms(c)) return;
    if (is_healthy(c)) ++out.healthy;
    auto has = n.capacity;
    if (c == condition::disk_full || c == condition::read_only)
      has.disk_bytes = std::min(has.disk_bytes, n.allocated.disk_bytes);
    out.capacity += has;
    out.allocated += n.allocated;
  });
  return out;
}

void show_conditions(const node_observer& observer, pb::Answer& answer) {
  if (!answer.has_nodes()) return;
  for (auto& node : *answer.mutable_nodes()->mutable_nodes())
    node.set_condition(
        std::string{to_string(condition_of(node, observe(observer, node_id{node.id()})))});
}

}  // namespace blixard::state
