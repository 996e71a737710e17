// See fleet.hpp.
#include "runtime/state/tables/fleet.hpp"

#include <algorithm>
#include <array>
#include <set>
#include <tuple>

#include "messages/check.hpp"
#include "messages/domain/idle_disks.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/newest_replica.hpp"
#include "messages/domain/pools.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "runtime/base/faults/injected_bugs.hpp"
#include "runtime/state/core/damage.hpp"
#include "runtime/state/core/in_place_move.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/migration_state.hpp"
#include "runtime/state/core/stored_layout.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/placement/feasibility.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

namespace {

/// Returns true if a change of the VM could end a task, which is then recorded.
bool has_running_task(const pb::Vm& vm) {
  return vm.move_to() != 0 || vm.has_verifying() || vm.has_suspension() ||
         (!vm.disks().empty() &&
          std::ranges::contains(vm.disks(0).copies(), pb::Disk::COPY_REWRITTEN,
                                &pb::Disk::Copy::state));
}

static_assert(node_state_count == pb::NodeState_ARRAYSIZE);

std::size_t phase_of(const pb::Vm& vm) noexcept { return static_cast<std::size_t>(vm.phase()); }

std::string group_of(const pb::Vm& vm) {
  const auto& group = vm.spec().placement().anti_affinity_group();
  return group.empty() ? std::string{} : group_name(vm.spec().tenant(), group);
}

/// Resources that stopped VMs hold on a node that is down do not reduce the capacity of the other
/// nodes, so the totals exclude them.
bool counts_in_totals(const node_usage& n) noexcept {
  return n.info->state() != pb::NODE_DOWN && n.info->state() != pb::NODE_LEFT;
}

/// Returns the nodes that have only a replica of the VM's disk. They are charged only for disk
/// space.
std::vector<node_id> replica_only_nodes(const pb::Vm& vm) {
  std::vector<node_id> out;
  if (vm.disks().empty()) return out;
  const node_id slot = reserved_node_of(vm);
  for (const auto& copy : vm.disks(0).copies())
    if (node_id{copy.node()} != slot) out.emplace_back(copy.node());
  return out;
}

/// Returns the migration target, on which CPUs and memory are reserved (from feature level 2 on).
/// The disk space there is charged as a replica.
node_id migration_target_of(const pb::Vm& vm) noexcept {
  return node_id{vm.has_move() && vm.move_to() != vm.node() ? vm.move_to() : 0};
}

/// Returns the VM's resources. If its spec has changed since it started, the larger of the old and
/// new values counts.
resources needs_of_vm(const pb::Vm& vm) {
  resources out{vm.spec().vcpus(), vm.spec().memory_bytes(), disk_bytes_of(vm.spec())};
  for (const auto& [pool, bytes] : bytes_by_pool(vm)) out.move_to_pool(pool, bytes);
  if (!vm.has_runs_as()) return out;
  out.vcpus = std::max<std::uint64_t>(out.vcpus, vm.runs_as().vcpus());
  out.memory_bytes = std::max(out.memory_bytes, vm.runs_as().memory_bytes());
  return out;
}

/// Returns the resources that the VM uses on its node. If the new spec does not fit there, the VM
/// keeps running with the old one.
resources needs_on_node(const pb::Vm& vm) {
  auto out = needs_of_vm(vm);
  if (!vm.outgrown()) return out;
  out.vcpus = vm.runs_as().vcpus();
  out.memory_bytes = vm.runs_as().memory_bytes();
  return out;
}

/// Returns the node and the old pool of each replica that has yet to move to its disk's pool.
std::vector<std::pair<std::uint64_t, std::string>> old_pools_of(const pb::Vm& vm) {
  std::vector<std::pair<std::uint64_t, std::string>> out;
  for (const auto& disk : vm.disks())
    for (const auto& copy : disk.copies())
      if (copy.has_move()) out.emplace_back(copy.node(), copy.move().from());
  return out;
}

/// Returns the host ports that the VM forwards, including those it was started with.
std::set<std::uint32_t> ports_of(const pb::Vm& vm) {
  std::set<std::uint32_t> out;
  for (const auto& p : vm.runs_as().ports()) out.insert(p.host());
  if (!vm.outgrown())
    for (const auto& p : vm.spec().ports()) out.insert(p.host());
  return out;
}

template <class Count>
void add_to_count(Count& n, int by) {
  if (by < 0) CHECK_GT(n, Count{0});
  n = static_cast<Count>(by < 0 ? n - 1 : n + 1);
}

}  // namespace

bool is_pending(const pb::Vm& vm) noexcept {
  return vm.node() == 0 && vm.phase() == pb::PHASE_PENDING && !is_surveyed(vm);
}

hash128 fleet::hash(const pb::Vm& vm) {
  return hash_of(object_kind::vm, vm.id(), vm.SerializeAsString());
}

hash128 fleet::hash(const node_usage& node) {
  const std::array<std::uint64_t, 3> a{node.allocated.vcpus, node.allocated.memory_bytes,
                                       node.allocated.disk_bytes};
  hash128 h = node.info_hash;
  h += hash_of(object_kind::node, node.id.value(),
               {reinterpret_cast<const char*>(a.data()), sizeof a});
  return h;
}

hash128 fleet::hash(const pb::Node& info) {
  return hash_of(object_kind::node, info.id(), info.SerializeAsString());
}

vm_ptr fleet::vm(vm_id id) const {
  const auto* i = vms_.find(id);
  return i == nullptr ? nullptr : i->vm;
}

vm_ptr fleet::vm(std::string_view tenant, std::string_view name) const {
  const auto* known = names_.find(vm_name{tenant, name});
  return known == nullptr ? nullptr : *known;
}

bool concerns_node(const pb::Vm& vm, const pb::Node& node) {
  return vm.node() == node.id() || replica_on(vm, node_id{node.id()}) != nullptr ||
         std::ranges::count(vm.traces(), node.id()) != 0 ||
         std::binary_search(node.drained().begin(), node.drained().end(), vm.id());
}

bool fleet::add_vms_concerning(const pb::Node& node, std::vector<vm_id>& out) const {
  const auto placed = vms_on(node_id{node.id()});
  const auto stored = by<node_index>().with_files_on(node_id{node.id()});
  if (out.size() + placed.size() + stored.size() + static_cast<std::size_t>(node.drained_size()) >
      looked_up_vms_max)
    return false;
  for (const auto* ids : {&placed, &stored})
    for (const vm_id id : *ids) out.push_back(id);
  for (const auto id : node.drained())
    if (vm(vm_id{id})) out.emplace_back(id);
  return true;
}

vm_ptr fleet::owner_of(std::string_view file_id) const {
  return vm(by<disk_index>().with_files(file_id));
}

node_ptr fleet::node(node_id id) const {
  const auto* n = inventory_.find(id);
  return n == nullptr ? nullptr : n->info;
}

vm_ptr fleet::vm_with_disk(std::string_view tenant, std::string_view name) const {
  if (const auto id = by<disk_index>().with_attached(disk_key(tenant, name))) return vm(id);
  auto owner = vm(tenant, name);
  return owner && has_own_disk(*owner) ? owner : nullptr;
}

const pb::NamedDisk* fleet::detached_disk_of(std::string_view file_id) const {
  const auto* known = disk_files_.find(file_id);
  return known == nullptr ? nullptr : disks_.find(known->second);
}

std::shared_ptr<const state::inventory> fleet::publish() const {
  if (!published_) published_ = std::make_shared<const state::inventory>(inventory_);
  return published_;
}

void fleet::bump_versions(bool placement) {
  published_ = nullptr;
  inventory_.summary_version = index_;
  if (placement) inventory_.version = index_;
  if (changes_ == nullptr) return;
  changes_->summary = true;
  changes_->inventory = changes_->inventory || placement;
}

void fleet::mark_changed(vm_id id) {
  if (changes_ != nullptr) changes_->vms.push_back(id);
}

void fleet::mark_changed(node_id id) {
  if (changes_ != nullptr) changes_->nodes.push_back(id);
}

/// Gives each assignment of a VM to a node a unique number (pb::Vm.placed_index), which
/// distinguishes its runs from those of earlier assignments. A caller that returns a VM to its
/// former node sets the old number itself.
void fleet::set_placement_index(const pb::Vm* old, pb::Vm& now) const {
  if (inventory_.level < return_vms_level) return;
  const auto known = old == nullptr ? 0 : old->placed_index();
  const bool moved = (old == nullptr ? 0 : old->node()) != now.node();
  if (now.node() == 0)
    now.clear_placed_index();
  else if (now.placed_index() == 0 || (moved && now.placed_index() == known))
    now.set_placed_index(injected(bug::stay_keeps_its_number) ? 1 : index_.value());
  if (now.node() != 0) now.clear_left_behind();
}

void fleet::put_vm(pb::Vm vm) {
  const vm_id id{vm.id()};
  const vm_item* known = vms_.find(id);
  const vm_ptr old = known == nullptr ? nullptr : known->vm;
  set_placement_index(old.get(), vm);
  update_migration_state(old.get(), vm);
  if (inventory_.level >= pools_level) update_pools_in_spec(vm);
  if (old && inventory_.level >= pci_layout_level) keep_pci_layout(*old, vm);
  // A source repeats its work after an interruption, so its earlier report must become invalid.
  if (vm.resync_node() != 0 && !has_idle_disks(vm, inventory_.level)) vm.clear_resync_node();
  for (auto& disk : *vm.mutable_disks())
    if (has_finished_moving(vm, disk)) disk.clear_live_move();
  if (!moves_in_place(vm))  // which removes a replica although there is no surplus
    for (auto& disk : *vm.mutable_disks()) forget_read_if_unneeded(disk, vm.spec().copies());
  if (vm.node() != 0) vm.clear_reserves_only_disks();
  if (vm.pid() == 0 || vm.node() == 0) vm.clear_reported_addresses();
  auto now = std::make_shared<const pb::Vm>(std::move(vm));
  if (known != nullptr) {
    sum_ -= known->hash;
    vm_bytes_ -= known->bytes;
  }
  const vm_item item{id, now, hash(*now), now->ByteSizeLong()};
  sum_ += item.hash;
  vm_bytes_ += item.bytes;
  vms_.put(item);
  if (old && old->spec().name() != now->spec().name()) names_.erase(vm_name_order::key_of(old));
  names_.put(now);
  mark_changed(id);
  const bool has_event =
      !now->events().empty() && now->events().rbegin()->index() == index_.value();
  if (changes_ != nullptr && (has_event || (old && has_running_task(*old))))
    replaced_.vms.push_back({old, now});
  index(old.get(), now.get());
  const bool same_needs = old && needs_of_vm(*old) == needs_of_vm(*now) &&
                          needs_on_node(*old) == needs_on_node(*now) &&
                          ports_of(*old) == ports_of(*now) && group_of(*old) == group_of(*now) &&
                          std::ranges::equal(old->spec().devices(), now->spec().devices());
  if (!same_needs) {
    if (old) charge_tenant(old->spec().tenant(), 1, needs_of_vm(*old), sign::minus);
    charge_tenant(now->spec().tenant(), 1, needs_of_vm(*now), sign::plus);
  }

  const bool same_place = old && reserved_node_of(*old) == reserved_node_of(*now) &&
                          migration_target_of(*old) == migration_target_of(*now) &&
                          replica_only_nodes(*old) == replica_only_nodes(*now) &&
                          old_pools_of(*old) == old_pools_of(*now);
  if (same_place && same_needs && old->node() == now->node() && old->phase() == now->phase())
    return;
  if (!same_place || !same_needs) {
    if (old) remember(*old);
    remember(*now);
  }
  if (old) charge(*old, sign::minus);
  charge(*now, sign::plus);
  bump_versions(!same_place || !same_needs);
}

void fleet::count_as(const pb::Vm& old, const pb::Vm& now) {
  remember(old);
  remember(now);
  charge(old, sign::minus);
  charge(now, sign::plus);
}

void fleet::index(const pb::Vm* old, const pb::Vm* now) {
  std::apply([&](auto&... each) { (each.update(old, now), ...); }, indexes_);
}

void fleet::mark_changed(const std::string& disk) {
  if (changes_ != nullptr) changes_->disks.push_back(disk);
}

void fleet::put_disk(pb::NamedDisk disk) {
  remove_disk(disk.key());
  if (disk.has_disk()) forget_read_if_unneeded(*disk.mutable_disk(), disk.copies());
  if (disk.disk().has_live_move()) disk.mutable_disk()->clear_live_move();
  charge(disk, sign::plus);
  mark_changed(disk.key());
  disk_files_.add(disk.disk().id(), disk.key());
  disks_.put(std::move(disk));
}

void fleet::remove_disk(const std::string& key) {
  const auto* old = disks_.find(key);
  if (old == nullptr) return;
  mark_changed(key);
  charge(*old, sign::minus);
  disk_files_.erase(old->disk().id());
  disks_.erase(key);
}

void fleet::remove_vm(vm_id id) {
  vm_item gone;
  CHECK(vms_.erase(id, &gone));
  sum_ -= gone.hash;
  vm_bytes_ -= gone.bytes;
  index(gone.vm.get(), nullptr);
  charge_tenant(gone.vm->spec().tenant(), 1, needs_of_vm(*gone.vm), sign::minus);
  remember(*gone.vm);
  charge(*gone.vm, sign::minus);
  names_.erase(vm_name_order::key_of(gone.vm));
  if (changes_ != nullptr) replaced_.vms.push_back({gone.vm, nullptr});
  mark_changed(id);
  bump_versions(reserved_node_of(*gone.vm) || !replica_only_nodes(*gone.vm).empty());
}

/// Records the state of the VM's nodes before the VM is added or removed.
void fleet::remember(const pb::Vm& vm) {
  if (const auto slot = reserved_node_of(vm)) inventory_.remember(slot, index_, group_of(vm));
  if (const auto target = migration_target_of(vm))
    inventory_.remember(target, index_, group_of(vm));
  for (const auto node : replica_only_nodes(vm)) inventory_.remember(node, index_);
}

void fleet::charge(const pb::Vm& vm, sign s) {
  const int by = static_cast<int>(s);
  add_to_count(inventory_.sums.vms[phase_of(vm)], by);
  for (const auto node : replica_only_nodes(vm))
    charge_node(node, needs_of_vm(vm).only_disks(), s, nullptr);
  for (const auto& disk : vm.disks()) charge_old_pools(disk, s);
  if (const auto target = migration_target_of(vm)) {
    const auto needs = needs_on_node(vm);
    charge_node(target, {needs.vcpus, needs.memory_bytes, 0}, s, nullptr);
    charge_group(vm, target, s);
  }
  const auto slot = reserved_node_of(vm);
  if (!slot) return;
  charge_node(slot, needs_on_node(vm), s, &vm);
  charge_group(vm, slot, s);
}

/// A detached disk uses space on each node that has a replica.
void fleet::charge(const pb::NamedDisk& disk, sign s) {
  const auto takes = resources::of_disk(disk.disk().pool(), disk.disk().bytes());
  charge_tenant(tenant_of_disk(disk), 0, takes, s);
  for (const auto& c : disk.disk().copies()) {
    inventory_.remember(node_id{c.node()}, index_);
    charge_node(node_id{c.node()}, takes, s, nullptr);
  }
  charge_old_pools(disk.disk(), s);
  bump_versions(!disk.disk().copies().empty());
}

/// Until a replica has moved, it takes space in both pools.
void fleet::charge_old_pools(const pb::Disk& disk, sign s) {
  for (const auto& c : disk.copies())
    if (c.has_move() && !is_firmware(disk))
      charge_node(node_id{c.node()}, resources::of_disk(c.move().from(), disk.bytes()), s, nullptr);
}

void fleet::charge_tenant(const std::string& name, std::uint64_t vms, const resources& takes,
                          sign s) {
  const auto* known = tenants_.find(std::string_view{name});
  tenant_usage now = known == nullptr ? tenant_usage{name, 0, {}} : *known;
  if (s == sign::plus) {
    now.vms += vms;
    now.takes += takes;
  } else {
    CHECK_GE(now.vms, vms);
    now.vms -= vms;
    now.takes -= takes;
  }
  if (now.vms == 0 && now.takes == resources{})
    tenants_.erase(std::string_view{name});
  else
    tenants_.put(std::move(now));
}

void fleet::charge_node(node_id where, const resources& needs, sign s, const pb::Vm* resident) {
  const auto* n = inventory_.find(where);
  CHECK(n != nullptr);
  node_usage now = *n;
  if (s == sign::plus) {
    now.allocated += needs;
    if (counts_in_totals(*n)) inventory_.sums.allocated += needs;
  } else {
    now.allocated -= needs;
    if (counts_in_totals(*n)) inventory_.sums.allocated -= needs;
  }
  if (resident != nullptr) add_to_count(now.vms[phase_of(*resident)], static_cast<int>(s));
  replace_usage(*n, std::move(now));
}

void fleet::charge_group(const pb::Vm& vm, node_id where, sign s) {
  std::vector<std::string> groups;
  if (auto group = group_of(vm); !group.empty()) groups.push_back(std::move(group));
  for (const auto port : ports_of(vm)) groups.push_back(port_name(port));
  for (const auto& device : vm.spec().devices()) groups.push_back(device_name(device));
  for (const auto& group : groups) {
    group_usage now{group, where, inventory_.group_count(group, where)};
    add_to_count(now.vms, static_cast<int>(s));
    if (now.vms == 0)
      inventory_.groups.erase(group_probe{group, where});
    else
      inventory_.groups.put(std::move(now));
  }
}

void fleet::replace_usage(const node_usage& old, node_usage now) {
  sum_ -= hash(old);
  sum_ += hash(now);
  inventory_.nodes.put(std::move(now));
}

void fleet::count_node(const node_usage& n, sign s) {
  const auto state = n.info->state();
  add_to_count(inventory_.sums.nodes_by_state[static_cast<std::size_t>(state)],
               static_cast<int>(s));
  if (counts_in_totals(n) && s == sign::plus) inventory_.sums.allocated += n.allocated;
  if (counts_in_totals(n) && s == sign::minus) inventory_.sums.allocated -= n.allocated;
  if (state == pb::NODE_LEFT) return;
  if (n.info->removed()) return add_to_count(inventory_.sums.nodes_leaving, static_cast<int>(s));
  add_to_count(inventory_.sums.nodes, static_cast<int>(s));
  if (!is_healthy(*n.info)) return;
  add_to_count(inventory_.sums.nodes_healthy, static_cast<int>(s));
  if (s == sign::plus)
    inventory_.sums.capacity += n.capacity;
  else
    inventory_.sums.capacity -= n.capacity;
}

void fleet::put_node(pb::Node node) {
  const node_id id{node.id()};
  node.clear_allocated();
  if (node.has_drain())
    drains_.insert(id);
  else
    drains_.erase(id);
  inventory_.remember(id, index_);
  node_usage now;
  if (const auto* old = inventory_.find(id)) {
    now = *old;
    count_node(*old, sign::minus);
    sum_ -= hash(*old);
  }
  now.id = id;
  now.capacity = from_proto(node.capacity());
  for (const auto& pool : node.pools()) {
    if (!is_available(pool)) continue;
    if (pool.name().empty())  // snapshots and images have taken space since the node registered
      now.capacity.disk_bytes = std::min(now.capacity.disk_bytes, pool.size_bytes());
    else
      now.capacity.pools[pool.name()] = pool.size_bytes();
  }
  auto before = std::exchange(now.info, std::make_shared<const pb::Node>(std::move(node)));
  if (changes_ != nullptr) replaced_.nodes.push_back({std::move(before), now.info});
  now.info_hash = hash(*now.info);
  count_node(now, sign::plus);
  sum_ += hash(now);
  inventory_.nodes.put(std::move(now));
  mark_changed(id);
  bump_versions(true);
}

void fleet::record_round_robin(node_id chosen) {
  inventory_.round_robin = chosen;
  bump_versions(true);
}

void fleet::set_level(std::uint32_t level) {
  inventory_.level = level;
  // Rankings computed under the old level's rules cannot be updated incrementally.
  inventory_.recent = recent_changes{index_};
  bump_versions(true);
}

bool fleet::restore_node(pb::Node node) {
  if (node.id() == 0 || inventory_.find(node_id{node.id()}) != nullptr ||
      !pb::NodeState_IsValid(node.state()))
    return false;
  put_node(std::move(node));
  return true;
}

bool fleet::restore_vm(pb::Vm vm) {
  const auto& spec = vm.spec();
  if (vm.id() == 0 || vms_.find(vm_id{vm.id()}) != nullptr || !pb::Phase_IsValid(vm.phase()))
    return false;
  if (const auto slot = reserved_node_of(vm); slot && inventory_.find(slot) == nullptr)
    return false;
  if (const auto to = migration_target_of(vm); to && inventory_.find(to) == nullptr) return false;
  for (const auto node : replica_only_nodes(vm))
    if (inventory_.find(node) == nullptr) return false;
  if (names_.find(vm_name{spec.tenant(), spec.name()}) != nullptr) return false;
  put_vm(std::move(vm));
  return true;
}

bool fleet::restore_disk(const pb::NamedDisk& disk) {
  const bool known_nodes = std::ranges::all_of(disk.disk().copies(), [&](const auto& c) {
    return inventory_.find(node_id{c.node()}) != nullptr;
  });
  if (!known_nodes || disks_.find(disk.key()) != nullptr) return false;
  put_disk(disk);
  return true;
}

void fleet::restore_versions(log_index version, log_index summary_version, node_id round_robin) {
  inventory_.version = version;
  inventory_.summary_version = summary_version;
  inventory_.round_robin = round_robin;
  inventory_.recent = recent_changes{version};
  published_ = nullptr;
}

bool fleet::is_present(node_id node) const {
  const auto* known = inventory_.find(node);
  return known != nullptr && is_healthy(*known->info);
}

// ---------------------------------------------------------------- table interface

void fleet_copy::write(record_writer& out) const {
  pb::SnapshotRecord record;
  inventory.nodes.for_each_from(node_id{}, [&](const node_usage& n) {
    // Not write_node(): its capacity is derived from the pools, and would load as another record.
    *record.mutable_node() = *n.info;
    to_proto(n.allocated, *record.mutable_node()->mutable_allocated());
    return out.add(record);
  });
  vms.for_each_from(vm_id{}, [&](const vm_item& i) {
    *record.mutable_vm() = *i.vm;
    return out.add(record);
  });
  disks.write(out);
}

void fleet_copy::dispose(const std::function<void()>& between) {
  disks.dispose(between);
  vms.dispose(between);
  inventory.nodes.dispose(between);
  inventory.groups.dispose(between);
}

restored fleet::restore(const pb::SnapshotRecord& record) {
  if (!record.has_vm() && !record.has_node() && !record.has_disk()) return restored::other_table;
  const bool fits = record.has_vm()     ? restore_vm(record.vm())
                    : record.has_disk() ? restore_disk(record.disk())
                                        : restore_node(record.node());
  return fits ? restored::yes : restored::contradicts;
}

hash128 fleet::sum() const noexcept {
  hash128 out = sum_;
  out += disks_.sum();
  return out;
}

hash128 fleet::sum_from_scratch() const {
  hash128 out = disks_.sum_from_scratch();
  vms_.for_each([&](const vm_item& i) { out += hash(*i.vm); });
  inventory_.nodes.for_each([&](node_usage n) {
    n.info_hash = hash(*n.info);
    out += hash(n);
  });
  return out;
}

std::vector<const rule_set*> fleet::rule_sets() {
  return {&vm_rules(),      &vm_set_rules(),  &report_rules(),    &node_rules(),
          &file_rules(),    &survey_rules(),  &link_rules(),      &disk_rules(),
          &replica_rules(), &cluster_rules(), &verify_rules(),    &job_rules(),
          &pool_rules(),    &stack_rules(),   &power_off_rules(), &clock_rules()};
}

}  // namespace blixard::state
