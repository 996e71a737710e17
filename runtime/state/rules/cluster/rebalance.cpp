// See rebalance.hpp.
#include "runtime/state/rules/cluster/rebalance.hpp"

#include <algorithm>
#include <array>
#include <functional>
#include <map>
#include <optional>
#include <ranges>
#include <set>
#include <utility>
#include <vector>

#include "messages/domain/idle_disks.hpp"
#include "messages/domain/labels.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/proto.hpp"
#include "runtime/state/core/list_chunks.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/placement/feasibility.hpp"
#include "runtime/state/placement/mobility.hpp"
#include "runtime/state/placement/replica_placement.hpp"
#include "runtime/state/placement/scoring.hpp"
#include "runtime/state/rules/cluster/forecast.hpp"

namespace blixard::state {
namespace {

constexpr double shortfall_weight = 10;
/// The gain that a move needs for each share of a node that it moves. The two nodes must then still
/// differ by ten percentage points more than the move itself.
constexpr double gain_per_share_min = 0.2;
/// How many of the most and of the least loaded nodes a round considers, for each measure.
constexpr std::size_t extremes_considered = 3;

/// Where a VM uses resources, as shares of an average node.
struct footprint {
  node_id node;
  std::vector<node_id> replicas;
  double memory = 0;
  double disk = 0;
  bool fails_over = false;

  /// Returns the footprint after the VM (if `from` is its node) or a replica has moved.
  [[nodiscard]] footprint moved(node_id from, node_id to) const {
    footprint out = *this;
    if (node == from) out.node = to;
    if (std::ranges::count(replicas, to) == 0) std::ranges::replace(out.replicas, from, to);
    return out;
  }
};

/// The cost function of rebalance.hpp.
class load_model {
 public:
  enum class measure : std::uint8_t { memory, disk, shortfall };

  explicit load_model(const inventory& in) {
    in.nodes.for_each([&](const node_usage& n) {
      if (n.info->state() != pb::NODE_READY) return;
      memory_unit_ += static_cast<double>(n.capacity.memory_bytes);
      disk_unit_ += static_cast<double>(n.capacity.in_all_pools());
      loads_[n.id];
    });
    const auto count = static_cast<double>(std::max<std::size_t>(loads_.size(), 1));
    memory_unit_ = std::max(memory_unit_ / count, 1.0);
    disk_unit_ = std::max(disk_unit_ / count, 1.0);
    for (auto& [id, load] : loads_) {
      const auto& n = *in.find(id);
      load.memory_capacity = static_cast<double>(n.capacity.memory_bytes + 1) / memory_unit_;
      load.disk_capacity = static_cast<double>(n.capacity.in_all_pools() + 1) / disk_unit_;
      load.memory = static_cast<double>(n.allocated.memory_bytes) / memory_unit_;
      load.disk = static_cast<double>(n.allocated.in_all_pools()) / disk_unit_;
    }
  }

  [[nodiscard]] bool has(node_id id) const { return loads_.contains(id); }
  [[nodiscard]] footprint footprint_of(const pb::Vm& vm) const {
    footprint out{.node = node_id{vm.node()},
                  .replicas = {},
                  .memory = static_cast<double>(vm.spec().memory_bytes()) / memory_unit_,
                  .disk = static_cast<double>(disk_bytes_of(vm.spec())) / disk_unit_,
                  .fails_over = vm.desired() != pb::DESIRED_STOPPED};
    if (!vm.disks().empty())
      for (const auto& copy : vm.disks(0).copies()) out.replicas.emplace_back(copy.node());
    return out;
  }

  /// Registers a VM whose resources the inventory already counts.
  void add_failover(const footprint& f, double sign = 1) {
    if (!f.fails_over || f.replicas.size() < 2) return;
    for (const node_id id : f.replicas)
      if (id != f.node && has(id))
        loads_[id].arriving[f.node] += sign * f.memory / static_cast<double>(f.replicas.size() - 1);
  }
  void replace(const footprint& before, const footprint& after) {
    count(before, -1);
    count(after, 1);
  }
  /// Returns by how much the change would lower the cost.
  [[nodiscard]] double gain_of(const footprint& before, const footprint& after) {
    std::set touched{before.node, after.node};
    touched.insert(before.replicas.begin(), before.replicas.end());
    touched.insert(after.replicas.begin(), after.replicas.end());
    const double old_cost = cost_of(touched);
    replace(before, after);
    const double new_cost = cost_of(touched);
    replace(after, before);
    return old_cost - new_cost;
  }

  /// Adds the nodes with the highest values to `most`, and those with the lowest to `least`.
  void find_extremes(measure what, std::set<node_id>& most, std::set<node_id>& least) const {
    std::vector<std::pair<double, node_id>> all;
    all.reserve(loads_.size());
    for (const auto& [id, load] : loads_)
      all.emplace_back(what == measure::memory ? load.memory / load.memory_capacity
                       : what == measure::disk ? load.disk / load.disk_capacity
                                               : load.shortfall(),
                       id);
    std::ranges::sort(all);
    for (std::size_t i = 0; i < std::min(all.size(), extremes_considered); ++i) {
      least.insert(all[i].second);
      most.insert(all[all.size() - 1 - i].second);
    }
  }

 private:
  struct node_load {
    double memory_capacity = 0;
    double disk_capacity = 0;
    double memory = 0;
    double disk = 0;
    std::map<node_id, double> arriving;  // the memory needed here if that node fails

    [[nodiscard]] double shortfall() const {
      double out = 0;
      const double free = std::max(memory_capacity - memory, 0.0);
      for (const auto& each : arriving) out += std::max(each.second - free, 0.0);
      return out;
    }
  };

  void count(const footprint& f, double sign) {
    if (has(f.node)) loads_[f.node].memory += sign * f.memory;
    for (const node_id id : f.replicas)
      if (has(id)) loads_[id].disk += sign * f.disk;
    add_failover(f, sign);
  }
  [[nodiscard]] double cost_of(const std::set<node_id>& nodes) const {
    double out = 0;
    for (const node_id id : nodes)
      if (const auto found = loads_.find(id); found != loads_.end()) {
        const auto& l = found->second;
        out += l.memory * l.memory / l.memory_capacity + l.disk * l.disk / l.disk_capacity +
               shortfall_weight * l.shortfall();
      }
    return out;
  }

  double memory_unit_ = 0;
  double disk_unit_ = 0;
  std::map<node_id, node_load> loads_;  // of the nodes that accept VMs
};

bool can_rebalance_vm(const inventory& in, const pb::Vm& vm, node_id to) {
  const auto& placement = vm.spec().placement();
  if (vm.move_to() != 0 || vm.has_arrival() || vm.has_test() ||
      placement.strategy() == pb::STRATEGY_LEAST_AVAILABLE ||
      !node_binding_text(vm, in.level).empty() || !can_migrate_live(in, vm, to) ||
      (!vm.disks().empty() && !has_settled_replicas(in, vm)))
    return false;
  // A group must not end up closer together than it is.
  const auto& group = placement.anti_affinity_group();
  if (!group.empty() && in.group_count(group_name(vm.spec().tenant(), group), to) != 0)
    return false;
  const auto& from = *in.find(node_id{vm.node()})->info;
  if (!placement.spread().empty() &&
      zone_of(from, placement.spread()) != zone_of(*in.find(to)->info, placement.spread()))
    return false;
  const std::array location{to.value()};
  plan_options options;
  if (is_in_sync_on(vm, to)) options.locations = location;
  const auto handicap = [&](node_id id) { return handicap_of(in, vm.spec(), *in.find(id)->info); };
  return fits(in, vm.spec(), to, options) && handicap(to) <= handicap(node_id{vm.node()});
}

std::size_t count_replica_zones(const inventory& in, const footprint& f) {
  std::set<std::string_view> zones;
  for (const node_id id : f.replicas)
    if (const auto* n = in.find(id)) zones.insert(zone_of(*n->info, zone_label));
  return zones.size();
}

std::uint32_t percent_used(std::uint64_t used, std::uint64_t capacity) {
  if (capacity == 0) return 0;
  return static_cast<std::uint32_t>(
      std::min(static_cast<double>(used) * 100 / static_cast<double>(capacity), 1e6));
}

class rebalance_listing final : public listing {
 public:
  rebalance_listing(const fleet& all, std::uint32_t moves_max)
      : tree_(all.vms()),
        before_(all.inventory()),
        simulation_(all.inventory()),
        model_(all.inventory()),
        moves_max_(static_cast<int>(std::min(moves_max, rebalance_moves_max))) {
    before_.nodes.for_each([&](const node_usage& n) {
      if (is_healthy(*n.info)) nodes_.push_back(n.id);
    });
  }

  bool proceed() override {
    if (stage_ == stage::collect && !collect())
      stage_ = stage::risk_before;
    else if (stage_ == stage::risk_before && !assess_risk(at_risk_before_))
      begin_round();
    else if (stage_ == stage::search && !search())
      end_round();
    else if (stage_ == stage::risk_after && !assess_risk(at_risk_after_))
      return finish();
    return true;
  }
  /// Always 0, as for a forecast (cluster_plan.cpp).
  [[nodiscard]] std::size_t bytes() const noexcept override { return 0; }
  [[nodiscard]] std::vector<slice> take(const pb::Answer& head) override {
    pb::Answer answer = head;
    *answer.mutable_rebalance() = std::move(plan_);
    return {to_slice(answer)};
  }

 private:
  enum class stage : std::uint8_t { collect, risk_before, search, risk_after };
  struct placed_vm {
    vm_ptr vm;
    footprint uses;
    bool has_moved = false;  // each VM moves at most once
  };
  struct candidate {
    std::size_t vm = 0;
    node_id from;
    node_id to;
    double score = 0;
  };

  /// These three do one step each, and return false after the last.
  bool collect() {
    std::size_t seen = 0;
    tree_.for_each_from(next_id_, [&](const vm_item& i) {
      next_id_ = i.id;
      if (++seen > units_per_step) return false;
      // A VM that was imported or restored has only replicas until its first start.
      if (i.vm->desired() == pb::DESIRED_DELETED ||
          (i.vm->node() == 0 && i.vm->desired() != pb::DESIRED_STOPPED))
        return true;
      vms_.push_back({i.vm, model_.footprint_of(*i.vm)});
      model_.add_failover(vms_.back().uses);
      return true;
    });
    return seen > units_per_step;
  }

  bool assess_risk(std::uint64_t& at_risk) {
    if (failure_ && failure_->proceed()) return true;
    if (failure_)
      for (const auto& one : failure_->take())
        if (one.outcome.what() == pb::Fate::NO_ROOM) ++at_risk;
    failure_.reset();
    if (next_node_ == nodes_.size()) {
      next_node_ = 0;
      return false;
    }
    pb::WhatIf question;
    question.add_fail(nodes_[next_node_++].value());
    std::vector<vm_ptr> affected;
    for (const auto& one : vms_)
      if (one.uses.node.value() == question.fail(0)) affected.push_back(one.vm);
    failure_.emplace(simulation_.nodes(), std::move(question), std::move(affected));
    return true;
  }

  bool search() {
    const auto is_source = [this](node_id id) { return sources_.contains(id); };
    for (; next_vm_ < vms_.size(); ++next_vm_) {
      const auto& one = vms_[next_vm_];
      if (one.has_moved ||
          !(is_source(one.uses.node) || std::ranges::any_of(one.uses.replicas, is_source)))
        continue;
      for (const node_id to : one.uses.replicas) consider(one.uses.node, to);
      for (const node_id to : targets_) {
        if (std::ranges::count(one.uses.replicas, to) != 0) continue;
        consider(one.uses.node, to);
        for (const node_id from : one.uses.replicas)
          if (from != one.uses.node) consider(from, to);
      }
      ++next_vm_;
      return true;
    }
    return false;
  }

  void consider(node_id from, node_id to) {
    if (from == to || !model_.has(from) || !model_.has(to)) return;
    const auto& one = vms_[next_vm_];
    const auto after = one.uses.moved(from, to);
    const bool migrates = after.node != one.uses.node;
    const bool copies = after.replicas != one.uses.replicas;
    const double gain = model_.gain_of(one.uses, after);
    const double moved = (migrates ? after.memory : 0) + (copies ? after.disk : 0);
    const double score = copies ? gain / 2 : gain;
    if (gain <= gain_per_share_min * moved || (best_ && score <= best_->score)) return;
    const auto& in = simulation_.nodes();
    const bool is_possible =
        migrates ? can_rebalance_vm(in, *one.vm, to)
                 : has_settled_replicas(in, *one.vm) && suits_replica(in, *one.vm, to);
    if (migrates && node_binding_text(*one.vm, in.level).empty() && one.vm->move_to() == 0 &&
        !can_migrate_live(in, *one.vm, to) && fits(in, one.vm->spec(), to))
      blocked_.try_emplace(next_vm_, to);
    if (is_possible && count_replica_zones(in, after) >= count_replica_zones(in, one.uses))
      best_ = candidate{next_vm_, from, to, score};
  }

  void begin_round() {
    stage_ = stage::search;
    next_vm_ = 0;
    best_.reset();
    blocked_.clear();
    sources_.clear();
    targets_.clear();
    using enum load_model::measure;
    for (const auto what : {memory, disk, shortfall})
      model_.find_extremes(what, sources_, targets_);
  }

  void end_round() {
    if (!best_ || plan_.moves_size() == moves_max_) {
      plan_.set_truncated(best_.has_value());
      if (!best_) list_blocked();
      stage_ = stage::risk_after;
      return;
    }
    auto& one = vms_[best_->vm];
    pb::Vm vm = *one.vm;
    auto& move = *plan_.add_moves();
    move.set_tenant(vm.spec().tenant());
    move.set_name(vm.spec().name());
    move.set_is_replica(best_->from != one.uses.node);
    move.set_from(best_->from.value());
    move.set_to(best_->to.value());
    if (replica_on(vm, best_->to) == nullptr) move.set_disk_bytes(disk_bytes_of(vm.spec()));
    if (move.is_replica()) {
      simulation_.move_replica(vm, best_->from, best_->to);
    } else {
      remember_trace(vm, vm.node());  // decides which replica is surplus
      simulation_.move(vm, best_->to);
    }
    if (is_replicated(vm)) simulation_.settle_replicas(vm);
    auto uses = model_.footprint_of(vm);
    model_.replace(one.uses, uses);
    one = {std::make_shared<const pb::Vm>(std::move(vm)), std::move(uses), true};
    begin_round();
  }

  void list_blocked() {
    constexpr int listed_max = 10;
    plan_.set_blocked_count(blocked_.size());
    for (const auto& [vm, to] : blocked_ | std::views::take(listed_max)) {
      auto& move = *plan_.add_blocked();
      move.set_tenant(vms_[vm].vm->spec().tenant());
      move.set_name(vms_[vm].vm->spec().name());
      move.set_from(vms_[vm].uses.node.value());
      move.set_to(to.value());
    }
  }

  bool finish() {
    plan_.set_at_risk_before(at_risk_before_);
    plan_.set_at_risk_after(at_risk_after_);
    for (const node_id id : nodes_) {
      const auto& was = *before_.find(id);
      const auto& is = simulation_.nodes().find(id)->allocated;
      auto& load = *plan_.add_nodes();
      load.set_node(id.value());
      load.set_memory_before(percent_used(was.allocated.memory_bytes, was.capacity.memory_bytes));
      load.set_memory_after(percent_used(is.memory_bytes, was.capacity.memory_bytes));
      load.set_disk_before(percent_used(was.allocated.in_all_pools(), was.capacity.in_all_pools()));
      load.set_disk_after(percent_used(is.in_all_pools(), was.capacity.in_all_pools()));
    }
    return false;
  }

  const vm_tree tree_;
  const inventory before_;
  simulated_nodes simulation_;
  load_model model_;
  const int moves_max_;
  std::vector<node_id> nodes_;  // that are up
  std::vector<placed_vm> vms_;
  stage stage_ = stage::collect;
  // Where the next step resumes:
  vm_id next_id_;
  std::size_t next_node_ = 0;
  std::size_t next_vm_ = 0;
  std::optional<forecast> failure_;
  // The current round:
  std::set<node_id> sources_;
  std::set<node_id> targets_;
  std::optional<candidate> best_;
  std::map<std::size_t, node_id> blocked_;  // by VM: where only a cold migration could take it
  std::uint64_t at_risk_before_ = 0;
  std::uint64_t at_risk_after_ = 0;
  pb::RebalancePlan plan_;
};

}  // namespace

std::unique_ptr<listing> list_rebalance_plan(const machine::tables& t, const pb::Query& q,
                                             const list_options& /*options*/) {
  return std::make_unique<rebalance_listing>(t.vms_and_nodes, q.rebalance_plan());
}

}  // namespace blixard::state
