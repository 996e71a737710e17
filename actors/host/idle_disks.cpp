#include "actors/host/idle_disks.hpp"

#include <algorithm>
#include <utility>

#include "messages/schema/cluster.pb.h"
#include "runtime/base/os/unix_time.hpp"
#include "runtime/disks/io/damage_monitor.hpp"
#include "runtime/disks/io/detached_replicator.hpp"
#include "runtime/state/core/inventory.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/usability.hpp"

namespace blixard::actors {

using monitored_disks = std::vector<disks::damage_monitor::disk_ptr>;

void idle_disks::monitor_vm(std::uint64_t id, const std::shared_ptr<const pb::Vm>& vm) const {
  if (info_.detached == nullptr) return;
  monitored_disks all;
  if (vm)
    for (const auto& disk : vm->disks()) all.emplace_back(vm, &disk);
  const bool may_lag = vm && vm->disks_open() && vm->spec().copy_lag_seconds() != 0;
  info_.detached->monitor().set_disks(std::to_string(id), std::move(all), may_lag);
}

void idle_disks::sync(const consensus::vm_sync& all) {
  replicas_.clear();
  for (const auto& vm : all.list) replicas_.put(vm_id{vm->id()}, vm);
  if (info_.detached != nullptr) info_.detached->monitor().forget_disks();
  for (const auto& vm : all.list) monitor_vm(vm->id(), vm);
  nodes_ = all.nodes;
  has_all_disks_ = false;
  changed_ = true;
}

void idle_disks::update(const consensus::vm_update& u) {
  has_all_disks_ = true;
  if (u.nodes) nodes_ = u.nodes;
  for (const auto& one : u.list) monitor_vm(one.id, one.vm);
  for (const auto& [key, disk] : u.disks)
    if (info_.detached != nullptr)
      info_.detached->monitor().set_disks(
          key, disk ? monitored_disks{{disk, &disk->disk()}} : monitored_disks{},
          disk && disk->open());  // the lag of its last VM is not recorded
  bool is_affected = u.trash && replicas_.put(*u.trash);
  for (const auto& [key, disk] : u.disks) is_affected = replicas_.put(key, disk) || is_affected;
  for (const auto& one : u.list) is_affected = replicas_.put(vm_id{one.id}, one.vm) || is_affected;
  changed_ = changed_ || is_affected || u.nodes;
  // A VM that starts on another node needs the lock that a copy holds, so cancel without delay.
  // And the link is idle while a turn is not used.
  const auto has_turn = [](const auto& one) {
    return one.vm && !one.vm->disks().empty() &&
           std::ranges::any_of(one.vm->disks(0).copies(),
                               [](const auto& c) { return c.turn().is_granted(); });
  };
  if (is_affected && (is_copying_ || std::ranges::any_of(u.list, has_turn))) plan();
}

void idle_disks::on_task_done(const replication::idle_task& what, bool unfit) {
  replicas_.finish(what, unfit);
  changed_ = true;
}

std::optional<pb::Command> idle_disks::progress_report(const replication::idle_task& what,
                                                       const replication::idle_progress& progress) {
  const auto change = replicas_.report(what, progress);
  if (!change || incarnation_ == 0) return {};
  return command_for(*change);
}

pb::Command idle_disks::command_for(const pb::CopiesChange& change) const {
  pb::Command c;
  c.set_time_ms(unix_time_ms());
  *c.mutable_copies_change() = change;
  c.mutable_copies_change()->set_incarnation(incarnation_);
  return c;
}

/// No task runs until this incarnation has registered, because the previous incarnation's reports
/// about its replicas may still be in flight. None runs without a lease either: another node may
/// have become the source.
void idle_disks::update_incarnation(bool has_lease) {
  const auto* own = nodes_ ? nodes_->find(info_.self) : nullptr;
  const bool is_registered = own != nullptr && info_.registered.load(std::memory_order_acquire);
  const auto now = is_registered && has_lease ? own->info->incarnation() : 0;
  changed_ = changed_ || now != incarnation_;
  incarnation_ = now;
}

void idle_disks::plan() {
  changed_ = false;
  supervisor_.set_replicas(vm_id{}, replicas_.detached_ids());
  const auto address_of = [this](node_id id) -> const std::string* {
    const auto* n = nodes_->find(id);
    return n != nullptr && state::is_healthy(*n->info)
               ? &data_address(detours_.get(), id, n->info->address())
               : nullptr;
  };
  const auto usability_of = [this](const pb::Disk& disk, const pb::Disk::Copy& replica) {
    return state::usability_of(*nodes_, disk, replica);
  };
  if (nodes_ && info_.detached != nullptr)
    info_.detached->monitor().set_cluster(
        info_.cluster, [nodes = nodes_, via = detours_](node_id id) {
          const auto* n = nodes->find(id);
          return n != nullptr && state::is_healthy(*n->info)
                     ? data_address(via.get(), id, n->info->address())
                     : "";
        });
  auto next = incarnation_ == 0 ? replication::idle_replicas::plan{}
                                : replicas_.next(address_of, usability_of);
  changes_ = std::move(next.changes);
  is_copying_ =
      !next.tasks.empty() && (next.tasks.back().to || next.tasks.back().rules.verify != 0);
  if (info_.detached != nullptr) info_.detached->set(info_.cluster, std::move(next.tasks));
}

std::vector<pb::Command> idle_disks::tick(bool has_lease) {
  if (!has_all_disks_) return {};
  update_incarnation(has_lease);
  if (const auto now = info_.detours.load(); std::exchange(detours_, now) != now || changed_)
    plan();
  std::vector<pb::Command> out;
  out.reserve(changes_.size());
  for (const auto& change : changes_) out.push_back(command_for(change));
  if (info_.detached != nullptr && incarnation_ != 0)
    for (const auto& report : info_.detached->monitor().take_reports())
      out.push_back(command_for(report));
  return out;
}

}  // namespace blixard::actors
