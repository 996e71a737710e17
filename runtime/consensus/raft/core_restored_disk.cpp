// Handles a restored node: a node whose disk was restored from an older backup or snapshot.
//
// A restored node has forgotten the entries that it acknowledged and the votes that it cast since
// the backup. It is therefore repaired like a node with a damaged log (core_repair.cpp). Unlike a
// damaged log, though, its log has no gaps; it is merely old. If all voters are restored nodes, for
// example after the whole cluster was restored, no voter has newer data, and they hold a special
// election:
//
// - The winner needs the votes of all voters, and each must be a restored node. The winner's log is
//   then the newest and contains every entry that any of them has committed (section 5.4.3: their
//   logs are different moments of one history).
// - The winner's term is `lost_terms` higher than theirs, and so higher than any term since the
//   backup. No lost entry can then share a term with a new entry (Log Matching, section 5.3).
// - The winner then counts as intact and repairs the others. Their votes may be needed before that
//   repair finishes. So each node records the term of its vote as hard_state::floor, and from then
//   on also votes for intact candidates whose logs end in that term or later. Such a log comes from
//   a leader that was elected after this node was restored, so it lacks no entry that was committed
//   before.
//
// Restored nodes first wait for intact members to contact them, because the backup may be too old
// to list those members. An intact non-voter that was offline may hold entries from after the
// backup. It can never follow a leader again and must report that (has_diverged()).
#include <algorithm>

#include "runtime/base/faults/injected_bugs.hpp"
#include "runtime/consensus/raft/core.hpp"

namespace blixard::raft {
namespace {
// Higher than the number of elections that can take place between a backup and its restore.
constexpr std::uint64_t lost_terms = 1'000'000;
// Restored nodes wait this many maximum election timeouts for a message from a leader, or from an
// intact candidate with a newer log.
constexpr std::uint64_t restore_wait_timeouts = 10;
}  // namespace

void core::wait_for_intact_members() noexcept {
  restored_vote_at_ = now_ + restore_wait_timeouts * config_.election_max_ticks;
}

term core::next_term_after_restore() const {
  return floor_ == no_floor ? term_.plus(lost_terms) : term_.next();
}

// Returns the voters of both the active configuration and the configuration at the end of the log.
// A change may have been committed even if no restored node recorded the commit.
std::vector<node_id> core::all_known_voters() const {
  std::vector<node_id> all;
  for (const conf_state& conf : {tracker_.conf(), newest_known_conf()})
    for (const auto* half : {&conf.voters, &conf.outgoing})
      all.insert(all.end(), half->begin(), half->end());
  std::ranges::sort(all);
  all.erase(std::unique(all.begin(), all.end()), all.end());
  return all;
}

vote_result core::tally_restored_votes() const {
  if (injected(bug::majority_of_copies))
    return tally(tracker_.conf(), [this](node_id id) { return vote_of(id); });
  auto result = vote_result::won;
  for (const node_id id : all_known_voters()) {
    const auto vote = vote_of(id);
    if (vote == vote_result::lost) return vote;
    if (vote == vote_result::pending) result = vote;
  }
  return result;
}

bool core::may_vote_as_restored(const message& m) noexcept {
  if (!is_restored()) return false;
  if (m.copy) return restored_may_vote();
  if (m.repair != 0) return false;
  if (m.log_term >= floor_) return true;
  if (log_.is_up_to_date(m.log_term, m.log_index)) wait_for_intact_members();
  return false;
}

// Returns true if an append conflicts with a locally committed entry. Every leader has all
// committed entries (section 5.4.3), unless it was elected after a restore.
bool core::conflicts_with_committed(const message& m) const {
  if (m.term.value() < lost_terms) return false;  // no restored node has become leader yet
  const auto differs = [&](log_index at, term t) {
    return at <= commit_ && log_.knows_term(at) && log_.term_at(at) != t;
  };
  return differs(m.log_index, m.log_term) ||
         std::ranges::any_of(m.entries, [&](const entry& e) { return differs(e.index, e.term); });
}

void core::note_restored_vote() noexcept {
  if (is_restored()) floor_ = std::min(floor_, term_);
}

}  // namespace blixard::raft
