// Implements `task list` and `task show` on a consistent view of the state (tasks.hpp).
//
// There is no index of all tasks. The listing scans node jobs, nodes, VMs and disks in small steps
// (listing.hpp), and keeps the first page of results, ordered by pb::Task.key.
#include <algorithm>
#include <iterator>
#include <map>
#include <numeric>
#include <optional>
#include <ranges>
#include <string>
#include <utility>
#include <vector>

#include "messages/domain/drains.hpp"
#include "messages/domain/idle_disks.hpp"
#include "messages/domain/rebuild_turns.hpp"
#include "messages/domain/verification.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "runtime/describe/tasks.hpp"
#include "runtime/state/core/node_names.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/replica_gate.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/placement/replica_placement.hpp"
#include "runtime/state/rules/cluster/drains.hpp"
#include "runtime/state/rules/cluster/maintenance.hpp"
#include "runtime/state/rules/cluster/tasks.hpp"
#include "runtime/state/rules/data/detached_replicas.hpp"
#include "runtime/state/rules/data/images.hpp"
#include "runtime/state/rules/network/services.hpp"
#include "runtime/state/rules/vm/suspension.hpp"
#include "runtime/state/rules/workflows/workflows.hpp"

namespace blixard::state {
namespace {

constexpr std::size_t waits_named_max = 10;
/// Once one of a drain's VMs can leave, the planner checks at most this many for a target. Each
/// check takes 28 us.
constexpr int plans_per_drain_max = 64;
constexpr std::size_t finished_listed = 20;  // unless the query has a limit

void copy_task_origin(const pb::Begun& begun, pb::Task& task) {
  task.set_id(begun.index());
  task.set_by(begun.by());
  task.set_since_ms(begun.time_ms());
  task.set_part_of(begun.part_of());
  if (task.id() != 0) task.set_key(task_key(task.id()));
}

/// Capped at 99, because a task that is still listed has not finished.
std::uint32_t percent_of(std::uint64_t done, std::uint64_t total) {
  const auto whole = static_cast<double>(done) * 100 / static_cast<double>(total);
  return static_cast<std::uint32_t>(std::min(whole, 99.0));
}

void add_progress_of(const pb::Disk::Copy& copy, pb::Task& task) {
  task.set_percent(percent_of(copy.percent(), 100));
  task.set_seconds_left(copy.seconds_left());
  if (waits_for_turn(copy)) *task.add_waits() = make_reason(reason::HAS_ITS_TURN);
}

pb::Task resync_task_of(const std::string& tenant, const std::string& name,
                        const pb::Disk::Copy& copy) {
  pb::Task out;
  out.set_key("copy/" + tenant + "/" + name + "/" + std::to_string(copy.node()));
  out.set_kind(pb::Task::COPY);
  out.set_tenant(tenant);
  out.set_to(copy.node());
  out.set_since_ms(copy.since_ms());
  return out;
}

/// Returns true if the VM's guest is running.
bool has_guest(const pb::Vm& vm) {
  return vm.phase() == pb::PHASE_STARTING || vm.phase() == pb::PHASE_RUNNING ||
         vm.phase() == pb::PHASE_PAUSED;
}

bool can_move_replicas(const inventory& in, const pb::Vm& vm) {
  return has_guest(vm) || replicas_can_change(vm, in.level);
}

/// Collects a drain's progress and what it is waiting for. Items that need an operator come first.
class drain_progress {
 public:
  explicit drain_progress(const node_usage& node)
      : task_(drain_task_of(*node.info)), keeps_replicas_(node.info->keeps_replicas()) {
    unfinished_vms_ = task_.back() || keeps_replicas_ ? 0 : vm_count_on(node);
    vms_ = node.info->drain().vms();
  }

  /// Adds a VM that is on the node or waiting for it.
  void add_present(const inventory& in, const pb::Vm& vm) {
    if (keeps_replicas_ && (vm.node() == 0 || !needs_its_host(vm))) return;
    if (keeps_replicas_) ++unfinished_vms_;
    if (vm.node() == 0 && is_healthy(*in.find(node_id{task_.node()})->info) &&
        can_move_replicas(in, vm))
      add_replica_of(in, vm);
    else if (vm.node() == 0)
      add(urgency::stuck, vm,
          vm.desired() == pb::DESIRED_STOPPED ? make_reason(reason::COPY_IS_HERE, {1})
                                              : make_reason(reason::DISK_AWAY, {task_.node()}));
    else if (vm.move_to() != 0)
      add(urgency::in_progress, vm, make_reason(reason::IS_MOVING, {vm.move_to()}));
    else if (vm.desired() == pb::DESIRED_DELETED)
      add(urgency::in_progress, vm, make_reason(reason::IS_ENDING, {vm.node()}));
    else
      add_pending_migration(vm, plans_++ < plans_per_drain_max || !can_progress_ ||
                                        !node_binding_text(vm, in.level).empty()
                                    ? drain_target_of(in, vm).stays
                                    : reason{});
  }
  /// Adds a VM from pb::Node.drained.
  void add_drained_vm(const inventory& in, const pb::Node& node, const pb::Vm& vm) {
    const bool is_here = reserved_node_of(vm) == node_id{node.id()};
    if (!task_.back() && is_here && (!keeps_replicas_ || vm.node() != 0))
      return;  // add_present() reports this VM
    const bool has_migrated = !task_.back() || is_here || vm.node() == 0;
    if (has_migrated && !is_awaited(node, vm)) return;
    ++unfinished_vms_;
    if (has_migrated)
      add(vm.phase() == pb::PHASE_FAILED ? urgency::stuck : urgency::in_progress, vm,
          awaited_reason(vm));
    else if (vm.move_to() != 0)
      add(urgency::in_progress, vm, make_reason(reason::IS_MOVING, {vm.move_to()}));
    else
      add_pending_migration(vm, node.state() == pb::NODE_READY && plans_++ < plans_per_drain_max
                                    ? return_blocker(in, vm, node_id{node.id()})
                                    : reason{});
  }
  /// Adds a VM that is on another node but has a replica on this one.
  void add_replica_of(const inventory& in, const pb::Vm& vm) {
    if (keeps_replicas_) return;
    if (has_known_damage(vm) &&
        hindrance_to_drop(in, vm, node_id{task_.node()}) == hindrance::last_good_block)
      return add(urgency::stuck, vm, make_reason(reason::COPY_IS_HERE, {0, 1}));
    if (!can_move_replicas(in, vm))
      return add(urgency::stuck, vm, make_reason(reason::COPY_IS_HERE, {1}));
    const bool has_place = has_extra_replica(vm) || vm.move_to() != 0 ||
                           (can_progress_ && plans_++ >= plans_per_drain_max) ||
                           node_for_replica(in, vm);
    add(has_place ? urgency::in_progress : urgency::stuck, vm,
        has_place ? make_reason(reason::COPY_IS_HERE, {0})
                  : make_reason(reason::COPY_IS_HERE, {0, 0, 1}));
  }
  void add_present(const inventory& in, const pb::NamedDisk& disk) {
    if (keeps_replicas_) return;
    const auto& replicas = disk.disk().copies();
    const bool has_place = !std::ranges::all_of(replicas, is_in_sync) ||
                           std::cmp_greater(replicas.size(), std::max(disk.copies(), 1U)) ||
                           can_add_detached_replica(in, disk);
    add(has_place ? urgency::in_progress : urgency::stuck,
        make_reason(reason::WAITS_FOR_DISK, {}, {tenant_of_disk(disk), disk.disk().name()}));
  }
  void add_address() {
    add(urgency::in_progress, make_reason(reason::RELEASES_ADDRESS, {task_.node()}));
  }
  void add_snapshot(const std::string& name) {
    add(urgency::in_progress, make_reason(reason::WAITS_FOR_SNAPSHOT, {}, {name}));
  }

  [[nodiscard]] bool is_return() const noexcept { return task_.back(); }
  [[nodiscard]] pb::Task task() const {
    pb::Task out = task_;
    out.set_vms(std::max(unfinished_vms_, vms_));
    out.set_vms_done(out.vms() - unfinished_vms_);
    out.set_is_stuck(!can_progress_ && !waits_.empty());
    if (out.vms() != 0) out.set_percent(percent_of(out.vms_done(), out.vms()));
    return out;
  }
  void copy_waits(pb::Task& to) const {
    for (const auto& each : waits_) *to.add_waits() = each.second;
  }

 private:
  enum class urgency : std::uint8_t { stuck, in_progress, later };

  void add_pending_migration(const pb::Vm& vm, const reason& stays) {
    if (stays.code() == reason::NOTHING)
      add(urgency::later, vm, make_reason(reason::HAS_ITS_TURN));
    else
      add(urgency::stuck, vm, stays);
  }
  void add(urgency how, const pb::Vm& vm, const reason& why) {
    const auto& spec = vm.spec();
    add(how, because(make_reason(reason::WAITS_FOR_VM, {}, {spec.tenant(), spec.name()}), why));
  }
  void add(urgency how, reason why) {
    can_progress_ = can_progress_ || how != urgency::stuck;
    waits_.emplace(how, std::move(why));
    if (waits_.size() <= waits_named_max) return;
    waits_.erase(std::prev(waits_.end()));
    task_.set_more_waits(task_.more_waits() + 1);
  }

  pb::Task task_;
  bool keeps_replicas_;
  std::multimap<urgency, reason> waits_;
  std::uint64_t vms_ = 0;             // number of VMs when the drain began
  std::uint64_t unfinished_vms_ = 0;  // VMs that have not migrated or are not running yet
  int plans_ = 0;
  bool can_progress_ = false;
};

/// Returns true if `task` is what the running step of the workflow waits for.
bool is_work_of(const pb::TaskStep& step, std::uint64_t workflow, const pb::Task& task) {
  if (runs_job(step)) return task.part_of() == workflow && task.step() == step.number();
  if (step.kind() == pb::TaskStep::DRAIN)
    return task.kind() == pb::Task::DRAIN && task.node() == step.node();
  return (task.kind() == pb::Task::MOVE || task.kind() == pb::Task::COPY) &&
         task.tenant() == step.tenant() && task.vm() == step.vm() && task.to() == step.node();
}

class task_listing final : public chunked_listing {
 public:
  task_listing(const machine::tables& t, const pb::Query& q, list_options options)
      : chunked_listing(pb::Answer::kTasksFieldNumber, page_size_for(q.task_list().limit())),
        rows_(std::get<task_table>(t.all).items()),
        images_(std::get<image_table>(t.all).items()),
        services_(std::get<service_table>(t.all).items()),
        steps_(std::get<step_table>(t.all).items()),
        all_(t.vms_and_nodes.frozen()),
        names_(names_of(all_.inventory)),
        q_(q.task_list()),
        id_(q.task_show()),
        options_(std::move(options)) {
    if (q_.only_jobs()) return;
    if (const auto* m = running_maintenance(t)) offer(maintenance_task_of(*m));
    std::get<workflow_table>(t.all).items().for_each([&](const workflow_table::item& i) {
      if (!matches_filter(i.message->task())) return;
      auto& task = workflows_.emplace_back(i.message->task());
      for (const auto number : i.message->running())
        *task.add_steps() = *find_step(t, task.id(), number);
    });
    if (q.with_finished() && q_.after().empty()) add_finished(std::get<finished_table>(t.all));
  }

  bool proceed() override {
    begin_step();
    if (at_ == stage::jobs && scan(rows_, row_, &task_listing::visit_job))
      at_ = q_.only_jobs() || (id_ != 0 && is_found()) ? stage::workflows : stage::nodes;
    if (at_ == stage::nodes && scan(all_.inventory.nodes, node_, &task_listing::visit_node))
      at_ = stage::vms;
    if (at_ == stage::vms && scan(all_.vms, vm_, &task_listing::visit_vm)) at_ = stage::disks;
    if (at_ == stage::disks && scan(all_.disks.items, disk_, &task_listing::visit_disk)) {
      for (const auto& each : drains_) visit_drain(each.second);
      at_ = stage::workflows;
    }
    if (at_ == stage::workflows) {
      for (auto& task : std::exchange(workflows_, {})) visit_workflow(std::move(task));
      encode_finished();
      at_ = stage::answer;
    }
    return at_ != stage::answer || encode_next_tasks();
  }

 private:
  enum class stage : std::uint8_t { jobs, nodes, vms, disks, workflows, answer };

  /// Returns true if the task with `id_` needs nothing from the nodes, VMs and disks.
  [[nodiscard]] bool is_found() const {
    return !found_.empty() ||
           (!workflows_.empty() && std::ranges::all_of(workflows_[0].steps(), [](const auto& step) {
             return runs_job(step) || step.node() == 0;
           }));
  }

  void add_finished(const finished_table& all) {
    all.items().for_each([&](const finished_table::item& i) {
      const auto& task = i.message->task();
      if (id_ == 0 ? matches_filter(task) : task.id() == id_ || task.part_of() == id_)
        finished_.push_back(i.message);
    });
    std::ranges::sort(finished_, std::greater{}, [](const auto& row) {
      return std::string_view{row->key()}.substr(row->key().find('/'));
    });
    if (id_ == 0) {
      const auto most = q_.limit() == 0 ? finished_listed : page_size_for(q_.limit());
      finished_.resize(std::min(finished_.size(), most));
    } else if (const auto it = std::ranges::find(finished_, id_,
                                                 [](const auto& row) { return row->task().id(); });
               it != finished_.end()) {
      offer((*it)->task());
    }
  }

  void visit_workflow(pb::Task task) {
    task.set_percent(percent_of(task.steps_done(), task.step_count()));
    offer(std::move(task));
  }

  /// Gives the task with `id_` all its steps. Those of a drain are its finished migrations.
  void add_steps(pb::Task& task) const {
    const auto running = std::move(*task.mutable_steps());
    task.clear_steps();
    for (const auto* step : steps_of(steps_, id_)) {
      const auto known = std::ranges::find(running, step->number(), &pb::TaskStep::number);
      *task.add_steps() = known != running.end() ? *known : *step;
    }
    if (task.step_count() != 0) return;
    for (const auto& row : finished_ | std::views::reverse)
      if (const auto& part = row->task(); part.part_of() == id_) {
        auto& step = *task.add_steps();
        step.set_state(part.state());
        *step.mutable_work() = part;
        if (part.has_failure()) *step.mutable_failure() = part.failure();
      }
  }

  void complete(pb::Task& task) const {
    if (id_ != 0) add_steps(task);
    if (const auto until_ms = task.ended_ms() != 0 ? task.ended_ms() : options_.now_ms;
        task.since_ms() != 0 && until_ms != 0)
      task.set_age_ms(
          static_cast<std::uint64_t>(std::max<std::int64_t>(until_ms - task.since_ms(), 0)));
    if (const auto until_ms = task.progress().idle_until_ms();
        until_ms > 0 && task.state() == pb::Task::RUNNING && options_.now_ms != 0)
      task.set_seconds_left(static_cast<std::uint32_t>(
          std::clamp<std::int64_t>((until_ms - options_.now_ms) / 1000, 1, UINT32_MAX)));
    describe::annotate(task, names_);
    if (id_ == 0) task.clear_steps();
  }

  void encode_finished() {
    if (id_ != 0) return;
    for (const auto& row : finished_) {
      pb::Task task = row->task();
      complete(task);
      out().add(pb::TaskItems::kFinishedFieldNumber, task.SerializeAsString());
    }
  }

  /// Scans the tree for one step, resuming at `from`. Returns true when it reaches the end.
  template <class Item, class Order, class Key>
  bool scan(const cow_tree<Item, Order>& tree, Key& from,
            void (task_listing::*observer)(const Item&)) {
    bool whole = true;
    tree.for_each_from(Key{from}, [&](const Item& item) {
      whole = may_visit();
      if (whole)
        (this->*observer)(item);
      else
        from = Order::key_of(item);
      return whole;
    });
    return whole;
  }

  void visit_job(const task_table::item& row) {
    pb::Task task = *row.message;
    if (const auto& p = task.progress(); p.total() != 0)
      task.set_percent(percent_of(p.done(), p.total()));
    add_node_wait_reason(task.node(), task);
    offer(std::move(task));
  }

  void visit_node(const node_usage& n) {
    const bool is_task = n.info->has_drain() || (evicts_replicas(*n.info) && !is_empty(n));
    if (!is_task || (workflows_.empty() && !matches_filter(drain_task_of(*n.info)))) return;
    auto& drain = drains_.emplace(n.id, drain_progress{n}).first->second;
    for (const auto id : n.info->drained())
      if (const auto* item = all_.vms.find(vm_id{id}))
        drain.add_drained_vm(all_.inventory, *n.info, *item->vm);
    if (is_releasing_address(services_, n.id)) drain.add_address();
    if (evicts_replicas(*n.info))
      for (const auto& name : snapshots_awaited_by_drain(all_.inventory, images_, n.id))
        drain.add_snapshot(name);
  }

  void visit_drain(const drain_progress& drain) {
    auto task = drain.task();
    add_node_wait_reason(task.node(), task);
    drain.copy_waits(task);
    offer(std::move(task));
  }

  void visit_vm(const vm_item& item) {
    const pb::Vm& vm = *item.vm;
    const node_id slot = reserved_node_of(vm);
    if (auto* drain = drain_on(slot)) drain->add_present(all_.inventory, vm);
    if (vm.move_to() != 0) visit_migration(vm);
    if (vm.has_verifying()) visit_verification(vm);
    if (vm.has_suspension() && vm.suspension().step() != pb::Suspension::SAVED)
      offer(suspension_task_of(vm));
    if (vm.disks().empty()) return;
    // A VM that was stopped before it created its disk has no file yet.
    const bool has_nothing_to_copy =
        vm.desired() == pb::DESIRED_DELETED ||
        (vm.desired() == pb::DESIRED_STOPPED && vm.disks(0).format().empty());
    for (const auto& copy : vm.disks(0).copies()) {
      if (auto* drain = drain_on(node_id{copy.node()}); drain && node_id{copy.node()} != slot)
        drain->add_replica_of(all_.inventory, vm);
      if (!is_in_sync(copy) && copy.node() != vm.move_to() && !has_nothing_to_copy)
        visit_replica(vm, copy);
    }
  }

  void visit_migration(const pb::Vm& vm) {
    auto task = migration_task_of(vm);
    add_node_wait_reason(vm.node(), task);
    add_node_wait_reason(vm.move_to(), task);
    const auto* copy = replica_on(vm, node_id{vm.move_to()});
    if (is_migrating_live(vm)) {
      const auto& sent = vm.moving().progress();
      const auto all = sent.total_bytes();
      if (all != 0) task.set_percent(percent_of(all - std::min(all, sent.left_bytes()), all));
      *task.add_waits() = make_reason(reason::SENDS_MEMORY, {vm.move_to()});
    } else if (copy == nullptr || is_in_sync(*copy)) {
      *task.add_waits() = make_reason(reason::IS_ENDING, {vm.node()});
    } else {
      add_progress_of(*copy, task);
      if (!can_move_replicas(all_.inventory, vm))
        *task.add_waits() = make_reason(reason::DOES_NOT_RUN);
      *task.add_waits() = make_reason(reason::LACKS_COPY, {vm.move_to()});
    }
    offer(std::move(task));
  }

  void visit_verification(const pb::Vm& vm) {
    auto task = verify_task_of(vm);
    task.set_percent(percent_of(vm.verifying().percent(), 100));
    add_node_wait_reason(vm.node(), task);
    if (!has_guest(vm) &&
        !(vm.verifying().uses_checksums() && has_idle_disks(vm, all_.inventory.level)))
      *task.add_waits() = make_reason(reason::DOES_NOT_RUN);
    offer(std::move(task));
  }

  void visit_replica(const pb::Vm& vm, const pb::Disk::Copy& copy) {
    auto task = replica_task_of(vm, copy);
    add_progress_of(copy, task);
    add_node_wait_reason(copy.node(), task);
    if (!can_move_replicas(all_.inventory, vm))
      *task.add_waits() = make_reason(reason::DOES_NOT_RUN);
    offer(std::move(task));
  }

  void visit_disk(const disk_table::item& item) {
    const pb::NamedDisk& disk = *item.message;
    for (const auto& copy : disk.disk().copies()) {
      if (auto* drain = drain_on(node_id{copy.node()})) drain->add_present(all_.inventory, disk);
      if (is_in_sync(copy) || has_no_file_yet(disk)) continue;
      auto task = resync_task_of(tenant_of_disk(disk), disk.disk().name(), copy);
      task.set_name(disk.disk().name());
      task.set_node(disk.node());
      if (copy.percent() != 0) add_progress_of(copy, task);
      add_node_wait_reason(copy.node(), task);
      offer(std::move(task));
    }
  }

  [[nodiscard]] drain_progress* drain_on(node_id node) {
    const auto it = drains_.find(node);
    return it == drains_.end() || it->second.is_return() ? nullptr : &it->second;
  }

  /// Adds a wait reason to the task if the node is removed, down or unreachable.
  void add_node_wait_reason(std::uint64_t id, pb::Task& task) const {
    const auto* n = all_.inventory.find(node_id{id});
    if (n == nullptr) return;
    if (n->info->state() == pb::NODE_LEFT)
      *task.add_waits() = make_reason(reason::NODE_REMOVED, {id});
    else if (!is_healthy(*n->info))
      *task.add_waits() = make_reason(reason::NODE_DOWN, {id});
    else if (options_.observer && !is_responsive(*n->info, options_.observer(n->id)))
      *task.add_waits() = make_reason(reason::NODE_SILENT, {id});
  }

  [[nodiscard]] bool matches_filter(const pb::Task& task) const {
    const auto& kinds = q_.kinds();
    return sees(options_.caller_permissions, task) && (id_ == 0 || task.id() == id_) &&
           task.key() > q_.after() && (q_.tenant().empty() || task.tenant() == q_.tenant()) &&
           (q_.vm().empty() || task.vm() == q_.vm()) &&
           (q_.node() == 0 || task.node() == q_.node() || task.to() == q_.node()) &&
           (kinds.empty() || std::find(kinds.begin(), kinds.end(), task.kind()) != kinds.end());
  }

  /// Keeps one task more than fits on a page, to detect truncation.
  void offer(pb::Task task) {
    for (auto& workflow : workflows_)
      for (auto& step : *workflow.mutable_steps())
        if (is_work_of(step, workflow.id(), task)) *step.mutable_work() = task;
    if (!matches_filter(task)) return;
    auto key = task.key();
    found_.emplace(std::move(key), std::move(task));
    if (found_.size() > page_size_for(q_.limit()) + 1) found_.erase(std::prev(found_.end()));
  }

  /// Encodes the next tasks. Returns false when the response is complete.
  bool encode_next_tasks() {
    for (; !found_.empty(); found_.erase(found_.begin())) {
      if (!may_visit()) return true;
      auto& task = found_.begin()->second;
      complete(task);
      const auto bytes = task.ByteSizeLong();
      if (!has_capacity(bytes)) {
        out().add_varint(pb::TaskItems::kTruncatedFieldNumber, 1);
        out().add(pb::TaskItems::kNextFieldNumber, last_);
        return false;
      }
      task.SerializeWithCachedSizesToArray(add_item(bytes));
      last_ = task.key();
    }
    return false;
  }

  const task_table::tree rows_;
  const image_table::tree images_;
  const service_table::tree services_;
  const step_table::tree steps_;
  const fleet_copy all_;
  const describe::namer names_;
  const pb::TaskList q_;
  const std::uint64_t id_;
  const list_options options_;
  stage at_ = stage::jobs;
  // Where the next step resumes:
  std::string row_;
  node_id node_;
  vm_id vm_;
  std::string disk_;
  std::map<node_id, drain_progress> drains_;
  std::vector<pb::Task> workflows_;  // those that match, with their running steps
  std::vector<std::shared_ptr<const pb::FinishedTask>> finished_;  // newest first
  std::map<std::string, pb::Task> found_;                          // by key
  std::string last_;  // key of the last task in the response
};

}  // namespace

std::uint64_t vm_count_on(const node_usage& node) noexcept {
  return std::accumulate(node.vms.begin(), node.vms.end(), std::uint64_t{0});
}

bool is_empty(const node_usage& node) noexcept {
  return node.vms == phase_counts{} && node.allocated.in_all_pools() == 0;
}

pb::Task drain_task_of(const pb::Node& node) {
  pb::Task out;
  out.set_key("drain/" + std::to_string(node.id()));
  out.set_kind(pb::Task::DRAIN);
  out.set_node(node.id());
  out.set_back(node.returning());
  copy_task_origin(node.drain(), out);
  return out;
}

pb::Task migration_task_of(const pb::Vm& vm) {
  pb::Task out;
  out.set_key("move/" + vm.spec().tenant() + "/" + vm.spec().name());
  out.set_kind(pb::Task::MOVE);
  out.set_tenant(vm.spec().tenant());
  out.set_vm(vm.spec().name());
  out.set_node(vm.node());
  out.set_to(vm.move_to());
  copy_task_origin(vm.move(), out);
  return out;
}

pb::Task verify_task_of(const pb::Vm& vm) {
  pb::Task out;
  out.set_id(vm.verifying().id());
  out.set_key(task_key(out.id()));
  out.set_kind(pb::Task::VERIFY);
  out.set_by(vm.verifying().by());
  out.set_since_ms(vm.verifying().since_ms());
  out.set_tenant(vm.spec().tenant());
  out.set_vm(vm.spec().name());
  out.set_node(vm.node());
  return out;
}

pb::Task replica_task_of(const pb::Vm& vm, const pb::Disk::Copy& copy) {
  auto out = resync_task_of(vm.spec().tenant(), vm.spec().name(), copy);
  out.set_vm(vm.spec().name());
  out.set_node(vm.resync_node() != 0 ? vm.resync_node() : vm.node());
  return out;
}

bool sees(const permissions& caller, const pb::Task& task) noexcept {
  return caller.sees(task.tenant().empty() ? everywhere : task.tenant());
}

std::unique_ptr<listing> list_tasks(const machine::tables& t, const pb::Query& query,
                                    const list_options& options) {
  return std::make_unique<task_listing>(t, query, options);
}

}  // namespace blixard::state
