#include "tests/sim/models/task_model.hpp"

#include <algorithm>
#include <utility>

#include "messages/proto.hpp"
#include "runtime/state/core/inventory.hpp"
#include "tests/sim/failure.hpp"

namespace blixard::sim {
namespace {

bool should_run_and_does_not(const state::machine& m, vm_id id) {
  const auto vm = m.vm(id);
  return vm && vm->desired() == pb::DESIRED_RUNNING && vm->phase() != pb::PHASE_RUNNING &&
         vm->disks().empty();
}

constexpr std::size_t vms_max = 1000;  // more than any seed creates

}  // namespace

std::string vm_due_to_migrate(const state::machine& m) {
  for (const auto& vm : m.vms_after({}, vms_max)) {
    const auto here = m.node(node_id{vm->node()});
    if (!here || !vm->disks().empty() || vm->has_suspension()) continue;
    bool is_due = false;
    m.inventory()->nodes.for_each([&](const state::node_usage& n) {
      const auto& to = *n.info;
      const bool is_home = to.returning() && std::ranges::count(to.drained(), vm->id()) != 0;
      is_due = is_due || (to.id() != vm->node() && to.state() == pb::NODE_READY &&
                          (here->draining() || is_home));
    });
    if (is_due) return vm->spec().name() + " on node " + std::to_string(vm->node());
  }
  return {};
}

void task_model::applied(const entry& e, const pb::Answer& answer, const state::machine& after) {
  if (e.index <= last_) return;
  last_ = e.index;
  pb::Command c;
  if (e.kind == entry_kind::normal && parse(c, e.data) && answer.error() == 0)
    take(c, e.index, answer);
  std::erase_if(running_, [&](const auto& each) {
    const auto node = after.node(each.second.node);
    return node->incarnation() != each.second.incarnation || node->state() == pb::NODE_DOWN ||
           node->state() == pb::NODE_LEFT;
  });
  compare(after);
  check_drains(after);
}

void task_model::take(const pb::Command& c, log_index index, const pb::Answer& answer) {
  if (c.has_task_begin()) {
    const auto& task = c.task_begin().task();
    const auto id = answer.tasks().items(0).id();
    const auto known = ids_.try_emplace(task.vm(), index.value());
    if (known.first->second != id)
      throw failure("one task per job", "job " + task.vm() + " is task " +
                                            std::to_string(known.first->second) + " and task " +
                                            std::to_string(id));
    if (known.second) running_[id] = {node_id{task.node()}, task.incarnation()};
  } else if (c.has_task_cancel()) {
    if (const auto it = running_.find(c.task_cancel()); it != running_.end())
      it->second.cancelled = true;
  } else if (c.task_say().ended()) {
    running_.erase(c.task_say().id());
  } else if (c.has_image_add() && answer.images().items(0).created_index() == index.value()) {
    const auto& name = c.image_add().image().files(0).disk();
    const auto it = running_.find(ids_[name]);
    if (it == running_.end() || it->second.cancelled)
      throw failure("cancel or end", "job " + name + " has added its image at index " +
                                         to_string(index) + ", after its task had ended");
    running_.erase(it);
  }
}

void task_model::check_drains(const state::machine& after) {
  after.inventory()->nodes.for_each([&](const state::node_usage& n) {
    const auto& node = *n.info;
    const auto wrong = [&](const char* what) {
      return failure("drains end", "the drain of node " + to_string(n.id) + what);
    };
    if (node.evacuating() && node.state() != pb::NODE_CORDONED && node.lease_seconds() == 0)
      throw wrong(" has outlived the shutdown of its host");
    if (node.has_drain() && node.draining() == node.returning())
      throw wrong(" has finished, but is still listed as a task");
    if (node.returning() && node.drained().empty())
      throw wrong(" is returning VMs, but has none to return");
    check_bound(after, node);
    const auto here = after.vms_on(n.id);
    const bool is_empty = here.empty() && n.allocated.disk_bytes == 0;
    auto& had = drained_[n.id];
    const bool is_awaited =
        std::ranges::any_of(had, [&](vm_id id) { return should_run_and_does_not(after, id); });
    if (!node.draining()) {
      had.clear();
    } else if (!node.has_drain()) {
      if (!had.empty() && (!is_empty || is_awaited))
        throw wrong(" is done, but one of its VMs is not running elsewhere");
      had.clear();
    } else if (node.drain().index() == last_.value()) {
      for (const auto& vm : here) had.insert(vm_id{vm->id()});
    } else if (is_empty && std::ranges::all_of(node.drained(), [&](std::uint64_t id) {
                 const auto vm = after.vm(vm_id{id});
                 return !vm || (vm->phase() == pb::PHASE_RUNNING && !vm->spec().has_health());
               })) {
      throw wrong(" has finished, but is still listed as a task");
    }
  });
}

/// Lowering the limit cancels no migration, so only an increase beyond the limit is a violation.
void task_model::check_bound(const state::machine& after, const pb::Node& node) {
  std::size_t moving = 0;
  if (node.has_drain())
    for (const auto& vm : after.vms_after({}, vms_max))
      if (vm->move_to() != 0 && vm->move().part_of() == node.drain().index()) ++moving;
  const auto& set = after.settings();
  const std::size_t allowed = set.has_moves_at_once() ? set.moves_at_once() : 2;
  if (moving > std::max(allowed, std::exchange(moving_[node_id{node.id()}], moving)))
    throw failure("drains are bounded", std::to_string(moving) + " VMs are migrating for node " +
                                            std::to_string(node.id()) + " at index " +
                                            to_string(last_));
}

void task_model::compare(const state::machine& after) const {
  pb::Query q;
  q.mutable_task_list()->set_only_jobs(true);
  after.inventory()->nodes.for_each([&](const state::node_usage& n) {  // query as root on a member
    if (!n.info->removed() && n.info->state() != pb::NODE_LEFT)
      q.mutable_who()->set_node(n.id.value());
  });
  const auto listed = after.answer(q);
  const auto is_same = [](const pb::Task& task, const auto& each) {
    return task.id() == each.first && task.cancelled() == each.second.cancelled;
  };
  const auto& tasks = listed.tasks().items();
  if (!std::equal(tasks.begin(), tasks.end(), running_.begin(), running_.end(), is_same))
    throw failure("tasks match the log", std::to_string(running_.size()) + " jobs run at index " +
                                             to_string(last_) + ", but the state has " +
                                             listed.tasks().ShortDebugString());
}

bool task_model::has_job_of(log_index then) const {
  return !running_.empty() && running_.begin()->first <= then.value();
}

}  // namespace blixard::sim
