#include "runtime/state/rules/cluster/hung_drives.hpp"

#include <algorithm>

#include "messages/domain/link_faults.hpp"
#include "runtime/describe/drains.hpp"
#include "runtime/state/core/majority.hpp"
#include "runtime/state/rules/cluster/forecast.hpp"

namespace blixard::state {
namespace {

bool would_start_a_vm_of(const machine& m, node_id node, bool needs_good_link) {
  pb::WhatIf question;
  question.add_fail(node.value());
  auto vms = m.vms_on(node);
  std::erase_if(vms, [](const vm_ptr& vm) {
    return vm->desired() == pb::DESIRED_DELETED || vm->desired() == pb::DESIRED_STOPPED;
  });
  const auto nodes = m.inventory();
  forecast failure{*nodes, std::move(question), std::move(vms)};
  while (failure.proceed()) {
  }
  return std::ranges::any_of(failure.take(), [&](const forecast::prediction& p) {
    return gets_a_node(p.outcome) &&
           !(needs_good_link && has_bad_link(*nodes->find(node_id{p.outcome.to()})->info));
  });
}

}  // namespace

std::vector<node_id> nodes_to_fail_over(const machine& m, const node_observer& observer) {
  std::vector<node_id> out;
  if (!observer) return out;
  m.inventory()->nodes.for_each([&](const node_usage& n) {
    const auto host = observer(n.id).host;
    const bool is_cut_off = host.is_drop_overdue && has_bad_link(*n.info);
    if ((host.drive.is_hung() || is_cut_off) && would_start_a_vm_of(m, n.id, !host.drive.is_hung()))
      out.push_back(n.id);
  });
  if (out.empty()) return out;
  pb::Forecast rest;
  voters{*m.inventory(), observer}.count(rest);
  return rest.voters() != 0 && describe::has_majority(rest) ? out : std::vector<node_id>{};
}

std::vector<std::uint64_t> nodes_to_avoid(const inventory& in, const node_observer& observer) {
  std::vector<std::uint64_t> out;
  in.nodes.for_each([&](const node_usage& n) {
    if (observer && observer(n.id).host.drive.is_slow()) out.push_back(n.id.value());
  });
  if (out.size() > in.sums.nodes_healthy / 2) out.clear();
  return out;
}

}  // namespace blixard::state
