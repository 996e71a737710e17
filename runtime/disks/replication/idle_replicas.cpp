#include "runtime/disks/replication/idle_replicas.hpp"

#include <algorithm>
#include <iterator>

#include "messages/domain/idle_disks.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/uuid.hpp"
#include "runtime/base/faults/injected_replication_bugs.hpp"
#include "runtime/disks/replication/entries.hpp"

namespace blixard::replication {
namespace {

/// Adds the result for one disk to that for its VM.
void add_result(proposal& all, const proposal& disk) {
  all.unreadable += disk.unreadable;
  all.rewritten += disk.rewritten;
  all.differences.insert(all.differences.end(), disk.differences.begin(), disk.differences.end());
  all.has_more_damage = all.has_more_damage || disk.has_more_damage;
  all.has_doubts = all.has_doubts || disk.has_doubts;
  if (disk.judged) {
    auto sum = all.judged.value_or(judged_blocks{});
    for (const auto count :
         {&judged_blocks::by_majority, &judged_blocks::by_default, &judged_blocks::need_choice,
          &judged_blocks::need_stop, &judged_blocks::lost})
      sum.*count += (*disk.judged).*count;
    all.judged = sum;
  }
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
    const bool is_checked = schedule(it, {}, false, checks_);
    if (is_checked && !known.unfit) {
      confirm_check(it);
      verify(it);
    }
    if (source_of(it) != self_) return;
    const auto is_unclaimed = [&](const auto& c) {
      const bool is_marked = c.state() == pb::Disk::COPY_REWRITTEN;
      return is_target(c) &&
             (s.vm ? s.vm->resync_node() != self_.value() || !is_marked : !is_marked);
    };
    for (const auto& c : it.replicas)
      if (is_unclaimed(c) && is_checked && !known.unfit && claim(it, c)) return;
    for (const auto& c : it.replicas)
      if (is_target(c) && !is_unclaimed(c) && schedule(it, node_id{c.node()}, false, copies_))
        propose_result(it, change::in_sync, node_id{c.node()});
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
    return !is_in_sync(c) && is_up(c.node()) && turn_of(c, self_) != turn_state::waiting;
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
  /// An out-of-date replica is the last resort for `vm start --accept-loss` until it is claimed, so
  /// what is to replace it is read first. Returns true if the claim is proposed.
  bool claim(const item& it, const pb::Disk::Copy& c) {
    const bool is_complete = c.state() == pb::Disk::COPY_OUT && c.stamp() != 0 &&
                             !injected(replication_bug::spoils_before_reading);
    if ((is_complete && !schedule(it, node_id{c.node()}, true, copies_)) ||
        copies_.size() + changes_.size() >= tasks_max)
      return false;
    propose_result(it, change::rewrite, node_id{c.node()});
    return true;
  }

  /// Such a disk follows the VM's other disks without a task (can_copy_disks()).
  [[nodiscard]] static bool lacks_file(const item& it, std::uint32_t index) {
    return it.of.vm && awaits_its_image(*it.disks[index]);
  }

  [[nodiscard]] idle_task task_for(const item& it, std::uint32_t index) const {
    const auto& disk = *it.disks[index];
    const auto* own = replica_on(disk.copies(), self_);
    idle_task task{.key = it.key,
                   .disk = uuid_text(disk.id()),
                   .generation = it.of.generation(),
                   .stamp = own == nullptr || is_unstamped(disk) ? 0 : own->stamp(),
                   .pool = disk.pool(),
                   .index = index,
                   .is_suspended = it.of.vm && it.of.vm->has_suspension(),
                   .undone_from = uuid_text(disk.undone_from())};
    if (!task.undone_from.empty() && !disk.saved().empty())
      task.saved_ms = disk.saved(0).time_ms();
    else if (task.stamp == 0 && disk.format().empty() && disk.base().empty())
      task.fresh_bytes = disk.bytes();  // it may have no file yet
    return task;
  }

  [[nodiscard]] decision rules_for(const item& it, std::uint32_t index,
                                   const pb::Verifying& wanted) const {
    auto out = decision_of(*it.disks[index], index, wanted);
    out.open = it.of.vm ? it.of.vm->disks_open() : it.of.detached->open();
    for (auto& c : out.replicas)
      if (const auto* address = address_of_(c.node)) c.address = *address;
    return out;
  }

  /// Adds the tasks that check the disks, or copy them if `to` is set. Returns true if all are
  /// done.
  bool schedule(const item& it, node_id to, bool only_reads, std::vector<idle_task>& out) const {
    bool is_done = true;
    for (std::uint32_t index = 0; index < it.disks.size(); ++index) {
      auto task = task_for(it, index);
      const bool is_blank =
          task.stamp == 0 && it.disks[index]->format().empty() && task.undone_from.empty();
      if (lacks_file(it, index) || (!to && is_blank) ||
          it.known.done.contains({task.disk, to, only_reads}))
        continue;
      is_done = false;
      if (out.size() == tasks_max) break;
      if (to) {
        task.to = to;
        task.address = *address_of_(to);
        task.rules = rules_for(it, index, {});
        task.only_reads = only_reads;
        task.turn = turn_of(*replica_on(it.replicas, to), self_);
        task.bandwidth = {replica_on(it.replicas, to)->turn().bandwidth()};
      }
      out.push_back(std::move(task));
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
    if (!wanted.uses_checksums() ||
        first_in_sync(it, {it.of.vm ? it.of.vm->node() : 0}, pb::Disk::DAMAGED) != self_ ||
        std::ranges::any_of(it.disks, &pb::Disk::has_rollback))
      return;
    const auto is_comparable = [this](const auto& c) { return is_in_sync(c) && is_up(c.node()); };
    if (std::ranges::count_if(it.replicas, is_comparable) < 2 && !wanted.may_be_alone()) return;
    for (std::uint32_t index = 0; index < it.disks.size(); ++index) {
      if (lacks_file(it, index)) continue;
      auto task = task_for(it, index);
      const auto known = it.known.found.find({task.disk, {}});
      if (known != it.known.found.end() && known->second.verify == wanted.id()) continue;
      task.rules = rules_for(it, index, wanted);
      if (verifications_.size() < tasks_max) verifications_.push_back(std::move(task));
      return;
    }
    propose_result(it, change::verify, {});
  }

  /// Proposes a change with what the tasks for that target have found in all disks.
  void propose_result(const item& it, change what, node_id to) {
    proposal all{.what = what, .verify = it.of.verifying().id()};
    for (const auto* disk : it.disks)
      if (const auto one = it.known.found.find({uuid_text(disk->id()), to});
          one != it.known.found.end())
        add_result(all, one->second);
    const auto found = change_of(all, {}, self_);
    propose(it.of, found.what(), to ? to : self_);
    changes_.back().MergeFrom(found);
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
  // A VM's only replica has no target, and nothing could replace it. It can only be verified.
  const bool is_local =
      now.vm ? (now.vm->disks(0).copies_size() > 1 || now.vm->verifying().may_be_alone()) &&
                   is_here(now.vm->disks(0).copies())
             : now.detached && is_here(now.detached->disk().copies());
  if (!is_local) return subjects_.erase(key) != 0;
  subjects_[key] = std::move(now);
  return true;
}

bool idle_replicas::put(const std::string& key, std::shared_ptr<const pb::NamedDisk> disk) {
  return replace(key, {.detached = std::move(disk)});
}

bool idle_replicas::put(vm_id id, std::shared_ptr<const pb::Vm> vm) {
  if (vm && !has_idle_disks(*vm, limits::level)) vm = nullptr;
  return replace("of VM " + to_string(id), {.vm = std::move(vm)});
}

bool idle_replicas::put(const std::vector<std::shared_ptr<const pb::DeletedVm>>& trash) {
  const auto erased =
      std::erase_if(subjects_, [](const auto& s) { return !s.second.trash_key.empty(); });
  for (const auto& deleted : trash)
    if (can_copy_disks(deleted->vm(), limits::level))
      replace("of deleted VM " + std::to_string(deleted->vm().id()),
              {.vm = {deleted, &deleted->vm()}, .trash_key = deleted->key()});
  return erased != 0 || !trash.empty();
}

void idle_replicas::finish(const idle_task& task, bool unfit) {
  auto& known = results_[task.key];
  if (task.generation < known.generation) return;
  if (task.generation > known.generation) known = {.generation = task.generation};
  known.unfit = known.unfit || unfit;
  if (!unfit || !task.to) known.done.emplace(task.disk, task.to, task.only_reads);
}

std::optional<pb::CopiesChange> idle_replicas::report(const idle_task& task,
                                                      const idle_progress& progress) {
  const auto found = subjects_.find(task.key);
  if (found == subjects_.end() || found->second.generation() != task.generation) return {};
  if (progress.result) {
    finish(task, false);
    results_[task.key].found[{task.disk, task.to}] = *progress.result;
    return {};
  }
  const auto disks = found->second.disks();
  const auto* target = replica_on(disks.front()->copies(), task.to);
  if (!progress.failure.empty() && (target == nullptr || target->failing_ms() != 0)) return {};
  auto out = found->second.change(pb::CopiesChange::PROGRESS, self_, task.to);
  out.MergeFrom(change_of({.what = change::progress, .turn = progress.turn}, {}, self_));
  out.set_failure(progress.failure);
  out.set_percent(progress.percent);
  out.set_seconds_left(progress.seconds_left);
  out.set_discarded_map(progress.discarded_map);
  if (task.rules.verify != 0) {
    out.set_what(pb::CopiesChange::VERIFY);
    out.set_percent((100 * task.index + progress.percent) / static_cast<unsigned>(disks.size()));
    out.mutable_verified()->set_id(task.rules.verify);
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
