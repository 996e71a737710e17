#include "actors/host/pools.hpp"

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "messages/domain/disk_as_vm.hpp"
#include "messages/domain/disk_description.hpp"
#include "messages/domain/pools.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/uuid.hpp"
#include "runtime/base/os/unix_time.hpp"
#include "runtime/disks/pools/pool_manager.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/replica_gate.hpp"

namespace blixard::actors {
namespace {

constexpr std::uint64_t pool_check_interval_ns = 200'000'000;
constexpr std::uint64_t pool_report_interval_ns = 1'500'000'000;

bool is_stopped_without_memory(const pb::Vm& vm) {
  return vm.desired() == pb::DESIRED_STOPPED && vm.phase() == pb::PHASE_STOPPED &&
         !vm.has_suspension();
}

/// Returns true if the previous guest has gone, and the start waits for the disks to move.
bool is_start_waiting(const pb::Vm& vm) {
  return moves_disks_at_start(vm) && vm.phase() == pb::PHASE_STARTING;
}

void add_wanted(const pb::Disk& disk, node_id self, disks::wanted_replica wanted,
                std::vector<disks::wanted_replica>& to) {
  const auto* own = replica_on(disk.copies(), self);
  if (own == nullptr || !disk.image().empty() || disk.id().size() != uuid_bytes) return;
  wanted.disk = uuid_text(disk.id());
  wanted.pool = disk.pool();
  if (own->has_move()) wanted.recorded = own->move();
  if (own->state() != pb::Disk::COPY_IN_SYNC) {
    wanted.base = disk.base();
    wanted.base_format = disk.base_format();
  }
  if (disk.format().empty() || disk.has_survey() || !state::was_complete(*own) ||
      own->state() == pb::Disk::COPY_REWRITTEN)
    wanted.file.reset();
  if (wanted.file) wanted.file = {own->stamp(), own->file(), wanted.file->is_relayed};
  if (disk.origin().newest() == 0 && own->placed() > disk.origin().resumed())
    wanted.kept_below = disk.origin().resumed();
  to.push_back(std::move(wanted));
}

std::optional<disks::expected_file> file_expected_for(const pb::Vm& vm) {
  if (!can_be_replicated(vm)) return std::nullopt;
  return disks::expected_file{.is_relayed = is_replicated(vm)};
}

/// A state that may be older than the files must not describe them.
std::string description_for(const pb::Vm& vm) {
  return is_surveyed(vm) || !can_be_replicated(vm) ? "" : description_of(vm).SerializeAsString();
}

}  // namespace

pools::pools(const shared_info& info)
    : info_(info),
      filling_(info.registry->gauge<metrics::metric::pools_filling>()),
      unavailable_(info.registry->gauge<metrics::metric::pools_unavailable>()) {}

void pools::set_node(const pb::Node& node) {
  info_.pools->set_pools(info_.cluster, {node.pools().begin(), node.pools().end()}, node.survey());
}

void pools::set_members(const state::inventory& nodes) {
  std::set<node_id> members;
  nodes.nodes.for_each([&](const state::node_usage& n) {
    if (n.info->state() != pb::NODE_LEFT) members.insert(n.id);
  });
  info_.pools->set_members(std::move(members));
}

/// On the VM's own node, a start requests the move itself (runtime/vm/vm_start.cpp).
void pools::set_vm(std::uint64_t id, const pb::Vm* vm) {
  std::vector<disks::wanted_replica> all;
  if (vm != nullptr) {
    const bool may_move = (is_stopped_without_memory(*vm) && !is_surveyed(*vm)) ||
                          (vm->node() != info_.self.value() && is_start_waiting(*vm));
    const auto description = description_for(*vm);
    for (const auto& disk : vm->disks())
      add_wanted(disk, info_.self,
                 {.vm = vm_id{id},
                  .may_move = may_move,
                  .description = description,
                  .file = file_expected_for(*vm)},
                 all);
  }
  info_.pools->set_replicas("VM " + std::to_string(id), std::move(all));
}

void pools::sync(const consensus::vm_sync& all) {
  if (info_.pools == nullptr) return;
  info_.pools->forget_replicas();  // an update with the other replicas follows
  for (const auto& vm : all.list) set_vm(vm->id(), vm.get());
  if (all.nodes) set_members(*all.nodes);
  if (all.node) set_node(*all.node);
}

void pools::update(const consensus::vm_update& u) {
  if (info_.pools == nullptr) return;
  if (u.nodes) set_members(*u.nodes);
  if (u.node) set_node(*u.node);
  for (const auto& one : u.list) set_vm(one.id, one.vm.get());
  for (const auto& [key, disk] : u.disks) {
    std::vector<disks::wanted_replica> all;
    if (disk)
      add_wanted(disk->disk(), info_.self,
                 {.may_move = disk->waits_for().empty() && !disk->disk().has_survey(),
                  .description = description_for(disk_as_vm(*disk)),
                  .file = file_expected_for(disk_as_vm(*disk))},
                 all);
    info_.pools->set_replicas("disk " + key, std::move(all));
  }
  if (!u.trash) return;
  std::vector<disks::wanted_replica> all;
  for (const auto& deleted : *u.trash)
    for (const auto& disk : deleted->vm().disks())
      add_wanted(disk, info_.self, {.is_deleted = true}, all);
  info_.pools->set_replicas("trash", std::move(all));
}

std::optional<pb::Command> pools::tick(std::uint64_t incarnation, std::uint64_t now_ns) {
  if (info_.pools == nullptr || now_ns < next_check_ns_) return {};
  next_check_ns_ = now_ns + pool_check_interval_ns;
  const auto all = info_.pools->pools();
  filling_.set(static_cast<std::size_t>(std::ranges::count_if(all, &pb::Pool::is_filling)));
  unavailable_.set(static_cast<std::size_t>(
      std::ranges::count_if(all, [](const auto& pool) { return !pool.problem().empty(); })));
  if (incarnation == 0) return {};
  pb::Command c;
  if (auto page = info_.pools->next_page()) {
    page->set_node(info_.self.value());
    page->set_incarnation(incarnation);
    *c.mutable_node_disks() = std::move(*page);
    c.set_time_ms(unix_time_ms());
    return c;
  }
  auto& report = *c.mutable_node_pools() = info_.pools->changes();
  if (report.pools().empty() && report.replicas().empty()) return {};
  next_check_ns_ = now_ns + pool_report_interval_ns;
  c.set_time_ms(unix_time_ms());
  report.set_node(info_.self.value());
  report.set_incarnation(incarnation);
  return c;
}

bool waits_for_pool_move(const pb::Vm& vm, const state::inventory& nodes) {
  const auto is_moving = [&](const pb::Disk::Copy& c) {
    const auto* n = nodes.find(node_id{c.node()});
    return c.has_move() && c.move().problem().empty() && is_in_sync(c) && c.node() != vm.node() &&
           n != nullptr && state::is_healthy(*n->info);
  };
  return moves_disks_at_start(vm) && std::ranges::any_of(vm.disks(), [&](const pb::Disk& disk) {
           return std::ranges::any_of(disk.copies(), is_moving);
         });
}

}  // namespace blixard::actors
