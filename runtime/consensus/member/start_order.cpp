#include "runtime/consensus/member/start_order.hpp"

#include <algorithm>

#include "messages/domain/vm_health.hpp"
#include "messages/domain/vm_stops.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/tables/vm_indexes.hpp"

namespace blixard::consensus {
namespace {

/// Allows time for an election, since a new leader only then starts the timeout of unreachable
/// nodes.
constexpr std::uint64_t election_seconds = 4;
constexpr std::uint64_t power_on_seconds = 300;

bool has_lost_its_node(const pb::Vm& vm) {
  return vm.phase() == pb::PHASE_PENDING && vm.has_left_behind() &&
         vm.left_behind().generation() == vm.generation();
}

/// Returns true if the VM should run, is not up yet, and has no known obstacle.
bool is_starting_up(const pb::Vm& vm) {
  if (vm.desired() != pb::DESIRED_RUNNING) return false;
  if (vm.phase() == pb::PHASE_PENDING) return vm.fixes().empty() && vm.gave_up().empty();
  if (vm.phase() == pb::PHASE_RUNNING)
    return !is_running_healthy(vm) && vm.health() != pb::HEALTH_UNWELL;
  // A guest with replicas begins paused. One that its node keeps paused has a reason.
  if (vm.phase() == pb::PHASE_PAUSED) return !is_paused_by_node(vm);
  return vm.phase() == pb::PHASE_SCHEDULED || vm.phase() == pb::PHASE_STARTING ||
         vm.phase() == pb::PHASE_STOPPING;
}

}  // namespace

start_order::run start_order::run_of(const pb::Vm& vm) { return {vm.node(), vm.pid(), vm.phase()}; }

std::vector<start_order::vm_ptr> start_order::begin(const state::machine& m) {
  auto all = m.vms_on(self_);
  std::ranges::sort(all, {}, [](const vm_ptr& vm) { return state::pending_position::of(*vm); });
  waiters_.clear();
  updated_.clear();
  first_seen_.clear();
  distrust_ticks_ = (m.failover_after_seconds() + election_seconds) * ticks_per_second;
  power_on_ticks_ = power_on_seconds * ticks_per_second;
  for (const auto& vm : all)
    if (!vm->spec().after().empty())
      waiters_[vm_id{vm->id()}].distrusts_running = vm->phase() != pb::PHASE_SCHEDULED;
  std::vector<vm_id> ignored;
  refresh(m, ignored);
  for (auto& vm : all) vm = with_waits_for(std::move(vm));
  return all;
}

void start_order::on_state_changed(const state::machine& m, std::vector<vm_id>& changed) {
  for (const auto id : changed) {
    const auto vm = m.vm(id);
    if (vm && vm->node() == self_.value() && !vm->spec().after().empty()) {
      waiters_.try_emplace(id);
      needs_refresh_ = true;
    } else {
      waiters_.erase(id);
    }
    if (waiters_.empty() || (vm && !awaited_.contains({vm->spec().tenant(), vm->spec().name()})))
      continue;
    needs_refresh_ = true;
    const auto first = first_seen_.find(id);
    if (vm && distrust_ticks_ != 0 && (first == first_seen_.end() || first->second != run_of(*vm)))
      updated_.insert(id);
  }
  if (needs_refresh_) refresh(m, changed);
}

bool start_order::tick() noexcept {
  const auto ends = [](std::uint64_t& ticks) { return ticks != 0 && --ticks == 0; };
  const bool distrust_ends = ends(distrust_ticks_);
  if (!ends(power_on_ticks_) && !distrust_ends) return false;
  if (distrust_ends) {
    updated_.clear();
    first_seen_.clear();
  }
  needs_refresh_ = !waiters_.empty();
  return needs_refresh_;
}

void start_order::refresh(const state::machine& m, std::vector<vm_id>& changed) {
  needs_refresh_ = false;
  awaited_.clear();
  std::erase_if(waiters_, [&](const auto& each) { return !m.vm(each.first); });
  for (auto& [id, known] : waiters_) {
    const auto vm = m.vm(id);
    for (const auto& name : vm->spec().after()) {
      awaited_.emplace(vm->spec().tenant(), name);
      if (const auto other = distrust_ticks_ == 0 ? nullptr : m.vm(vm->spec().tenant(), name))
        first_seen_.try_emplace(vm_id{other->id()}, run_of(*other));
    }
    auto name = awaited_by(m, *vm, known.distrusts_running && distrust_ticks_ != 0);
    if (name == known.waits_for) continue;
    known.waits_for = std::move(name);
    changed.push_back(id);
  }
}

/// Returns the name of the first VM that `vm` must wait for, or an empty string.
std::string start_order::awaited_by(const state::machine& m, const pb::Vm& vm,
                                    bool distrusts_running) const {
  for (const auto& name : vm.spec().after()) {
    const auto other = m.vm(vm.spec().tenant(), name);
    if (!other) continue;
    const bool has_guest =
        other->phase() == pb::PHASE_RUNNING ||
        (other->phase() == pb::PHASE_PAUSED && other->desired() == pb::DESIRED_RUNNING);
    const bool may_be_gone =
        distrusts_running && has_guest && !updated_.contains(vm_id{other->id()});
    const bool may_come_back = power_on_ticks_ != 0 && has_lost_its_node(*other);
    if (may_be_gone || may_come_back || is_starting_up(*other)) return name;
  }
  return {};
}

start_order::vm_ptr start_order::with_waits_for(vm_ptr vm) const {
  const auto known = vm ? waiters_.find(vm_id{vm->id()}) : waiters_.end();
  if (known == waiters_.end() || known->second.waits_for.empty()) return vm;
  auto out = std::make_shared<pb::Vm>(*vm);
  out->set_waits_for(known->second.waits_for);
  return out;
}

}  // namespace blixard::consensus
