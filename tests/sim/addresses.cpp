// Address changes: one host or all hosts restart at a new address (DHCP, a different network).
//
// Every frame travels over a connection that its sender has dialled. The product's code
// (runtime/net/transport/peer_address.hpp) chooses the address to dial, and this file supplies its
// inputs:
//   cluster state  every change of the node table; after a restart, the last known addresses
//   handshake      the node that is dialled learns the dialler's address
//   --join         if all addresses have changed, no node finds another, and an operator supplies
//                  an address (apps/node/member_search.hpp)
//
// A node whose address in the cluster state is out of date has it corrected through any member
// (apps/node/replacement_check.hpp).
//
// Only some seeds change addresses. In the others, every node can find every other node.
#include <algorithm>

#include "messages/schema/cluster.pb.h"
#include "runtime/state/core/inventory.hpp"
#include "tests/sim/world.hpp"

namespace blixard::sim {
namespace {
constexpr std::uint64_t dial_every_ns = 50 * ms;
constexpr std::uint64_t look_every_ns = 200 * ms;
}  // namespace

bool world::is_up(const link& l, const member& to) const {
  return l.incarnation != 0 && l.incarnation == to.incarnation && to.process;
}

world::link& world::link_of(member& from, const member& to) {
  const auto id = to.where.id;
  const auto [at, is_new] = from.links.try_emplace(id);
  if (is_new) {
    const auto known = from.peers.find(id);
    (void)at->second.at.set_recorded(known == from.peers.end() ? address_of(id, 0) : known->second,
                                     false);
  }
  return at->second;
}

bool world::can_reach(member& from, member& to) {
  auto& l = link_of(from, to);
  if (is_up(l, to)) return !is_cut(from.where.id, to.where.id);
  if (now_ < l.next_dial) return false;
  l.next_dial = now_ + dial_every_ns;
  if (!to.process || is_cut(from.where.id, to.where.id) || l.at.now() != to.where.at) {
    l.at.failed();
    return false;
  }
  l.incarnation = to.incarnation;
  learn_peer_address(to, from, from.where.at);
  return true;
}

void world::learn_peer_address(member& who, const member& whom, const net::address& where) {
  auto& l = link_of(who, whom);
  l.next_dial = 0;
  if (l.at.set_reported(where, is_up(l, whom))) l.incarnation = 0;
}

void world::on_peers_changed(const site& where, const state::machine& machine) {
  if (!addresses_change_) return;
  auto& self = members_.at(where.id);
  machine.inventory()->nodes.for_each([&](const state::node_usage& n) {
    const auto at = net::address::parse(n.info->address());
    const auto* peer = members_.find(n.id);
    if (!at || n.id == where.id || peer == nullptr) return;
    auto& l = link_of(self, *peer);
    if (l.at.set_recorded(*at, is_up(l, *peer))) l.incarnation = l.next_dial = 0;
    self.peers[n.id] = *at;
  });
}

node_id world::who_is_at(const net::address& where) const {
  const auto is_present = [&](const auto& each) {
    return each.second.process && each.second.where.at == where;
  };
  const auto found = std::ranges::find_if(members_, is_present);
  return found == members_.end() || !addresses_change_ ? node_id{} : found->first;
}

// ---------------------------------------------------------------- address changes

void world::change_address(member& m) {
  stop(m, true);
  m.where.at = address_of(m.where.id, ++address_changes_);
  trace("moves", m.where.id, address_changes_, 0);
}

void world::change_all_addresses() {
  for (auto& [id, m] : members_)
    if (m.process) change_address(m);
  set_join_addresses();
}

// Sets the --join addresses for future starts. Every member is listed: two nodes that find each
// other only through a third cannot form a majority without it, and the third may have lost its
// disk or be out of date.
void world::set_join_addresses() {
  join_addresses_.clear();
  for (const auto& [id, m] : members_)
    if (!m.left && m.where.generation == generation()) join_addresses_.push_back(m.where.at);
}

void world::search_for_peers() {
  later(look_every_ns, [this] { search_for_peers(); });
  for (auto& [id, m] : members_) {
    if (!m.process || now_ < m.paused_until) continue;
    for (const auto& where : join_addresses_) {
      const auto there = who_is_at(where);
      if (!there || there == id || is_cut(id, there)) continue;
      const auto& other = members_.at(there);
      if (!is_up(link_of(m, other), other)) learn_peer_address(m, other, where);
    }
    // Connect even if there is nothing to send, because witnesses never send first.
    for (auto& [other, to] : members_)
      if (other != id) (void)can_reach(m, to);
    report_address(m);
  }
}

void world::report_address(member& m) {
  const auto* lead = leader();
  const auto id = m.where.id;
  if (lead == nullptr || lead->core().id() == id || m.where.generation != generation()) return;
  const auto known = lead->machine().node(id);
  if (!known || known->address() == m.where.at.to_string() ||
      !lead->core().configuration().contains(id))
    return;
  auto& to = members_.at(lead->core().id());
  const auto is_route = [&](auto& each) {
    auto& other = each.second;
    return &other != &m && can_reach(m, other) && (&other == &to || can_reach(other, to));
  };
  if (!std::ranges::any_of(members_, is_route)) return;
  trace("tells_address", id, to.where.id.value(), 0);
  run_now(to.where.id, [&m](driver& d) { d.learn_address(m.where); });
}

}  // namespace blixard::sim
