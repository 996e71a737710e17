#include "actors/host/detached_disks.hpp"

#include <algorithm>
#include <set>

#include "actors/host/disk_updates.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/schema/cluster.pb.h"
#include "messages/uuid.hpp"
#include "runtime/base/os/unix_time.hpp"
#include "runtime/state/core/inventory.hpp"

namespace blixard::actors {

/// An update with all disks always follows.
void detached_disks::clear() {
  local_disks_.clear();
  has_all_disks_ = false;
}

void detached_disks::update(const consensus::vm_update& u) {
  has_all_disks_ = true;
  if (u.nodes) nodes_ = u.nodes;
  changed_ = changed_ || !u.disks.empty() || u.nodes;
  for (const auto& [key, disk] : u.disks) {
    const bool is_ours = disk && has_local_replica(*disk, info_.self);
    if (!is_ours || !is_in_sync_on(disk->disk().copies(), info_.self)) checked_.erase(key);
    if (is_ours)
      local_disks_[key] = disk;
    else
      local_disks_.erase(key);
  }
}

std::vector<disks::detached_replicator::task> detached_disks::pending_tasks() const {
  std::vector<disks::detached_replicator::task> out;
  if (incarnation_ == 0) return out;
  add_unchecked(out);
  const auto task_limit = out.size() + tasks_max;
  for (const auto& [key, disk] : local_disks_) {
    if (disk->node() != info_.self.value()) continue;
    const auto& copies = disk->disk().copies();
    const auto* own = replica_on(copies, info_.self);
    const auto stamp = own == nullptr ? 0 : own->stamp();
    // A disk that is based on an image is not empty.
    const bool fresh = stamp == 0 && disk->disk().format().empty() && disk->disk().base().empty();
    for (const auto& c : copies) {
      const auto* n = nodes_ ? nodes_->find(node_id{c.node()}) : nullptr;
      if (is_in_sync(c) || n == nullptr || !state::is_healthy(*n->info)) continue;
      out.push_back({key, uuid_text(disk->disk().id()), disk->generation(), n->id,
                     n->info->address(), stamp, fresh ? disk->disk().bytes() : 0});
      if (out.size() == task_limit) return out;
    }
  }
  return out;
}

/// Schedules checks of the local files, which may have been replaced with older ones while the node
/// was down. Checks go first because replications take a long time.
void detached_disks::add_unchecked(std::vector<disks::detached_replicator::task>& to) const {
  for (const auto& [key, disk] : local_disks_) {
    if (to.size() == tasks_max) return;
    const auto* own = replica_on(disk->disk().copies(), info_.self);
    if (own == nullptr || !is_in_sync(*own) || own->stamp() == 0 || checked_.contains(key))
      continue;
    to.push_back({key, uuid_text(disk->disk().id()), disk->generation(), {}, {}, own->stamp(), 0});
  }
}

void detached_disks::on_task_done(const disks::detached_replicator::task& what, bool unfit) {
  if (!what.to) {
    checked_.insert(what.key);
    changed_ = true;  // schedule the next checks
  }
  if (!unfit) return what.to ? replicated_.push_back(what) : void();
  std::erase_if(unfit_, [&](const auto& t) { return t.key == what.key; });
  unfit_.push_back(what);
}

/// Returns true if the task's result still applies to the current state of the disk.
bool detached_disks::is_current(const disks::detached_replicator::task& t) const {
  const auto found = local_disks_.find(t.key);
  return found != local_disks_.end() && found->second->generation() == t.generation &&
         !is_in_sync_on(found->second->disk().copies(), t.to);
}

bool detached_disks::has_other_replica(const std::string& key) const {
  const auto found = local_disks_.find(key);
  return found != local_disks_.end() &&
         std::ranges::any_of(found->second->disk().copies(), [this](const auto& c) {
           return is_in_sync(c) && c.node() != info_.self.value();
         });
}

/// No task runs until this incarnation has registered, because the previous incarnation's reports
/// about its replicas may still be in flight.
void detached_disks::update_incarnation() {
  const auto* own = nodes_ ? nodes_->find(info_.self) : nullptr;
  const bool is_registered = own != nullptr && info_.registered.load(std::memory_order_acquire);
  const auto now = is_registered ? own->info->incarnation() : 0;
  changed_ = changed_ || now != incarnation_;
  incarnation_ = now;
}

std::vector<pb::Command> detached_disks::tick() {
  if (!has_all_disks_) return {};
  update_incarnation();
  if (std::exchange(changed_, false)) {
    std::set<std::string> ids;
    for (const auto& [key, disk] : local_disks_) ids.insert(uuid_text(disk->disk().id()));
    supervisor_.set_replicas(vm_id{}, std::move(ids));
    for (auto* all : {&replicated_, &unfit_})
      std::erase_if(*all, [this](const auto& t) { return !is_current(t); });
    if (info_.detached != nullptr) info_.detached->set(info_.cluster, pending_tasks());
  }
  std::vector<pb::Command> out;
  const auto add_change = [&](const auto& t, pb::CopiesChange::What what, node_id replica_node) {
    auto& c = out.emplace_back();
    c.set_time_ms(unix_time_ms());
    auto& change = *c.mutable_copies_change();
    change.set_disk(t.key);
    change.set_node(info_.self.value());
    change.set_generation(t.generation);
    change.set_incarnation(incarnation_);
    change.set_what(what);
    change.set_copy(replica_node.value());
  };
  for (const auto& t : replicated_) add_change(t, pb::CopiesChange::IN_SYNC, t.to);
  for (const auto& t : unfit_)  // the only in-sync replica is kept: there is no better one
    if (has_other_replica(t.key)) add_change(t, pb::CopiesChange::OUT, info_.self);
  return out;
}

}  // namespace blixard::actors
