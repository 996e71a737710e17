// A node whose disk is an older copy of itself, put back from a backup or a snapshot.
//
// It has forgotten what it acknowledged and voted for since the copy was made, so it is repaired
// like one whose log is damaged (core_repair.cpp). But its log has no gaps: it is the log of an
// earlier moment. So where all voters are copies, as after a whole cluster was restored, nobody
// knows more than they do, and they vote anew:
//
//   - The winner needs the votes of all voters, each of them a copy. So its log is the newest of
//     all and holds whatever one of them knows to be committed (section 5.4.3: what they hold are
//     moments of one history).
//   - Its term is `lost_terms` above theirs, and so above whatever there was in the lost time:
//     no entry of that has the term of a new one (Log Matching,
//     section 5.3).
//   - Then it is whole, and repairs the others. They may be needed before they are: with the vote
//     each notes its term as hard_state::floor, and from then on votes for whole candidates, too,
//     whose logs end in that term or later. Such a log comes from a leader that was elected after
//     this node had come back, so that it lacks nothing that was committed before.
//
// Members that are whole have some time to speak up first: the copy may be so old that it does not
// know them. One that was away, and is no voter, has entries of the lost time: it can follow nobody
// any more, and must say so.
#include <algorithm>

#include "runtime/base/faults/injected_bugs.hpp"
#include "runtime/consensus/raft/core.hpp"

namespace blixard::raft {
namespace {
// More elections than there were between a copy and its return.
constexpr std::uint64_t lost_terms = 1'000'000;
// Longest election timeouts without a word of a leader, or of a whole candidate with a newer log.
constexpr std::uint64_t timeout_timeouts = 10;
}  // namespace

void core::wait_for_whole_members() noexcept {
  copies_vote_at_ = now_ + timeout_timeouts * config_.election_max_ticks;
}

term core::next_term_of_copy() const {
  return floor_ == no_floor ? term_.plus(lost_terms) : term_.next();
}

// In force, and at the end of the log: a change that nobody here knows to be committed may be.
std::vector<node_id> core::all_known_voters() const {
  std::vector<node_id> all;
  for (const conf_state& conf : {tracker_.conf(), newest_known_conf()})
    for (const auto* half : {&conf.voters, &conf.outgoing})
      all.insert(all.end(), half->begin(), half->end());
  std::ranges::sort(all);
  all.erase(std::unique(all.begin(), all.end()), all.end());
  return all;
}

vote_result core::tally_of_copies() const {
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

bool core::may_vote_as_copy(const message& m) noexcept {
  if (!is_copy()) return false;
  if (m.copy) return copies_may_vote();
  if (m.repair != 0) return false;
  if (m.log_term >= floor_) return true;
  if (log_.is_up_to_date(m.log_term, m.log_index)) wait_for_whole_members();
  return false;
}

// What is committed stands in the log of every leader (section 5.4.3), but for this.
bool core::is_of_another_history(const message& m) const {
  if (m.term.value() < lost_terms) return false;  // no leader has come from copies yet
  const auto differs = [&](log_index at, term t) {
    return at <= commit_ && log_.knows_term(at) && log_.term_at(at) != t;
  };
  return differs(m.log_index, m.log_term) ||
         std::ranges::any_of(m.entries, [&](const entry& e) { return differs(e.index, e.term); });
}

void core::note_vote_among_copies() noexcept {
  if (is_copy()) floor_ = std::min(floor_, term_);
}

}  // namespace blixard::raft
