// See inventory.hpp.
#include "runtime/state/core/inventory.hpp"

#include <algorithm>
#include <utility>

#include "messages/domain/levels.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/core/level.hpp"

namespace blixard::state {

resources resources::of_disk(const std::string& pool, std::uint64_t bytes) {
  resources out{0, 0, bytes};
  out.move_to_pool(pool, bytes);
  return out;
}

std::uint64_t resources::in_pool(std::string_view pool) const noexcept {
  if (pool.empty()) return disk_bytes;
  const auto found = pools.find(pool);
  return found == pools.end() ? 0 : found->second;
}

std::uint64_t resources::in_all_pools() const noexcept {
  auto out = disk_bytes;
  for (const auto& [name, bytes] : pools) out += bytes;
  return out;
}

void resources::move_to_pool(const std::string& pool, std::uint64_t bytes) {
  if (pool.empty()) return;
  bytes = std::min(bytes, disk_bytes);
  disk_bytes -= bytes;
  pools[pool] += bytes;
}

resources& resources::operator+=(const resources& o) {
  vcpus += o.vcpus;
  memory_bytes += o.memory_bytes;
  disk_bytes += o.disk_bytes;
  for (const auto& [name, bytes] : o.pools)
    if (bytes != 0) pools[name] += bytes;
  return *this;
}

resources& resources::operator-=(const resources& o) {
  vcpus -= o.vcpus;
  memory_bytes -= o.memory_bytes;
  disk_bytes -= o.disk_bytes;
  for (const auto& [name, bytes] : o.pools)
    if (const auto own = pools.find(name); own != pools.end()) {
      own->second -= std::min(own->second, bytes);
      if (own->second == 0) pools.erase(own);
    }
  return *this;
}

std::string_view main_pool_of(const resources& r) noexcept {
  std::string_view out;
  for (const auto& [name, bytes] : r.pools)
    if (bytes > r.in_pool(out)) out = name;
  return out;
}

/// Until a VM has been created, its spec has only `pool`, which applies to all of its disks.
resources needs_of(const pb::VmSpec& spec, std::uint32_t level) {
  resources out{spec.vcpus(), spec.memory_bytes(), disk_bytes_of(spec)};
  if (level < pools_level) return out;
  if (spec.pool_bytes().empty()) out.move_to_pool(spec.pool(), out.disk_bytes);
  for (const auto& part : spec.pool_bytes()) out.move_to_pool(part.name(), part.bytes());
  return out;
}

bool is_healthy(const pb::Node& n) noexcept {
  const auto s = n.state();
  return s == pb::NODE_READY || s == pb::NODE_CORDONED || s == pb::NODE_DRAINING ||
         s == pb::NODE_DISK_FULL;
}

resources from_proto(const pb::Resources& r) {
  return {r.vcpus(), r.memory_bytes(), r.disk_bytes()};
}

void to_proto(const resources& r, pb::Resources& out) {
  out.set_vcpus(r.vcpus);
  out.set_memory_bytes(r.memory_bytes);
  out.set_disk_bytes(r.disk_bytes);
  out.clear_pools();
  for (const auto& [name, bytes] : r.pools) {
    auto& pool = *out.add_pools();
    pool.set_name(name);
    pool.set_bytes(bytes);
  }
}

std::uint32_t inventory::group_count(std::string_view group, node_id node) const {
  const auto* g = groups.find(group_probe{group, node});
  return g == nullptr ? 0 : g->vms;
}

void recent_changes::add(node_change change) {
  if (count_ == kept) {
    if (older_) complete_since_ = older_->at;
    older_ = std::exchange(newest_, nullptr);
    count_ = 0;
  }
  change.earlier = std::move(newest_);
  newest_ = std::make_shared<const node_change>(std::move(change));
  ++count_;
}

void inventory::remember(node_id node, log_index at, std::string group) {
  node_change change;
  change.at = at;
  if (const auto* known = find(node))
    change.before = *known;
  else
    change.before.id = node;
  if (!group.empty()) change.members = group_count(group, node);
  change.group = std::move(group);
  recent.add(std::move(change));
}

std::string group_name(std::string_view tenant, std::string_view group) {
  std::string out{tenant};
  out += '/';
  out += group;
  return out;
}

bool summarize(const inventory& in, node_id node, pb::Summary& out) {
  const node_usage* one = nullptr;
  if (node) {
    one = in.find(node);
    if (one == nullptr) return false;
  }
  out.Clear();
  out.set_at_index(in.summary_version.value());
  if (one == nullptr) {
    out.set_nodes_total(in.sums.nodes);
    out.set_nodes_healthy(in.sums.nodes_healthy);
    out.set_nodes_leaving(in.sums.nodes_leaving);
    to_proto(in.sums.capacity, *out.mutable_total());
    to_proto(in.sums.allocated, *out.mutable_used());
    for (const auto n : in.sums.vms) out.add_vms_by_phase(n);
    return true;
  }
  out.set_nodes_total(1);
  out.set_nodes_healthy(is_healthy(*one->info) ? 1 : 0);
  to_proto(one->capacity, *out.mutable_total());
  to_proto(one->allocated, *out.mutable_used());
  for (const auto n : one->vms) out.add_vms_by_phase(n);
  return true;
}

}  // namespace blixard::state
