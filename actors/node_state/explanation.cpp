#include "actors/node_state/explanation.hpp"

#include <algorithm>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/describe/annotate.hpp"
#include "runtime/state/core/node_names.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/placement/feasibility.hpp"

namespace blixard::actors {
namespace {

void reject_unreachable(const state::node_observer& node_view, const state::inventory& nodes,
                        pb::Decision& d) {
  auto& candidates = *d.mutable_candidates();
  bool chosen_is_unreachable = false;
  for (auto at = candidates.begin(); at != candidates.end();) {
    const auto* node = nodes.find(node_id{at->node()});
    if (node == nullptr || state::is_responsive(*node->info, node_view(node->id))) {
      ++at;
      continue;
    }
    auto& rejected = *d.add_rejected();
    rejected.set_node(at->node());
    rejected.add_reasons("is unreachable: it does not respond");
    chosen_is_unreachable = chosen_is_unreachable || d.node() == at->node();
    d.set_fitting(d.fitting() - std::min(d.fitting(), 1U));
    at = candidates.erase(at);
  }
  if (chosen_is_unreachable) d.set_node(candidates.empty() ? 0 : candidates.begin()->node());
}

/// Returns the cheapest fixes, considering only nodes that can run VMs.
state::reasons fixes_without_witnesses(const state::node_observer& node_view,
                                       const state::inventory& nodes, const pb::Vm& vm) {
  const auto locations = state::locations_of(vm, nodes);
  state::plan_options options;
  options.locations = locations;
  options.resident = state::reserved_node_of(vm);
  const auto wanted = state::make_request(nodes, vm.spec(), options);
  state::cheapest_fix fix;
  nodes.nodes.for_each([&](const state::node_usage& n) {
    if (node_view(n.id).witness || state::is_excluded_node(wanted, n)) return;
    std::vector<state::objection> against;
    if (!state::find_objections(wanted, n, &against)) fix.offer(n.id, against);
  });
  return fix.fixes(wanted);
}

}  // namespace

void add_local_view(const state::node_observer& node_view, const state::inventory& nodes,
                    const pb::Vm& vm, pb::Decision& decision) {
  state::explain_zones(nodes, vm, decision);
  if (!node_view) return;
  const auto is_for_a_witness = [&](const state::reason& fix) {
    return fix.code() == state::reason::FIX && fix.n_size() > 0 &&
           node_view(node_id{fix.n(0)}).witness;
  };
  if (std::ranges::any_of(decision.fixes(), is_for_a_witness)) {
    *decision.mutable_fixes() = fixes_without_witnesses(node_view, nodes, vm);
    describe::annotate(decision, state::names_of(nodes));
  }
  for (auto& rejected : *decision.mutable_rejected()) {
    if (!node_view(node_id{rejected.node()}).witness) continue;
    rejected.clear_why();
    rejected.clear_reasons();
    rejected.add_reasons("is a witness: it runs no VMs");
  }
  reject_unreachable(node_view, nodes, decision);
}

}  // namespace blixard::actors
