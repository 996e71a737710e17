// The table of VMs, nodes and detached disks, with all data that is derived from them.
//
// A command changes a copy of a VM and stores it with `put_vm`. That function compares the old and
// new VM, and updates allocations, group counts, totals, the pending list, the name index, the
// digest and both inventory versions. No command can therefore forget one of them. A copy of the
// table costs nothing per VM.
#pragma once

#include <compare>
#include <cstdint>
#include <functional>
#include <memory>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "messages/ids.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/core/cow_tree.hpp"
#include "runtime/state/core/hash.hpp"
#include "runtime/state/core/inventory.hpp"
#include "runtime/state/tables/machine.hpp"
#include "runtime/state/tables/named_table.hpp"
#include "runtime/state/tables/table.hpp"
#include "runtime/state/tables/vm_indexes.hpp"

namespace blixard::state {

using vm_ptr = std::shared_ptr<const pb::Vm>;
using node_ptr = std::shared_ptr<const pb::Node>;

/// A query looks up this many VMs in an index at once. For more, it visits all VMs, in steps.
inline constexpr std::size_t looked_up_vms_max = 1'000;

/// Returns true if the VM is on the node, has files there, or was drained from it.
[[nodiscard]] bool concerns_node(const pb::Vm& vm, const pb::Node& node);

struct vm_item {
  vm_id id;
  vm_ptr vm;
  hash128 hash;
  std::uint64_t bytes = 0;  // encoded size
};

struct vm_order {
  using key_type = vm_id;
  static vm_id key_of(const vm_item& i) noexcept { return i.id; }
  static std::strong_ordering compare(vm_id a, vm_id b) noexcept { return a <=> b; }
};

using vm_tree = cow_tree<vm_item, vm_order>;

/// A VM's unique name. Lists are sorted by it.
struct vm_name {
  std::string_view tenant;
  std::string_view name;
  friend std::strong_ordering operator<=>(const vm_name&, const vm_name&) = default;
};

struct vm_name_order {
  struct key_type {
    std::string tenant;
    std::string name;

    key_type() = default;
    explicit key_type(vm_name n) : tenant(n.tenant), name(n.name) {}
  };
  static vm_name key_of(const vm_ptr& vm) noexcept {
    return {vm->spec().tenant(), vm->spec().name()};
  }
  static std::strong_ordering compare(vm_name a, vm_name b) noexcept { return a <=> b; }
  static std::strong_ordering compare(vm_name a, const key_type& b) noexcept {
    return a <=> vm_name{b.tenant, b.name};
  }
  static std::uint8_t tag_of(vm_name n) noexcept { return state::tag_of(n.name); }
};

[[nodiscard]] const rule_set& disk_rules();
using disk_table = named_table<pb::NamedDisk, &pb::NamedDisk::key, disk_rules>;
/// Returns the pb::NamedDisk.key of a disk.
[[nodiscard]] std::string disk_key(std::string_view tenant, std::string_view name);

/// The resources that a tenant uses: all its VMs, in any phase, and its detached disks.
struct tenant_usage {
  std::string tenant;
  std::uint64_t vms = 0;
  resources takes;
};

struct tenant_order {
  using key_type = std::string;
  static std::string_view key_of(const tenant_usage& u) noexcept { return u.tenant; }
  static std::strong_ordering compare(std::string_view a, std::string_view b) noexcept {
    return a.compare(b) <=> 0;
  }
};

using tenant_tree = cow_tree<tenant_usage, tenant_order>;
using vm_name_tree = cow_tree<vm_ptr, vm_name_order>;
using node_tree = cow_tree<node_usage, node_order>;

/// Returns true if the VM is waiting for a node, and for nothing else.
[[nodiscard]] bool is_pending(const pb::Vm& vm) noexcept;

/// An immutable copy of the table.
struct fleet_copy {
  vm_tree vms;
  state::inventory inventory;
  disk_table::copy disks;

  void write(record_writer& out) const;
  void dispose(const std::function<void()>& between);
};

/// One change to a VM or a node. `before` is null if it was created; `after` is null if it was
/// deleted.
template <class Pointer>
struct replacement {
  Pointer before;
  Pointer after;
};
/// Changes in the order in which they were made.
struct replacements {
  std::vector<replacement<vm_ptr>> vms;
  std::vector<replacement<node_ptr>> nodes;
};

class fleet {
 public:
  fleet() = default;
  /// Creates a fleet with these nodes and their allocations, but no VMs. Simulations change it with
  /// put_node() and count_as() (simulated_nodes.hpp).
  explicit fleet(state::inventory nodes) : inventory_(std::move(nodes)) {}
  /// Replaces the allocations of `old` on the nodes by those of `now`.
  void count_as(const pb::Vm& old, const pb::Vm& now);

  /// Returns the changes since the event recorder last cleared them (event_record.hpp).
  [[nodiscard]] replacements& replaced() noexcept { return replaced_; }
  /// Attributes the following changes to the entry `index` and records them in `out`. Ids may
  /// repeat.
  void begin(log_index index, changes* out) noexcept {
    index_ = index;
    changes_ = out;
  }

  [[nodiscard]] vm_ptr vm(vm_id id) const;
  [[nodiscard]] vm_ptr vm(std::string_view tenant, std::string_view name) const;
  /// Returns the VM that has a disk and files with that id (pb::Vm.uuid, pb::Disk.id), or null.
  [[nodiscard]] vm_ptr owner_of(std::string_view file_id) const;
  /// Returns the VM that has the disk of that name, either attached or as its own disk, or null.
  [[nodiscard]] vm_ptr vm_with_disk(std::string_view tenant, std::string_view name) const;
  [[nodiscard]] node_ptr node(node_id id) const;
  /// Returns one of the reverse indexes (vm_indexes.hpp).
  template <class Index>
  [[nodiscard]] const Index& by() const noexcept {
    return std::get<Index>(indexes_);
  }

  /// Creates or replaces the VM with that id. Preconditions: its node, if any, is known, and no
  /// other VM has its name.
  void put_vm(pb::Vm vm);
  void remove_vm(vm_id id);
  /// Creates or replaces a detached disk. Precondition: the nodes of its replicas are known.
  void put_disk(pb::NamedDisk disk);
  void remove_disk(const std::string& key);
  /// Creates or replaces the node with that id; `allocated` is ignored.
  void put_node(pb::Node node);
  /// Records the node that round robin has chosen.
  void record_round_robin(node_id chosen);
  /// Changes the feature level, which invalidates all cached placements.
  void set_level(std::uint32_t level);

  [[nodiscard]] const vm_tree& vms() const noexcept { return vms_; }
  [[nodiscard]] const disk_table& detached_disks() const noexcept { return disks_; }
  /// Returns the detached disk whose files have that id, or null.
  [[nodiscard]] const pb::NamedDisk* detached_disk_of(std::string_view file_id) const;
  [[nodiscard]] const state::inventory& inventory() const noexcept { return inventory_; }
  [[nodiscard]] std::shared_ptr<const state::inventory> publish() const;
  /// Ids of the VMs assigned to the node, ascending.
  [[nodiscard]] vm_ids vms_on(node_id node) const { return by<node_index>().on(node); }
  /// Adds at least the VMs that pass concerns_node(), some of them twice. Returns false instead if
  /// `out` could exceed looked_up_vms_max.
  [[nodiscard]] bool add_vms_concerning(const pb::Node& node, std::vector<vm_id>& out) const;
  /// Returns the usage of each tenant that has VMs or disks.
  [[nodiscard]] const tenant_tree& tenants() const noexcept { return tenants_; }
  /// Returns the VMs ordered by tenant and name.
  [[nodiscard]] const vm_name_tree& names() const noexcept { return names_; }

  /// Returns the nodes with a drain in progress (pb::Node.drain).
  [[nodiscard]] const std::set<node_id>& drains() const noexcept { return drains_; }

  /// Returns true if the node is known and its lease is valid.
  [[nodiscard]] bool is_present(node_id node) const;

  // The table interface (table.hpp). Nodes must be restored before VMs.
  using copy = fleet_copy;
  [[nodiscard]] copy frozen() const { return {vms_, inventory_, disks_.frozen()}; }
  [[nodiscard]] restored restore(const pb::SnapshotRecord& record);
  [[nodiscard]] hash128 sum() const noexcept;
  [[nodiscard]] hash128 sum_from_scratch() const;
  [[nodiscard]] std::uint64_t stored_bytes() const noexcept {
    return vm_bytes_ + disks_.stored_bytes();
  }
  [[nodiscard]] static std::vector<const rule_set*> rule_sets();

  void restore_versions(log_index version, log_index summary_version, node_id round_robin);
  void restore_level(std::uint32_t level) noexcept { inventory_.level = level; }

 private:
  [[nodiscard]] static hash128 hash(const pb::Vm& vm);
  [[nodiscard]] static hash128 hash(const pb::Node& info);
  [[nodiscard]] static hash128 hash(const node_usage& node);  // info_hash and the allocation
  bool restore_node(pb::Node node);
  bool restore_vm(pb::Vm vm);
  bool restore_disk(const pb::NamedDisk& disk);
  enum class sign : std::int8_t { minus = -1, plus = 1 };
  void set_placement_index(const pb::Vm* old, pb::Vm& now) const;
  void index(const pb::Vm* old, const pb::Vm* now);
  void remember(const pb::Vm& vm);
  void charge(const pb::Vm& vm, sign s);
  void charge(const pb::NamedDisk& disk, sign s);
  void charge_old_pools(const pb::Disk& disk, sign s);
  void charge_tenant(const std::string& name, std::uint64_t vms, const resources& takes, sign s);
  /// `resident` is the VM to count on the node, or null if the node only reserves resources for it.
  void charge_node(node_id where, const resources& needs, sign s, const pb::Vm* resident);
  void charge_group(const pb::Vm& vm, node_id where, sign s);
  void count_node(const node_usage& n, sign s);
  void replace_usage(const node_usage& old, node_usage now);
  void bump_versions(bool placement);
  void mark_changed(vm_id id);
  void mark_changed(node_id id);
  void mark_changed(const std::string& disk);

  log_index index_;
  changes* changes_ = nullptr;
  replacements replaced_;
  vm_tree vms_;
  state::inventory inventory_;
  mutable std::shared_ptr<const state::inventory> published_;  // null after a change
  vm_name_tree names_;
  tenant_tree tenants_;
  vm_indexes indexes_;
  std::set<node_id> drains_;
  disk_table disks_;                              // detached disks
  cow_map<std::string, std::string> disk_files_;  // detached disks: file id -> key
  hash128 sum_;
  std::uint64_t vm_bytes_ = 0;
};

// The commands and queries for this table, one rule set per source file in runtime/state/rules.
[[nodiscard]] const rule_set& vm_rules();
[[nodiscard]] const rule_set& vm_set_rules();
[[nodiscard]] const rule_set& report_rules();
[[nodiscard]] const rule_set& node_rules();
[[nodiscard]] const rule_set& replica_rules();
[[nodiscard]] const rule_set& cluster_rules();
[[nodiscard]] const rule_set& job_rules();
[[nodiscard]] const rule_set& verify_rules();
[[nodiscard]] const rule_set& file_rules();
[[nodiscard]] const rule_set& survey_rules();
[[nodiscard]] const rule_set& link_rules();
[[nodiscard]] const rule_set& clock_rules();
[[nodiscard]] const rule_set& pool_rules();
[[nodiscard]] const rule_set& stack_rules();
[[nodiscard]] const rule_set& power_off_rules();

}  // namespace blixard::state
