// Disks that are put back from copies: an older one, or those of all members at once, as when a
// whole cluster moves to other machines. Of these one may be older, too: the others have what it
// lacks, and together they must find it (runtime/consensus/raft/core_restored_disk.cpp).
#include <algorithm>

#include "tests/sim/world.hpp"

namespace blixard::sim {

void world::keep_copy(member& m) {
  if (m.where.spoiled || m.where.lost || !m.where.disk.has_power()) return;
  m.older = std::make_unique<storage::sim_disk>(m.where.disk);
}

// What was copied is as after a loss of power: what was not synced is not there. Its VMs are not.
void world::put_back(member& m, const storage::sim_disk& copy) {
  const auto id = m.where.id;
  m.where.expire(now_);
  if (m.process) stop(m, true);
  m.where.lose_page();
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

void world::put_back_older(member& m) {
  if (m.older && may_lose_disk(m)) put_back(m, *m.older);
}

// All know one configuration, and nobody is away: who is asked for a vote there must be there.
void world::move_all(const member& old) {
  const auto* lead = leader();
  if (lead == nullptr || comeback_.now != comeback::stage::none) return;
  const auto conf = lead->core().configuration();
  const auto is_settled = [&](const auto& each) {
    const auto& m = each.second;
    if (!conf.contains(each.first)) return m.left || !m.process;
    return m.process && !m.where.spoiled && !m.where.lost &&
           m.process->core().configuration() == conf &&
           m.process->core().log().last_conf() <= m.process->core().applied();
  };
  if (conf.joint() || !conf.learners.empty() || !std::ranges::all_of(members_, is_settled)) return;
  // The others have what that one lacks: there must be some.
  const bool is_one_older =
      !witnesses_ && conf.voters.size() > 1 && conf.contains(old.where.id) && !dice_.one_in(4);
  trace("move_all", old.where.id, conf.voters.size(), is_one_older ? 1 : 0);
  cut_power();
  for (auto& [id, m] : members_)
    if (conf.contains(id))
      put_back(m, is_one_older && &m == &old ? *m.older : storage::sim_disk{m.where.disk});
}

}  // namespace blixard::sim
