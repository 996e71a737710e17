// The `comeback` fault: a removed node returns with an empty disk and meets nodes that have missed
// the membership changes.
//
//   voters   A B C      B is cut off
//            A B C D    D is added
//            A B   D    C is removed, loses its disk and asks to join
//            A B   D    C is admitted and reaches only B; to B, they are a majority of A B C
//
// Neither B nor C has the entries that A and D committed in the meantime. With five voters, two are
// cut off. Each step waits for the previous one, and other faults can abort the sequence.
#include "tests/sim/world.hpp"

namespace blixard::sim {
namespace {
constexpr std::uint64_t timeout_ns = 4000 * ms;  // for all steps before the meeting
constexpr std::uint64_t meeting_ns = 1000 * ms;  // several election timeouts
}  // namespace

void world::begin_comeback() {
  const auto* lead = leader();
  if (lead == nullptr || comeback_.now != comeback::stage::none) return;
  const auto& core = lead->core();
  auto others = core.configuration().voters;
  const auto voters = others.size();
  std::erase(others, core.id());
  // With an even number of voters, the remaining nodes would have no majority.
  if (voters % 2 == 0 || voters == 1 || others.size() + 1 != voters || core.configuration().joint())
    return;
  const auto take = [&] {
    const auto at = others.begin() + static_cast<std::ptrdiff_t>(dice_.below(others.size()));
    const auto id = *at;
    others.erase(at);
    return id;
  };
  const auto removed = take();
  // The node must be in the inventory. When several nodes are added in one change, not all of them
  // have registered an address.
  if (!may_lose_disk(members_.at(removed)) || lead->machine().node(removed) == nullptr) return;
  comeback_.removed = removed;
  for (auto n = voters / 2; n > 0; --n) comeback_.apart.push_back(take());
  comeback_.now = comeback::stage::grows;
  comeback_.until = now_ + timeout_ns;
  trace("comeback", removed, comeback_.apart.front().value(), voters);
  comeback_.added = new_member(false);
  ask_change(core.id(), {.changes = {{raft::conf_op::learner, comeback_.added}}});
}

void world::advance_comeback() {
  if (now_ > comeback_.until) {
    comeback_ = {};
    return;
  }
  const auto* lead = leader();
  if (lead == nullptr || is_isolated_for_comeback(lead->core().id())) return;
  const auto& conf = lead->core().configuration();
  auto& m = members_.at(comeback_.removed);
  // Wait while another disk is lost: removing a voter then would leave no majority.
  if (comeback_.now == comeback::stage::grows && conf.is_voter(comeback_.added) &&
      may_lose_disk(m)) {
    comeback_.now = comeback::stage::shrinks;
    ask_change(lead->core().id(), {.changes = {{raft::conf_op::remove, comeback_.removed}}});
  } else if (comeback_.now == comeback::stage::shrinks && !conf.contains(comeback_.removed) &&
             may_lose_disk(m)) {
    comeback_.now = comeback::stage::returns;
    lose_disk_of(m);
  }
}

void world::on_readmitted(node_id id) {
  if (comeback_.now != comeback::stage::returns || id != comeback_.removed) return;
  comeback_.now = comeback::stage::meets;
  comeback_.apart.push_back(id);
  comeback_.until = now_ + meeting_ns;
  trace("meets", id, comeback_.apart.front().value(), 0);
}

}  // namespace blixard::sim
