// What a live move between pools must survive without a user's help. See story.hpp.
#include <algorithm>
#include <utility>

#include "messages/domain/pools.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "tests/sim/failure.hpp"
#include "tests/sim/stories/story.hpp"

namespace blixard::sim::stories {
namespace {

void require_all_writes(world& w) {
  const auto v = w.vm();
  if (v->phase() != pb::PHASE_RUNNING || !w.running || !w.running->has_begun)
    throw failure("a moving VM runs", w.summary());
  for (const auto& disk : v->disks())
    for (const auto& c : disk.copies())
      if (const auto& h = w.at(node_id{c.node()});
          h.is_up && is_in_sync(c) &&
          h.files.at(disk.id()).data != w.truths.at(number_of(disk)).data)
        throw failure("a moving VM keeps its writes", w.summary());
}

void require_finished_move(world& w) {
  require_all_writes(w);
  const auto v = w.vm();
  const auto& disk = v->disks(0);
  const auto uses_old_pool = [](const host& h) {
    return std::ranges::any_of(h.files, [](const auto& f) { return f.second.pool == 0; });
  };
  if (disk.has_live_move() || std::ranges::any_of(w.hosts, uses_old_pool) ||
      std::cmp_not_equal(disk.copies_size(), v->spec().copies()) ||
      !std::ranges::all_of(disk.copies(), is_in_sync))
    throw failure("the move ends", w.summary());
}

/// The cluster gets no time to react.
void write_if_possible(world& w) {
  for (const auto& e : events_in(w))
    if (e.name == "the guest writes another block") e.happen(w);
}

void try_loss(world w, node_id lost, bool is_long) {
  const auto boots = w.boots + (w.vm()->node() == lost.value() ? 1 : 0);
  write_if_possible(w);
  play(w, host_is_away(lost));
  play(w, {"the guest writes", write_if_possible});
  if (is_long) play(w, {timeouts_expire, [](world&) {}});
  require_all_writes(w);
  play(w, host_returns(lost));
  require_finished_move(w);
  if (w.boots != boots) throw failure("a move restarts no guest", w.summary());
}

}  // namespace

bool advance_live_move(world& w, std::uint64_t steps) {
  if (!w.command(std::string{"disk move v --pool c --live"} + (w.in_place ? " --in-place" : "")))
    throw failure("the move begins", w.summary());
  const auto before = w.progress;
  w.settle(true, before + steps);
  return w.progress >= before + steps;
}

void try_losses_during_move(const world& w) {
  const auto v = w.vm();
  const auto& replicas = v->disks(0).copies();
  if (std::cmp_less(std::ranges::count_if(replicas, is_in_sync),
                    v->spec().copies() - (w.in_place ? 1 : 0)))
    throw failure("a move keeps the redundancy", w.summary());
  for (const auto& h : w.hosts) {
    const auto* own = replica_on(replicas, h.id);
    const bool is_only_replica =
        v->spec().copies() == 1 && own != nullptr && (own->has_move() || !has_live_move(*v));
    if (is_only_replica) continue;
    for (const bool is_long : {false, true}) try_loss(w, h.id, is_long);
  }
}

}  // namespace blixard::sim::stories
