#include "runtime/consensus/copy_requests.hpp"

#include <algorithm>
#include <functional>
#include <memory>

#include "messages/cluster.pb.h"
#include "messages/proto.hpp"
#include "runtime/state/copies.hpp"
#include "runtime/state/copy_places.hpp"
#include "runtime/state/machine.hpp"

namespace blixard::consensus {
namespace {

constexpr std::uint64_t again_ns = 2'000'000'000;
/// What has not come of a request by then was refused.
constexpr std::uint64_t answered_ns = 300'000'000;
/// What does not come up elsewhere holds up the others no longer.
constexpr std::uint64_t arrives_ns = 600'000'000'000;

std::string group_of(const pb::Vm& vm) {
  const auto& group = vm.spec().placement().anti_affinity_group();
  return group.empty() ? std::string{} : state::group_name(vm.spec().tenant(), group);
}

slice encode(pb::Command c, std::int64_t unix_ms) {
  c.set_time_ms(unix_ms);
  return to_slice(c);
}

}  // namespace

void copy_requests::forget_arrivals(const state::machine& m, std::uint64_t now_ns) {
  std::erase_if(departures_, [&](const auto& each) {
    const auto& [id, left] = each;
    const auto vm = m.vm(id);
    if (!vm || now_ns - left.since_ns >= arrives_ns) return true;
    if (vm->node() == left.from.value()) return vm->move_to() == 0 && !asked_.contains(id);
    return vm->phase() == pb::PHASE_RUNNING || vm->desired() != pb::DESIRED_RUNNING;
  });
}

/// That have left the node, and do not run yet. One that has failed holds up only its own group.
std::size_t copy_requests::on_their_way(const state::machine& m, node_id from) const {
  return static_cast<std::size_t>(std::ranges::count_if(departures_, [&](const auto& each) {
    const auto vm = m.vm(each.first);
    return each.second.from == from && vm->node() != from.value() &&
           vm->phase() != pb::PHASE_FAILED;
  }));
}

bool copy_requests::is_of_a_group_on_its_way(const pb::Vm& vm) const {
  const auto group = group_of(vm);
  return !group.empty() && std::ranges::any_of(departures_, [&](const auto& each) {
    return each.second.group == group && each.first != vm_id{vm.id()};
  });
}

void copy_requests::drain(const state::machine& m, std::int64_t unix_ms, std::uint64_t now_ns,
                          std::vector<slice>& out) {
  const auto inventory = m.inventory();
  forget_arrivals(m, now_ns);
  inventory->nodes.for_each([&](const state::node_usage& n) {
    if (!n.facts->draining() || n.vms == state::phase_counts{}) return;
    std::size_t leaving = on_their_way(m, n.id);
    std::vector<std::shared_ptr<const pb::Vm>> here;
    for (auto& vm : m.vms_on(n.id)) {
      const auto asked = asked_.find(vm_id{vm->id()});
      const bool on_its_way = asked != asked_.end() && now_ns - asked->second < answered_ns;
      if (vm->move_to() != 0 || on_its_way)
        ++leaving;
      else if (asked == asked_.end() && vm->desired() != pb::DESIRED_DELETED)
        here.push_back(std::move(vm));
    }
    std::ranges::stable_sort(here, std::greater{},
                             [](const auto& vm) { return vm->spec().priority(); });
    std::size_t looked_at = 0;
    for (const auto& vm : here) {
      if (leaving >= leave_at_once || looked_at++ == per_tick) return;
      if (!what_binds(*vm).empty() || is_of_a_group_on_its_way(*vm)) continue;
      auto& asked = asked_[vm_id{vm->id()}];
      asked = now_ns - std::min(now_ns, answered_ns);
      if (state::plan_of_move(*inventory, *vm, {.listed_max = 1, .rejected_max = 0}).node() == 0)
        continue;  // the others are full: no entry says so again and again
      asked = now_ns;
      // Its group loses nothing where it has failed already.
      const bool was_down = vm->phase() == pb::PHASE_FAILED;
      departures_[vm_id{vm->id()}] = {n.id, was_down ? std::string{} : group_of(*vm), now_ns};
      ++leaving;
      pb::Command c;
      c.mutable_vm_move()->set_tenant(vm->spec().tenant());
      c.mutable_vm_move()->set_name(vm->spec().name());
      c.mutable_vm_move()->set_anywhere(true);
      out.push_back(encode(std::move(c), unix_ms));
    }
  });
}

std::vector<slice> copy_requests::due(const state::machine& m, std::int64_t unix_ms,
                                      std::uint64_t now_ns) {
  std::vector<slice> out;
  const auto inventory = m.inventory();
  if (inventory->level == 0) return out;
  const auto vms = m.vms_after(last_, per_tick);
  last_ = vms.size() < per_tick ? vm_id{} : vm_id{vms.back()->id()};
  std::erase_if(asked_, [now_ns](const auto& asked) { return now_ns - asked.second >= again_ns; });
  for (const auto& vm : vms) {
    const vm_id id{vm->id()};
    if (asked_.contains(id)) continue;
    const auto* target = inventory->find(node_id{vm->move_to()});
    if (target != nullptr && !state::is_healthy(*target->facts)) {
      asked_[id] = now_ns;
      pb::Command stay;
      stay.mutable_vm_move()->set_tenant(vm->spec().tenant());
      stay.mutable_vm_move()->set_name(vm->spec().name());
      out.push_back(encode(std::move(stay), unix_ms));
      continue;
    }
    const auto wanted = state::copies_wanted(*inventory, *vm, unix_ms, patience_ms_);
    if (!wanted) continue;
    asked_[id] = now_ns;
    pb::Command c;
    *c.mutable_copy_place() = *wanted;
    out.push_back(encode(std::move(c), unix_ms));
  }
  drain(m, unix_ms, now_ns, out);
  return out;
}

}  // namespace blixard::consensus
