#include "runtime/consensus/controllers/place_command.hpp"

#include <algorithm>
#include <utility>

#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/placement/feasibility.hpp"
#include "runtime/state/rules/cluster/simulated_nodes.hpp"

namespace blixard::consensus {
namespace {

constexpr int logged_candidates = 8;

}  // namespace

state::plan_options logged_plan_options(std::span<const std::uint64_t> avoid,
                                        std::span<const std::uint64_t> locations,
                                        node_id resident) {
  return {.avoid = avoid,
          .locations = locations,
          .resident = resident,
          .leaves = {},
          .listed_max = logged_candidates,
          .rejected_max = 0};
}

pb::Decision decision_for_log(const pb::Decision& decision) {
  pb::Decision out;
  out.set_node(decision.node());
  out.set_inventory_version(decision.inventory_version());
  out.set_fitting(decision.fitting());
  if (decision.node() == 0) return out;
  for (int i = 0; i < std::min(logged_candidates, decision.candidates_size()); ++i)
    *out.add_candidates() = decision.candidates(i);
  return out;
}

std::optional<pb::Command> place_command(const state::inventory& in, const place_vm& wanted,
                                         const pb::Decision& decision) {
  const auto& vm = *wanted.vm;
  if (decision.node() == 0) {
    pb::Decision verdict = decision;
    state::fix_as_pinned(in, vm, state::reserved_node_of(vm), verdict);
    if (state::has_verdict(vm, verdict, in.level)) return std::nullopt;
  }
  if (!state::may_place(vm, node_id{decision.node()}, wanted.now_ms)) return std::nullopt;
  pb::Command out;
  auto& place = *out.mutable_vm_place();
  place.set_vm(vm.id());
  place.set_generation(vm.generation());
  *place.mutable_decision() = decision_for_log(decision);
  return out;
}

std::vector<pb::Command> place_commands(const state::inventory& in,
                                        std::span<const place_vm> wanted) {
  std::vector<pb::Command> out;
  state::simulated_nodes simulated{in};
  for (const auto& one : wanted) {
    // With a single candidate, the state machine uses that node as long as the VM still fits.
    const auto found = state::plan_pending_vm(
        simulated.nodes(), *one.vm, {.avoid = one.slow_nodes, .listed_max = 1, .rejected_max = 0});
    auto command = place_command(simulated.nodes(), one, found);
    if (!command) continue;
    out.push_back(std::move(*command));
    if (pb::Vm vm = *one.vm; found.node() != 0) simulated.start(vm, node_id{found.node()});
  }
  return out;
}

}  // namespace blixard::consensus
