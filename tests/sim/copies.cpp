// Faults that restore node disks from copies: either one disk from an older copy, or all disks
// together, as when a whole cluster is transferred to other machines. In the second case one copy
// may also be older. The other nodes then have the entries that it lacks, and the cluster must not
// lose them (runtime/consensus/raft/core_restored_disk.cpp).
#include <algorithm>

#include "tests/sim/world.hpp"

namespace blixard::sim {

void world::save_disk_copy(member& m) {
  if (m.where.corrupted || m.where.lost || !m.where.disk.has_power()) return;
  m.older = std::make_unique<storage::sim_disk>(m.where.disk);
}

// A copy looks like a disk after a power failure: unsynced writes are missing. The node's VMs are
// gone too.
void world::restore_disk_copy(member& m, const storage::sim_disk& copy) {
  const auto id = m.where.id;
  m.where.expire(now_);
  if (m.process) stop(m, true);
  m.where.lose_data_directory();
  m.where.disk.put_back(copy);
  m.where.durable.disk_lost();
  checks(m.where).disk_lost(id);
  m.where.lost = true;
  m.older.reset();
  ++counts_.disks_lost;
  trace("put_back", id, 0, 0);
  later(dice_.below(500 * ms), [this, &m, id, incarnation = m.incarnation] {
    if (m.incarnation == incarnation && !m.process) start(id);
  });
}

// A restore takes longer than a deposed leader needs to step down. That leader could otherwise
// repair the node in a term that it has forgotten (runtime/consensus/raft/README.md).
void world::restore_older_copy(member& m) {
  const bool has_deposed_leader = std::ranges::any_of(members_, [&](const auto& each) {
    const auto& other = each.second.process;
    return other && other->core().is_leader() && m.process &&
           other->core().current_term() < m.process->core().current_term();
  });
  if (m.older && may_lose_disk(m) && !has_deposed_leader) restore_disk_copy(m, *m.older);
}

// Restores all members from copies. Requires that all of them are up and agree on the
// configuration, so that every voter named in a copy exists afterwards.
void world::restore_all_from_copies(const member& old) {
  const auto* lead = leader();
  if (lead == nullptr || comeback_.now != comeback::stage::none) return;
  const auto conf = lead->core().configuration();
  const auto is_settled = [&](const auto& each) {
    const auto& m = each.second;
    if (!conf.contains(each.first)) return m.left || !m.process;
    return m.process && !m.where.corrupted && !m.where.lost &&
           m.process->core().configuration() == conf &&
           m.process->core().log().last_conf() <= m.process->core().applied();
  };
  if (conf.joint() || !conf.learners.empty() || !std::ranges::all_of(members_, is_settled)) return;
  // One copy can only be older if other voters have the entries that it lacks.
  const bool is_one_older =
      !witnesses_ && conf.voters.size() > 1 && conf.contains(old.where.id) && !dice_.one_in(4);
  trace("move_all", old.where.id, conf.voters.size(), is_one_older ? 1 : 0);
  cut_power();
  for (auto& [id, m] : members_)
    if (conf.contains(id))
      restore_disk_copy(m, is_one_older && &m == &old ? *m.older : storage::sim_disk{m.where.disk});
}

}  // namespace blixard::sim
