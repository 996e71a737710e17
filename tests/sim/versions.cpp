// Programs of two versions side by side: all nodes begin with one that knows only the rules of
// level 0, and are restarted with today's, one after the other. Now and then one goes back.
//
//   programs   0 0 0    1 0 0    1 1 0    1 0 0    1 1 0    1 1 1
//   level      0        0        0        0        0        0 ──► 1, and nobody goes back
//
// The level rises once the programs of all members know the next one, also of those that are away.
// Who goes back at that very moment is too late: its program ends, and somebody starts the newer
// one again.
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
    // As the product, where every member is in the state from its admission on.
    if (lead->machine().node(id) == nullptr) return;
    all.push_back(&m);
  }
  auto& m = *all[dice_.below(all.size())];
  const bool is_old = m.where.level < limits::level;
  if (!is_old && (lead->machine().inventory()->level != 0 || !dice_.one_in(3))) return;
  m.where.level = is_old ? limits::level : 0;
  trace("program", m.where.id, m.where.level, 0);
  if (m.process) stop(m, false);
}

/// Nobody has today's program yet: who joins has not, either.
bool world::are_programs_old() const {
  return dial(fault::update) != 0 && std::ranges::none_of(members_, [](const auto& each) {
           const auto& where = each.second.where;
           return !where.witness && where.level != 0;
         });
}

/// At the end, also those that have not been heard of yet.
void world::update_all() {
  for (auto& [id, m] : members_) {
    const bool is_old = m.where.level < limits::level;
    m.where.level = m.where.said_level = limits::level;
    if (is_old && m.process) stop(m, false);
  }
}

// Seen from outside: what each member has let others hear, whatever the state says of it.
void world::level_is(const site& where, std::uint32_t level) {
  auto& known = clusters_[where.generation].level;
  auto& self = members_.at(where.id);
  if (level > known && self.process) {
    const auto& conf = self.process->core().configuration();
    const auto stays = [&](node_id id) {  // others may be on their way out
      return std::ranges::find(conf.voters, id) != conf.voters.end() ||
             std::ranges::find(conf.learners, id) != conf.learners.end();
    };
    for (const auto& [id, m] : members_)
      if (stays(id) && m.where.said_level < level)
        throw failure("versions side by side", "level " + std::to_string(level) +
                                                   " holds, and the program of node " +
                                                   to_string(id) + " does not know it");
    known = level;
  }
  if (level <= where.level) return;
  self.where.level = limits::level;  // for its next start
  throw process_ended{"an older program"};
}

}  // namespace blixard::sim
