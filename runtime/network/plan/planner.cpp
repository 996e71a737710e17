#include "runtime/network/plan/planner.hpp"

#include <utility>

#include "messages/domain/identity.hpp"
#include "messages/domain/networks.hpp"
#include "runtime/guard/shared/tap.hpp"
#include "runtime/network/plan/bridge_filter.hpp"

namespace blixard::network {
namespace {

// In these functions, `by` is 1 to add a VM and -1 to remove it.

void count_routes(const pb::Vm& vm, const pb::Nic& nic, plan& in, int by) {
  const auto& context = in.context;
  if (is_on_lan(nic) || is_disconnected(vm, nic) ||
      context.unavailable_networks.contains(nic.network()))
    return;
  route_peer way;
  if (node_id{vm.node()} == context.self) {
    way.next_hop = " dev " + vm::tap_name(generated_mac_of(nic));
    if (!context.own_address6.empty()) way.next_hop6 = way.next_hop;
  } else if (const auto peer = context.peers.find(node_id{vm.node()});
             peer != context.peers.end()) {
    way = peer->second;
  }
  for (const bool is_6 : {false, true}) {
    const auto& address = address_of(nic, is_6);
    const auto& next_hop = is_6 ? way.next_hop6 : way.next_hop;
    if (address.empty() || next_hop.empty()) continue;
    in.routes.count(context.route(address, next_hop), by);
    if (!way.tunnel_key.empty())
      in.tunnel_peers.at(way.tunnel_key).addresses.count(address + (is_6 ? "/128" : "/32"), by);
  }
}

void count_members(const vm_context& context, const pb::Vm& vm, const pb::Nic& nic, vm_sets& sets,
                   int by) {
  if (sets.members.empty()) return;
  if (sets.of == vm_sets::family::bridge) return count_on_bridge(vm, nic, sets, by);
  const bool is_6 = sets.of == vm_sets::family::ip6;
  const auto& address = address_of(nic, is_6);
  if (address.empty() || context.unavailable_networks.contains(nic.network()) ||
      (is_6 && !is_on_lan(nic) && !context.with_ipv6.contains(node_id{vm.node()})))
    return;
  const auto count = [&](const std::string& name) {
    if (const auto set = sets.members.find(name); set != sets.members.end())
      set->second.count(address, by);
  };
  sets.selectors.each_set_of(vm, nic, count);
  if (context.filtered_lans.contains(nic.network())) count("entered");
}

void count_vm(const pb::Vm& vm, plan& in, int by) {
  if (in.policies.empty()) return;  // the node is not a member yet
  for (const auto& nic : vm.nics()) {
    count_routes(vm, nic, in, by);
    for (auto& side : in.policies) count_members(in.context, vm, nic, side.sets, by);
    count_members(in.context, vm, nic, in.bridge_sets, by);
  }
}

/// `now` has the elements of the new layout. Adds the elements that VMs have in `old`.
void carry_over(counted_set& now, counted_set old, const counted_set& old_layout) {
  counted_set::compare(old_layout, now,
                       [&](const std::string& element, int by) { old.count(element, by); });
  now = std::move(old);
}

/// The same for the sets of a table. Those that `old` lacks are filled.
void carry_over(vm_sets& now, const vm_sets& old, const vm_sets& old_layout,
                const vm_context& context, const desired_state& all) {
  vm_sets added{.of = now.of, .selectors = now.selectors.except(old.selectors), .members = {}};
  auto candidates = added.selectors.candidates(all.labels);
  for (auto& [name, members] : now.members) {
    // The bridge table has several sets for a selector, whose names add a suffix such as "_mac".
    const bool has_new_selector = added.selectors.names().contains(name.substr(0, name.find('_')));
    if (old.members.contains(name) && !has_new_selector) {
      carry_over(members, old.members.at(name), old_layout.members.at(name));
      continue;
    }
    added.members[name] = members;
    if (!has_new_selector) candidates.reset();
  }
  const auto add = [&](const state::vm_item& item) {
    for (const auto& nic : item.vm->nics()) count_members(context, *item.vm, nic, added, 1);
  };
  if (candidates)
    for (const vm_id id : *candidates) add(*all.vms.find(id));
  else
    all.vms.for_each(add);
  for (auto& [name, members] : added.members) now.members[name] = std::move(members);
}

}  // namespace

void planner::update_vm(const pb::Vm* old, const pb::Vm* now) {
  if (now != nullptr) count_vm(*now, plan_, 1);
  if (old != nullptr) count_vm(*old, plan_, -1);
}

void planner::replan(const desired_state& all, const host& here) {
  const auto old_layout = std::exchange(layout_, layout_for(all, here));
  const auto old = std::exchange(plan_, layout_);
  if (plan_.context != old.context || plan_.policies.size() != old.policies.size()) {
    for (const auto& item : all.vms) count_vm(*item.vm, plan_, 1);
    return;
  }
  carry_over(plan_.routes, old.routes, old_layout.routes);
  for (auto& [key, peer] : plan_.tunnel_peers)
    carry_over(peer.addresses, old.tunnel_peers.at(key).addresses,
               old_layout.tunnel_peers.at(key).addresses);
  for (std::size_t i = 0; i < plan_.policies.size(); ++i)
    carry_over(plan_.policies[i].sets, old.policies[i].sets, old_layout.policies[i].sets,
               plan_.context, all);
  carry_over(plan_.bridge_sets, old.bridge_sets, old_layout.bridge_sets, plan_.context, all);
}

}  // namespace blixard::network
