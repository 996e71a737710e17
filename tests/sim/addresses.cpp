// Hosts that come back at another address: one, or all at once (DHCP, another network).
//
// Every frame takes a link that its sender has dialled, where it believes the receiver to be. What
// it believes is the product's rule (runtime/net/transport/peer_address.hpp); what feeds that is
// here:
//   the state     each change of the nodes that it has; a restart begins with what was known last
//   a hello       whoever is dialled hears where the dialler is
//   --join        where all have moved nobody finds anybody: somebody says where one of them is
//                 (apps/node/member_search.hpp)
// A node that the state has elsewhere has that changed, by way of any member
// (apps/node/replacement_check.hpp).
//
// Only some runs have this; in the others everybody finds everybody.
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
    (void)at->second.at.know(known == from.peers.end() ? address_of(id, 0) : known->second, false);
  }
  return at->second;
}

bool world::finds(member& from, member& to) {
  auto& l = link_of(from, to);
  if (is_up(l, to)) return !is_cut(from.where.id, to.where.id);
  if (now_ < l.next_dial) return false;
  l.next_dial = now_ + dial_every_ns;
  if (!to.process || is_cut(from.where.id, to.where.id) || l.at.now() != to.where.at) {
    l.at.failed();
    return false;
  }
  l.incarnation = to.incarnation;
  hear_of(to, from, from.where.at);
  return true;
}

void world::hear_of(member& who, const member& whom, const net::address& where) {
  auto& l = link_of(who, whom);
  l.next_dial = 0;
  if (l.at.hear(where, is_up(l, whom))) l.incarnation = 0;
}

void world::peers_are(const site& where, const state::machine& machine) {
  if (!addresses_change_) return;
  auto& self = members_.at(where.id);
  machine.inventory()->nodes.for_each([&](const state::node_usage& n) {
    const auto at = net::address::parse(n.info->address());
    const auto* peer = members_.find(n.id);
    if (!at || n.id == where.id || peer == nullptr) return;
    auto& l = link_of(self, *peer);
    if (l.at.know(*at, is_up(l, *peer))) l.incarnation = l.next_dial = 0;
    self.peers[n.id] = *at;
  });
}

node_id world::who_is_at(const net::address& where) const {
  const auto is_there = [&](const auto& each) {
    return each.second.process && each.second.where.at == where;
  };
  const auto found = std::ranges::find_if(members_, is_there);
  return found == members_.end() || !addresses_change_ ? node_id{} : found->first;
}

// ---------------------------------------------------------------- what happens

void world::move(member& m) {
  stop(m, true);
  m.where.at = address_of(m.where.id, ++moves_);
  trace("moves", m.where.id, moves_, 0);
}

void world::move_everybody() {
  for (auto& [id, m] : members_)
    if (m.process) move(m);
  say_where_somebody_is();
}

// --join of the next starts, for each of them: two that find each other by way of a third only are
// no majority without that one, which may have lost its disk, or be behind.
void world::say_where_somebody_is() {
  join_at_.clear();
  for (const auto& [id, m] : members_)
    if (!m.left && m.where.generation == generation()) join_at_.push_back(m.where.at);
}

void world::look_for_moved() {
  later(look_every_ns, [this] { look_for_moved(); });
  for (auto& [id, m] : members_) {
    if (!m.process || now_ < m.paused_until) continue;
    for (const auto& where : join_at_) {
      const auto there = who_is_at(where);
      if (!there || there == id || is_cut(id, there)) continue;
      const auto& other = members_.at(there);
      if (!is_up(link_of(m, other), other)) hear_of(m, other, where);
    }
    // Links are there before anybody has something to say: witnesses wait to be spoken to.
    for (auto& [other, to] : members_)
      if (other != id) (void)finds(m, to);
    tell_address(m);
  }
}

void world::tell_address(member& m) {
  const auto* lead = leader();
  const auto id = m.where.id;
  if (lead == nullptr || lead->core().id() == id || m.where.generation != generation()) return;
  const auto known = lead->machine().node(id);
  if (!known || known->address() == m.where.at.to_string() ||
      !lead->core().configuration().contains(id))
    return;
  auto& to = members_.at(lead->core().id());
  const auto is_way = [&](auto& each) {
    auto& other = each.second;
    return &other != &m && finds(m, other) && (&other == &to || finds(other, to));
  };
  if (!std::ranges::any_of(members_, is_way)) return;
  trace("tells_address", id, to.where.id.value(), 0);
  at_once(to.where.id, [&m](driver& d) { d.learn_address(m.where); });
}

}  // namespace blixard::sim
