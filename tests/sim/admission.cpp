// Admission of nodes that start with an empty disk, modelled on apps/node/node_disk.cpp. The node
// first asks whether the cluster already knows its id, and keeps the first answer. It then repeats
// its join request until it is admitted. Requests and replies can be lost, like those of clients.
#include "messages/schema/cluster.pb.h"
#include "tests/sim/world.hpp"

namespace blixard::sim {
namespace {
constexpr std::uint64_t ask_every_ns = 200 * ms;
}

void world::start_joining(member& m) {
  m.was_member.reset();
  ask_to_join(m, m.incarnation);
}

void world::ask_to_join(member& m, std::uint64_t incarnation) {
  if (m.incarnation != incarnation || m.process) return;
  later(ask_every_ns, [this, &m, incarnation] { ask_to_join(m, incarnation); });
  const auto* lead = leader();
  if (lead == nullptr) return;
  const auto id = m.where.id;
  const auto to = lead->core().id();
  if (is_cut(id, to) || (!healing_ && dice_.chance(probability(fault::loss)))) return;
  const client_request r{.client = admission_client,
                         .attempt = id.value() << 32 | incarnation,
                         .read = !m.was_member,
                         .body = {}};
  trace("asks_to_join", id, r.read ? 0 : 1, to.value());
  on_node(to, dice_.below(300 * us),
          [r, &who = m.where](driver& d) { r.read ? d.request(r) : d.admit(r, who); });
}

void world::admission_answered(const client_reply& r) {
  auto& m = members_.at(node_id{r.attempt >> 32});
  if (m.incarnation != (r.attempt & UINT32_MAX) || m.process) return;
  // The node will retry. A reply from a cluster that has since been replaced is ignored too.
  if (r.kind != reply_kind::answered || r.generation != generation()) return;
  if (r.answer == nullptr) {  // reply to the first question, possibly a duplicate
    m.was_member = m.was_member.value_or(r.is_known);
    return;
  }
  assign_to_newest_cluster(m.where);
  if (leader() != nullptr) on_peers_changed(m.where, leader()->machine());
  m.where.ticket = admission{*m.was_member, term{r.answer->term()}};
  trace("admitted", m.where.id, *m.was_member ? 1 : 0, r.answer->term());
  start(m.where.id);
  if (healing_) return;
  on_readmitted(m.where.id);
  // The node is most dangerous while its log is nearly empty. After a restart it must still know
  // that it lost its disk, and nodes that were cut off may reach it first. So provoke both cases.
  if (dice_.one_in(3))
    later(dice_.below(100 * ms), [this, &m, incarnation = m.incarnation] {
      if (!healing_ && m.incarnation == incarnation && m.process) stop(m, dice_.one_in(2));
    });
  if (dice_.chance(probability(fault::split_change)))
    later(dice_.below(30 * ms), [this] { healing_ ? void() : split(); });
}

// Makes a host come back with an empty disk. As with corruption, only one disk is affected at a
// time. In clusters with witnesses only the witnesses lose disks, because an entry that a leader
// commits with a witness has its data on a single disk.
void world::lose_disk() {
  std::vector<member*> all;
  for (auto& [id, m] : members_)
    if (may_lose_disk(m)) all.push_back(&m);
  if (all.empty()) return;
  auto& m = *all[dice_.below(all.size())];
  // Occasionally choose a removed node, but only one that is in the inventory: when the nemesis
  // adds several nodes in one change, not all of them have registered an address.
  const auto id = m.where.id;
  const auto* lead = leader();
  if (lead == nullptr) return;
  if (!lead->core().configuration().contains(id) &&
      (!dice_.one_in(3) || lead->machine().node(id) == nullptr))
    return;
  lose_disk_of(m);
}

bool world::may_lose_disk(const member& m) const {
  return !is_other_damaged(m) && may_be_damaged(m);
}

void world::lose_disk_of(member& m) {
  const auto id = m.where.id;
  // Lose the whole host or, in half of the cases where VMs run, only the data directory. The VMs
  // then keep running.
  m.where.expire(now_);
  if (m.process) stop(m, m.where.running.empty() || counts_.disks_lost % 2 != 0);
  m.where.lose_data_directory();
  m.where.disk.replace();
  m.where.durable.disk_lost();
  checks(m.where).disk_lost(id);
  m.where.lost = true;
  ++counts_.disks_lost;
  trace("disk_lost", id, 0, 0);
  later(dice_.below(500 * ms), [this, &m, id, incarnation = m.incarnation] {
    if (m.incarnation == incarnation && !m.process) start(id);
  });
}

}  // namespace blixard::sim
