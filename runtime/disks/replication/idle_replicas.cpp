#include "runtime/disks/replication/idle_replicas.hpp"

#include <algorithm>
#include <iterator>

#include "messages/domain/idle_disks.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/uuid.hpp"
#include "runtime/disks/replication/entries.hpp"

namespace blixard::replication {
namespace {

/// Adds the result for one disk to that for its VM.
void add_result(proposal& all, const proposal& disk) {
  all.unreadable += disk.unreadable;
  all.rewritten += disk.rewritten;
  all.differences.insert(all.differences.end(), disk.differences.begin(), disk.differences.end());
  for (const auto& one : disk.found) {
    const auto sum = std::ranges::find(all.found, one.node, &finding::node);
    if (sum == all.found.end()) {
      all.found.push_back(one);
      continue;
    }
    const auto is_left = [](const finding& f) { return !f.repaired && f.differing + f.unreadable; };
    sum->repaired = (sum->repaired || one.repaired) && !is_left(*sum) && !is_left(one);
    sum->more = sum->more || one.more;
    for (const auto count : {&finding::differing, &finding::unreadable, &finding::damaged,
                             &finding::intact, &finding::unsettled})
      (*sum).*count += one.*count;
  }
}

}  // namespace

std::uint64_t idle_replicas::subject::generation() const {
  return vm ? vm->copies_generation() : detached->generation();
}

std::vector<const pb::Disk*> idle_replicas::subject::disks() const {
  if (!vm) return {&detached->disk()};
  return {vm->disks().pointer_begin(), vm->disks().pointer_end()};
}

const pb::Verifying& idle_replicas::subject::verifying() const {
  return vm ? vm->verifying() : detached->verifying();
}

pb::CopiesChange idle_replicas::subject::change(pb::CopiesChange::What what, node_id self,
                                                node_id replica) const {
  pb::CopiesChange out;
  if (vm)
    out.set_vm(vm->id());
  else
    out.set_disk(detached->key());
  out.set_deleted(trash_key);
  out.set_node(self.value());
  out.set_generation(generation());
  out.set_what(what);
  out.set_copy(replica.value());
  return out;
}

/// Builds one plan, a subject at a time.
class idle_replicas::planner {
 public:
  planner(node_id self, const address_fn& address_of, const usability_fn& usability_of)
      : self_(self), address_of_(address_of), usability_of_(usability_of) {}

  void visit(const std::string& key, const subject& s, const results& known) {
    const auto disks = s.disks();
    const item it{key, s, known, disks, disks.front()->copies()};
    if (!is_in_sync_on(it.replicas, self_)) return;
    // The only in-sync replica is kept even if it is unfit: there is no better one.
    if (known.unfit && std::ranges::count_if(it.replicas, is_in_sync) > 1)
      return propose(s, pb::CopiesChange::OUT, self_);
    const bool is_checked = schedule(it, {}, checks_);
    if (is_checked && !known.unfit) {
      confirm_check(it);
      verify(it);
    }
    if (source_of(it) != self_) return;
    const auto unclaimed = std::ranges::find_if(it.replicas, [&](const auto& c) {
      return s.vm && is_target(c) &&
             (s.vm->resync_node() != self_.value() || c.state() != pb::Disk::COPY_REWRITTEN);
    });
    if (unclaimed != it.replicas.end()) {
      // An out-of-date replica is the last resort for `vm start --accept-loss`, until it is
      // claimed.
      if (is_checked && !known.unfit && copies_.size() + changes_.size() < tasks_max)
        propose(s, pb::CopiesChange::REWRITE, node_id{unclaimed->node()});
      return;
    }
    for (const auto& c : it.replicas)
      if (is_target(c) && schedule(it, node_id{c.node()}, copies_))
        propose(s, pb::CopiesChange::IN_SYNC, node_id{c.node()});
  }

  plan take() {
    std::ranges::move(copies_, std::back_inserter(checks_));
    std::ranges::move(verifications_, std::back_inserter(checks_));
    return {std::move(checks_), std::move(changes_)};
  }

 private:
  struct item {
    const std::string& key;
    const subject& of;
    const results& known;
    const std::vector<const pb::Disk*>& disks;
    const disk_replicas& replicas;
  };

  [[nodiscard]] bool is_up(std::uint64_t node) const {
    return address_of_(node_id{node}) != nullptr;
  }
  [[nodiscard]] bool is_target(const pb::Disk::Copy& c) const {
    return !is_in_sync(c) && is_up(c.node());
  }
  /// After the current source, prefers the VM's node: only that node is sure to have the writes
  /// that an asynchronous replica lacks.
  [[nodiscard]] node_id source_of(const item& it) const {
    if (!it.of.vm) return node_id{it.of.detached->node()};
    const auto preferred = {it.of.vm->resync_node(), it.of.vm->node()};
    const auto intact = first_in_sync(it, preferred, pb::Disk::USABLE);
    return intact ? intact : first_in_sync(it, preferred, pb::Disk::DAMAGED);
  }
  [[nodiscard]] node_id first_in_sync(const item& it,
                                      std::initializer_list<std::uint64_t> preferred,
                                      pb::Disk::Usability worst) const {
    const auto is_usable = [&](std::uint64_t node) {
      return is_in_sync_on(it.replicas, node_id{node}) && is_up(node) &&
             std::ranges::all_of(it.disks, [&](const pb::Disk* disk) {
               const auto* replica = replica_on(disk->copies(), node_id{node});
               return !usability_of_ || replica == nullptr ||
                      usability_of_(*disk, *replica) <= worst;
             });
    };
    for (const auto node : preferred)
      if (is_usable(node)) return node_id{node};
    const auto first = std::ranges::find_if(it.replicas, is_usable, &pb::Disk::Copy::node);
    return node_id{first == it.replicas.end() ? 0 : first->node()};
  }
  /// Adds the tasks that check the disks, or copy them if `to` is set. Returns true if all are
  /// done.
  bool schedule(const item& it, node_id to, std::vector<idle_task>& out) const {
    bool is_done = true;
    for (const auto* disk : it.disks) {
      const auto* own = replica_on(disk->copies(), self_);
      const auto stamp = own == nullptr ? 0 : own->stamp();
      const bool is_unwritten = stamp == 0 && disk->format().empty();
      auto id = uuid_text(disk->id());
      if ((!to && is_unwritten) || it.known.done.contains({id, to})) continue;
      is_done = false;
      if (out.size() == tasks_max) break;
      out.push_back({it.key, std::move(id), it.of.generation(), to, to ? *address_of_(to) : "",
                     stamp, is_unwritten && disk->base().empty() ? disk->bytes() : 0, disk->pool(),
                     differences_in(*disk, 0), disk->has_more_differences()});
    }
    return is_done;
  }
  void confirm_check(const item& it) {
    const auto wanted = it.disks.front()->check();
    if (wanted == it.of.generation() && replica_on(it.replicas, self_)->checked() != wanted)
      propose(it.of, pb::CopiesChange::CHECKED, self_);
  }
  void verify(const item& it) {
    const auto& wanted = it.of.verifying();
    if (!wanted.uses_checksums() || !it.of.trash_key.empty() ||
        first_in_sync(it, {it.of.vm ? it.of.vm->node() : 0}, pb::Disk::DAMAGED) != self_ ||
        std::ranges::any_of(it.disks, &pb::Disk::has_rollback))
      return;
    proposal all{.what = change::verify, .generation = it.of.generation(), .verify = wanted.id()};
    for (std::uint32_t index = 0; index < it.disks.size(); ++index) {
      auto task = verification_of(it, index);
      if (task.others.empty()) return;
      const auto known = it.known.verified.find(task.disk);
      if (known == it.known.verified.end() || known->second.verify != wanted.id()) {
        if (verifications_.size() < tasks_max) verifications_.push_back(std::move(task));
        return;
      }
      add_result(all, known->second);
    }
    propose(it.of, pb::CopiesChange::VERIFY, self_);
    *changes_.back().mutable_verified() = change_of(all, {}, self_).verified();
  }
  [[nodiscard]] idle_task verification_of(const item& it, std::uint32_t index) const {
    const auto& disk = *it.disks[index];
    const auto& wanted = it.of.verifying();
    idle_task task{.key = it.key,
                   .disk = uuid_text(disk.id()),
                   .generation = it.of.generation(),
                   .verify = wanted.id(),
                   .index = index,
                   .repairs_damage = wanted.repairs_damage(),
                   .overwrites = wanted.repair_from() == self_.value(),
                   .is_open = it.of.vm ? it.of.vm->disks_open() : it.of.detached->open()};
    for (const auto& c : disk.copies())
      if (const node_id node{c.node()}; node == self_)
        task.stamp = c.stamp();
      else if (is_in_sync(c) && is_up(c.node()))
        task.others.push_back({.node = node, .stamp = c.stamp(), .address = *address_of_(node)});
    for (const auto& c : disk.copies())
      if (c.node() != self_.value() && (is_in_sync(c) || c.stamp() != 0)) ++task.others_with_data;
    // A disk that was never written to may have no file yet.
    if (task.stamp == 0 && disk.format().empty()) task.fresh_bytes = disk.bytes();
    task.pool = disk.pool();
    return task;
  }
  void propose(const subject& s, pb::CopiesChange::What what, node_id replica) {
    changes_.push_back(s.change(what, self_, replica));
  }

  const node_id self_;
  const address_fn& address_of_;
  const usability_fn& usability_of_;
  std::vector<idle_task> checks_;
  std::vector<idle_task> copies_;
  std::vector<idle_task> verifications_;
  std::vector<pb::CopiesChange> changes_;
};

bool idle_replicas::replace(const std::string& key, subject now) {
  const auto is_here = [&](const disk_replicas& all) { return replica_on(all, self_) != nullptr; };
  // A VM's only replica has no target, and nothing could replace it.
  const bool is_local =
      now.vm ? now.vm->disks(0).copies_size() > 1 && is_here(now.vm->disks(0).copies())
             : now.detached && is_here(now.detached->disk().copies());
  if (!is_local) return subjects_.erase(key) != 0;
  subjects_[key] = std::move(now);
  return true;
}

bool idle_replicas::put(const std::string& key, std::shared_ptr<const pb::NamedDisk> disk) {
  return replace(key, {.detached = std::move(disk)});
}

bool idle_replicas::put(vm_id id, std::shared_ptr<const pb::Vm> vm) {
  if (vm && !has_idle_disks(*vm)) vm = nullptr;
  return replace("of VM " + to_string(id), {.vm = std::move(vm)});
}

bool idle_replicas::put(const std::vector<std::shared_ptr<const pb::DeletedVm>>& trash) {
  const auto erased =
      std::erase_if(subjects_, [](const auto& s) { return !s.second.trash_key.empty(); });
  for (const auto& deleted : trash)
    if (can_copy_disks(deleted->vm()))
      replace("of deleted VM " + std::to_string(deleted->vm().id()),
              {.vm = {deleted, &deleted->vm()}, .trash_key = deleted->key()});
  return erased != 0 || !trash.empty();
}

void idle_replicas::finish(const idle_task& task, bool unfit) {
  auto& known = results_[task.key];
  if (task.generation < known.generation) return;
  if (task.generation > known.generation) known = {.generation = task.generation};
  known.unfit = known.unfit || unfit;
  if (!unfit || !task.to) known.done.emplace(task.disk, task.to);
}

std::optional<pb::CopiesChange> idle_replicas::report(const idle_task& task,
                                                      const idle_progress& progress) {
  const auto found = subjects_.find(task.key);
  if (found == subjects_.end() || found->second.generation() != task.generation) return {};
  if (progress.verified) {
    finish(task, false);
    results_[task.key].verified[task.disk] = *progress.verified;
    return {};
  }
  const auto disks = found->second.disks();
  const auto* target = replica_on(disks.front()->copies(), task.to);
  if (!progress.failure.empty() && (target == nullptr || target->failing_ms() != 0)) return {};
  auto out = found->second.change(pb::CopiesChange::PROGRESS, self_, task.to);
  out.set_failure(progress.failure);
  out.set_percent(progress.percent);
  out.set_seconds_left(progress.seconds_left);
  out.set_discarded_map(progress.discarded_map);
  if (task.verify != 0) {
    out.set_what(pb::CopiesChange::VERIFY);
    out.set_percent((100 * task.index + progress.percent) / static_cast<unsigned>(disks.size()));
    out.mutable_verified()->set_id(task.verify);
  }
  return out;
}

idle_replicas::plan idle_replicas::next(const address_fn& address_of,
                                        const usability_fn& usability_of) {
  std::erase_if(results_, [this](const auto& r) {
    const auto found = subjects_.find(r.first);
    return found == subjects_.end() || found->second.generation() != r.second.generation;
  });
  planner out{self_, address_of, usability_of};
  const results none;
  for (const auto& [key, s] : subjects_) {
    const auto known = results_.find(key);
    out.visit(key, s, known == results_.end() ? none : known->second);
  }
  return out.take();
}

std::set<std::string> idle_replicas::detached_ids() const {
  std::set<std::string> out;
  for (const auto& [key, s] : subjects_)
    if (s.detached) out.insert(uuid_text(s.detached->disk().id()));
  return out;
}

}  // namespace blixard::replication
