// The inventory: the nodes and their resource usage at one log index. It is the input to placement
// and to summaries.
//
// The state machine updates it with every entry. `machine::inventory()` returns an immutable copy
// that shares its trees with the machine (cow_tree.hpp), so publishing it costs the same for three
// nodes as for ten thousand. Any thread may read a copy for any length of time.
//
// It has two versions, both log indexes. `version` changes when a placement could have a different
// result (nodes, capacity, allocation, labels, groups, the round-robin position). `summary_version`
// changes when a summary could: in the same cases, and when a VM changes phase.
#pragma once

#include <array>
#include <compare>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <string_view>

#include "messages/ids.hpp"
#include "runtime/state/core/cow_tree.hpp"
#include "runtime/state/core/hash.hpp"

namespace blixard::pb {
class Node;
class Resources;
class Summary;
class VmSpec;
}  // namespace blixard::pb

namespace blixard::state {

inline constexpr std::size_t phase_count = 9;       // number of pb::Phase values
inline constexpr std::size_t node_state_count = 7;  // number of pb::NodeState values

/// The resources that a VM needs or a node provides.
struct resources {
  std::uint64_t vcpus = 0;
  std::uint64_t memory_bytes = 0;
  std::uint64_t disk_bytes = 0;  // in the pool "default"
  /// The disk space in the other pools, by name. A sum has no entries of 0.
  std::map<std::string, std::uint64_t, std::less<>> pools = {};

  /// Returns only disk space. In these functions, an empty name means the pool "default".
  [[nodiscard]] static resources of_disk(const std::string& pool, std::uint64_t bytes);
  [[nodiscard]] std::uint64_t in_pool(std::string_view pool) const noexcept;
  [[nodiscard]] std::uint64_t in_all_pools() const noexcept;
  [[nodiscard]] resources only_disks() const { return {0, 0, disk_bytes, pools}; }
  /// Counts `bytes` of the space in the pool "default" as space in `pool` instead.
  void move_to_pool(const std::string& pool, std::uint64_t bytes);

  resources& operator+=(const resources& o);
  resources& operator-=(const resources& o);
  friend bool operator==(const resources&, const resources&) = default;
};

/// Returns the pool in which `r` has the most disk space. The view points into `r`.
[[nodiscard]] std::string_view main_pool_of(const resources& r) noexcept;

/// Returns the resources that a VM with this spec needs, by the rules of that feature level.
[[nodiscard]] resources needs_of(const pb::VmSpec& spec, std::uint32_t level);

/// Returns true if the node's lease is valid, even if the node accepts no new VMs.
[[nodiscard]] bool is_healthy(const pb::Node& n) noexcept;

[[nodiscard]] resources from_proto(const pb::Resources& r);
void to_proto(const resources& r, pb::Resources& out);

using phase_counts = std::array<std::uint32_t, phase_count>;

/// A node and the resources that its VMs use. Cheap to copy. The fields that differ between
/// versions come first, because they are compared for every item of a leaf.
struct node_usage {
  node_id id;
  std::shared_ptr<const pb::Node> info;  // as registered; its `allocated` is not set
  resources allocated;                   // by all VMs assigned to the node, in any phase
  resources capacity;                    // copied from `info`
  phase_counts vms{};                    // number of assigned VMs in each phase
  hash128 info_hash;                     // hash of `info`, for the digest
};

struct node_order {
  using key_type = node_id;
  static node_id key_of(const node_usage& n) noexcept { return n.id; }
  static std::strong_ordering compare(node_id a, node_id b) noexcept { return a <=> b; }
};

/// How many VMs of one anti-affinity group a node holds.
struct group_usage {
  std::string group;  // "tenant/name": groups are per tenant
  node_id node;
  std::uint32_t vms = 0;
};

struct group_probe {
  std::string_view group;
  node_id node;

  friend std::strong_ordering operator<=>(const group_probe&, const group_probe&) = default;
};

struct group_order {
  struct key_type {
    std::string group;
    node_id node;

    key_type() = default;
    explicit key_type(group_probe p) : group(p.group), node(p.node) {}
  };
  static group_probe key_of(const group_usage& g) noexcept { return {g.group, g.node}; }
  static std::strong_ordering compare(group_probe a, group_probe b) noexcept { return a <=> b; }
  static std::strong_ordering compare(group_probe a, const key_type& b) noexcept {
    return a <=> group_probe{b.group, b.node};
  }
};

/// The state of a node before a change that affects placement. The changes form a linked list.
struct node_change {
  log_index at;               // the inventory version that made the change
  node_usage before;          // `info` is null if the node did not exist
  std::string group;          // anti-affinity group of the VM that was added or removed, if any
  std::uint32_t members = 0;  // VMs of that group on the node before the change
  std::shared_ptr<const node_change> earlier;
};

/// The most recent changes to nodes. A caller that has scored all nodes at an older version uses it
/// to find the nodes that need rescoring. Copies share their common entries.
class recent_changes {
 public:
  static constexpr std::size_t kept = 128;  // the list holds up to twice as many

  /// Starts an empty list. Changes before `version` are unknown.
  explicit recent_changes(log_index version = {}) noexcept : complete_since_(version) {}
  void add(node_change change);
  /// Calls `f(change)` for each change after `version`, newest first. Returns false if `f` returned
  /// false, or if some of these changes have already been dropped.
  template <class F>
  [[nodiscard]] bool for_each_since(log_index version, F&& f) const {
    if (version < complete_since_) return false;
    for (const auto* list : {&newest_, &older_})
      for (const auto* c = list->get(); c != nullptr; c = c->earlier.get()) {
        if (c->at <= version) return true;
        if (!f(*c)) return false;
      }
    return true;
  }

 private:
  std::shared_ptr<const node_change> newest_;  // `count_` changes
  std::shared_ptr<const node_change> older_;   // `kept` changes, or null
  std::size_t count_ = 0;
  log_index complete_since_;
};

/// Sums over the whole cluster, kept incrementally.
struct totals {
  std::uint64_t nodes = 0;          // members: all known nodes that were not removed
  std::uint64_t nodes_healthy = 0;  // members with a valid lease
  std::uint64_t nodes_leaving = 0;  // removed nodes whose lease may still be valid
  resources capacity;               // sum over the healthy nodes
  resources allocated;              // sum over the nodes that are not down and have not left
  std::array<std::uint64_t, phase_count> vms{};
  std::array<std::uint64_t, node_state_count> nodes_by_state{};

  friend bool operator==(const totals&, const totals&) = default;
};

/// The nodes and their resource usage at one log index. The members are public for the state
/// machine and tests.
struct inventory {
  log_index version;
  log_index summary_version;
  node_id round_robin;      // the node that round robin chose last; 0 if none
  std::uint32_t level = 0;  // the cluster's feature level (level.hpp)
  totals sums;
  cow_tree<node_usage, node_order> nodes;
  cow_tree<group_usage, group_order> groups;
  recent_changes recent;

  /// Returns the node, or null. The pointer is valid as long as this inventory is unchanged.
  [[nodiscard]] const node_usage* find(node_id id) const { return nodes.find(id); }
  /// Counts the VMs of that anti-affinity group on the node.
  [[nodiscard]] std::uint32_t group_count(std::string_view group, node_id node) const;
  /// Records the node's current state in `recent`. Must be called before any change that affects
  /// placement. `at` is the new version; `group` is the group of the VM being added or removed.
  void remember(node_id node, log_index at, std::string group = {});
};

/// Returns the key under which a tenant's anti-affinity group is counted.
[[nodiscard]] std::string group_name(std::string_view tenant, std::string_view group);

/// Writes the totals of one node, or of the cluster if `node` is 0, in O(1). Returns false and
/// leaves `out` unchanged if the node is unknown.
[[nodiscard]] bool summarize(const inventory& in, node_id node, pb::Summary& out);

}  // namespace blixard::state
