// Rolling updates. All nodes start with the program of the previous release, and are restarted one
// by one with the current program. Occasionally one is rolled back.
//
//   programs   5 5 5    6 5 5    6 6 5    6 5 5    6 6 5    6 6 6
//   level      5        5        5        5        5        5 ──► 6, and rollbacks stop
//
// The level rises once all members support the next one, including members that are down. A node
// that is rolled back at that very moment is too late: its program exits, and the simulated
// operator starts the newer one again.
#include <algorithm>
#include <utility>

#include "runtime/state/core/inventory.hpp"
#include "tests/sim/world.hpp"

namespace blixard::sim {

void world::update() {
  const auto* lead = leader();
  if (lead == nullptr) return;
  const auto& conf = lead->core().configuration();
  std::vector<member*> all;
  for (auto& [id, m] : members_) {
    if (m.where.witness || !conf.contains(id)) continue;
    // In the product every member is in the state from its admission on, so wait for that.
    if (lead->machine().node(id) == nullptr) return;
    all.push_back(&m);
  }
  auto& m = *all[dice_.below(all.size())];
  const bool is_old = m.where.level < limits::level;
  if (!is_old && (lead->machine().inventory()->level == limits::level || !dice_.one_in(3))) return;
  m.where.level = is_old ? limits::level : limits::level_min;
  trace("program", m.where.id, m.where.level, 0);
  if (m.process) stop(m, false);
}

/// Returns true if no node has the current program yet. New nodes then get the old one too.
bool world::are_programs_old() const {
  return probability(fault::update) != 0 && std::ranges::none_of(members_, [](const auto& each) {
           const auto& where = each.second.where;
           return !where.witness && where.level == limits::level;
         });
}

/// Updates all remaining nodes at the end of a run.
void world::update_all() {
  for (auto& [id, m] : members_) {
    const bool is_old = m.where.level < limits::level;
    m.where.level = m.where.announced_level = limits::level;
    if (is_old && m.process) stop(m, false);
  }
}

// Checks a new level against the levels that the members have really announced, independently of
// what the state records.
void world::on_feature_level(const site& where, std::uint32_t level) {
  auto& known = clusters_[where.generation].level;
  auto& self = members_.at(where.id);
  if (level > known && self.process) {
    const auto& conf = self.process->core().configuration();
    const auto stays = [&](node_id id) {  // other nodes may be leaving the cluster
      return std::ranges::find(conf.voters, id) != conf.voters.end() ||
             std::ranges::find(conf.learners, id) != conf.learners.end();
    };
    for (const auto& [id, m] : members_)
      if (stays(id) && m.where.announced_level < level)
        throw failure("mixed versions", "level " + std::to_string(level) +
                                            " is active, but the program of node " + to_string(id) +
                                            " does not support it");
    known = level;
  }
  if (level <= where.level) return;
  self.where.level = limits::level;  // for its next start
  throw process_ended{"an older program"};
}

}  // namespace blixard::sim
