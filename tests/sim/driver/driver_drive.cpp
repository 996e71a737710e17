// The time that a slow drive takes (site::sync_ns), and what the node reports about it.
//
// The simulated disk completes each sync at once. The driver then keeps the log's thread busy for
// the time of all those syncs, and holds back their result.
#include <algorithm>

#include "tests/sim/driver/driver.hpp"

namespace blixard::sim {

void driver::wait_for_syncs(std::uint64_t more) {
  const auto total = where_.disk.syncs();
  const auto syncs = total - std::exchange(counted_syncs_, total) + more;
  drive_busy_until_ = std::max(drive_busy_until_, now_ns()) + syncs * where_.sync_ns;
}

void driver::finish_sync() {
  if (!syncing_ || now_ns() < syncing_->due_ns) return;
  const auto done = *std::exchange(syncing_, std::nullopt);
  synced_ns_ = now_ns();
  member_->drive_synced(done.took_ns);
  if (done.seq) member_->persisted(done.seq);
}

void driver::probe_drive() {
  const bool is_idle = !writing_ && !is_drive_busy() && mail_.empty();
  if (!is_idle || now_ns() - synced_ns_ < consensus::drive_meter::probe_after_ns) return;
  if (has(mutant::idle_drive_unprobed)) return;
  wait_for_syncs(1);
  syncing_ = {{}, drive_busy_until_, where_.sync_ns};
}

state::node_observer driver::observer() {
  constexpr std::uint64_t active_within_ns = 1500 * ms;  // as in the Raft actor
  return [this, peers = member_->peers(active_within_ns)](node_id id) {
    const auto peer = std::ranges::find(peers, id, &raft::peer_status::id);
    state::node_observation out;
    out.linked = world_.is_up(id);
    out.answers = id == where_.id || (peer != peers.end() ? peer->recent_active : out.linked);
    out.witness = core().configuration().is_witness(id);
    out.votes = core().configuration().is_voter(id);
    out.host = member_->hosts().of(id);
    if (id == where_.id) out.host.drive = member_->drive();
    return out;
  };
}

}  // namespace blixard::sim
