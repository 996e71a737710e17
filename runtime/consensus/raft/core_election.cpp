// Elections (Raft section 5.2, thesis chapter 3 and section 9.6) and leader transfer (thesis 3.10).
//
// An election takes two syncs in a row, the candidate's and then a voter's. If they take longer
// than the election timeout, plain Raft starts new terms forever. With config::awaits_syncs, the
// timeout covers only the network, and an election lasts as long as its syncs do:
//
//   1. While a node syncs its term or vote, it neither campaigns nor answers pre-votes. It could
//      not vote in another term before that sync ends anyway. Its timer restarts afterwards.
//   2. A candidate that times out holds a pre-vote, which fails by rule 1 while its voters are
//      syncing. It has not left its term, so their votes still count when they arrive.
//   3. Of two simultaneous pre-votes the lower id continues, because a split vote costs a sync. A
//      node with a slow disk also grants only one of them.
//   4. After its first granted pre-vote and after each vote, a node adds two of its own sync times
//      to its timeout: the other node may have to finish one sync before it can start the next.
//      A candidate with a second vote stops waiting if only one voter is silent: the vote is then
//      tied, and that voter is likely the dead leader.
//   5. A node does not campaign while it has unsynced entries, because its disk may hang. Once
//      their sync is overdue, it does not answer pre-votes either.
#include <algorithm>
#include <utility>

#include "messages/check.hpp"
#include "runtime/base/faults/injected_bugs.hpp"
#include "runtime/consensus/raft/core.hpp"

namespace blixard::raft {

constexpr std::uint64_t simultaneous_ticks = 2;  // between the pre-votes of rule 3
namespace {
// A voter counts as stable after responding in this many consecutive intervals.
constexpr std::uint32_t stable_intervals = 10;
}  // namespace

std::uint32_t core::draw_timeout() {
  // splitmix64: cheap, and works with any seed.
  random_ += 0x9E3779B97F4A7C15ULL;
  std::uint64_t z = random_;
  z = (z ^ (z >> 30)) * 0xBF58476D1CE4E5B9ULL;
  z = (z ^ (z >> 27)) * 0x94D049BB133111EBULL;
  z ^= z >> 31;
  const std::uint64_t span = config_.election_max_ticks - config_.election_min_ticks + 1;
  return config_.election_min_ticks +
         static_cast<std::uint32_t>(z % span + span * config_.election_rank);
}

// A node may campaign if it is a voter with an intact log, is not a witness, and has applied all
// configuration changes that it has committed.
bool core::may_campaign() const {
  return (!recovering() || restored_may_vote()) && tracker_.is_voter(config_.id) &&
         (!is_witness() || injected(bug::witness_leads)) &&
         (log_.confs(applied_, commit_).empty() || injected(bug::campaign_guard));
}

bool core::is_waiting_for_disk() const noexcept {
  const auto delay = disk_speed_.delay_ticks;
  if (delay != 0 && now_ < leader_seen_at_ + config_.election_max_ticks + delay) return true;
  const bool is_overdue = unsynced_ticks_ > 2 * disk_speed_.sync_ticks + config_.election_max_ticks;
  return config_.awaits_syncs && (gate_.for_vote() || is_overdue);
}

bool core::defers_campaign() const noexcept {
  return is_waiting_for_disk() ||
         (config_.awaits_syncs && (now_ < campaign_after_ || gate_.durable() < log_.last()));
}

void core::allow_time_for_syncs() noexcept {
  if (disk_speed_.sync_ticks != 0)
    campaign_after_ = now_ + 2 * std::uint64_t{disk_speed_.sync_ticks};
}

std::uint32_t core::promise_ticks() const noexcept {
  if (!config_.check_quorum) return 0;
  if (config_.promise_ticks != 0)
    return std::min(config_.promise_ticks, config_.election_min_ticks);
  return uses_leases() ? config_.election_min_ticks : 0;
}

std::uint64_t core::promise_us() const noexcept {
  const std::uint64_t ticks = promise_ticks();
  return (ticks - std::min<std::uint64_t>(ticks, config_.promise_slack_ticks)) * config_.tick_us;
}

bool core::in_lease() const noexcept {
  if (now_ < promised_until_) return true;
  return config_.check_quorum && lead_ && election_elapsed_ < config_.election_min_ticks;
}

// A leader appends a configuration change only after applying the previous one. So every
// configuration entry in a log except the newest is committed, even if a crash kept the entries and
// lost the commit index. Without this inference, a node could win with a majority of a
// configuration that is two changes out of date.
void core::learn_commit_from_log() {
  const auto unsure = log_.confs(commit_, log_.last());
  if (unsure.size() > 1) commit_to(unsure[unsure.size() - 2]);
}

tl::expected<void, refusal> core::campaign() {
  if (is_leader()) return {};
  learn_commit_from_log();
  if (!may_campaign()) return tl::unexpected(refusal::not_promotable);
  if (config_.prevote)
    start_prevote();
  else
    start_election(false);
  return {};
}

// A node that bootstraps from a snapshot has no term yet. Its first term must not be below the
// snapshot's.
term core::next_term() const {
  return std::max(is_restored() ? next_term_after_restore() : term_.next(), log_.last_term());
}

void core::start_prevote() {
  if (config_.awaits_syncs && role_ == raft::role::candidate && !self_vote_after_)
    open_votes_ = votes_;
  prevote_until_ = now_ + simultaneous_ticks;
  role_ = raft::role::precandidate;
  lead_ = {};
  votes_.clear();
  self_vote_after_ = {};
  election_elapsed_ = 0;
  election_timeout_ = draw_timeout();
  request_votes(message_type::prevote, false, {});
  // A pre-vote promises nothing, so this node's own pre-vote counts immediately.
  record_vote(config_.id, true);
}

void core::start_election(bool force) {
  enter_term(next_term());
  role_ = raft::role::candidate;
  vote_ = config_.id;
  note_restored_vote();
  // Voters rely on the candidate's term, vote and advertised log, so all three must be durable
  // before the requests are sent. The candidate's own vote counts only from then on, too.
  self_vote_after_ = std::max(gate_.for_vote(), gate_.for_log(log_.last()));
  const bool ungated = injected(bug::vote_request_not_gated);
  request_votes(message_type::vote, force, ungated ? persist_seq{} : self_vote_after_);
}

void core::request_votes(message_type type, bool force, persist_seq after) {
  const auto ask = [&](node_id id) {
    if (id == config_.id) return;
    message& m = send(type, id);
    if (type == message_type::prevote) m.term = next_term();
    m.log_index = log_.last();
    m.log_term = log_.last_term();
    m.force = force;
    m.after = after;
  };
  if (is_restored()) {
    for (const node_id id : all_known_voters()) ask(id);
    return;
  }
  for (const progress& p : tracker_.all())
    if (tracker_.is_voter(p.id)) ask(p.id);
}

vote_result core::vote_of(node_id id) const {
  const auto v = std::ranges::find(votes_, id, &vote_record::from);
  if (v == votes_.end()) return vote_result::pending;
  return v->granted ? vote_result::won : vote_result::lost;
}

void core::record_vote(node_id from, bool granted) {
  // Only a voter's first response counts; duplicates are ignored.
  if (std::ranges::find(votes_, from, &vote_record::from) != votes_.end()) return;
  votes_.push_back({from, granted});
  const auto result = is_restored()
                          ? tally_restored_votes()
                          : tally(tracker_.conf(), [this](node_id id) { return vote_of(id); });
  switch (result) {
    case vote_result::pending:
      if (role_ == raft::role::candidate && now_ < campaign_after_ &&
          std::ranges::count(votes_, true, &vote_record::granted) > 1 &&
          votes_.size() + 1 == tracker_.conf().voters.size()) {
        campaign_after_ = now_;
        election_elapsed_ = 0;
      }
      return;
    case vote_result::lost:
      become_follower(term_, {});
      return;
    case vote_result::won:
      if (role_ == raft::role::precandidate)
        start_election(false);
      else
        become_leader();
      return;
  }
}

void core::on_vote_request(const message& m) {
  const bool pre = m.type == message_type::prevote;
  const bool yields = pre && config_.awaits_syncs && role_ == raft::role::precandidate &&
                      open_votes_.empty() && m.from < config_.id;
  const bool has_prevoted = disk_speed_.sync_ticks != 0 && now_ < prevote_until_ && !yields;
  if (pre && (is_waiting_for_disk() || has_prevoted)) return;
  const bool free = vote_ == m.from || (!vote_ && !lead_) || (pre && m.term > term_) ||
                    injected(bug::two_votes_per_term);
  const bool promised = !m.force && now_ < promised_until_;
  const bool intact = (!recovering() || injected(bug::damaged_node_votes)) && m.repair == 0;
  const bool up_to_date = log_.is_up_to_date(m.log_term, m.log_index);
  const bool grant = free && !promised && (intact || may_vote_as_restored(m)) &&
                     (up_to_date || injected(bug::election_restriction));
  if (grant && !pre) {
    election_elapsed_ = 0;
    if (vote_ != m.from) gate_.vote_changed();
    vote_ = m.from;
    if (m.copy) note_restored_vote();
  }
  if (pre && grant) {
    prevote_until_ = now_ + simultaneous_ticks;
    if (campaign_after_ == 0) allow_time_for_syncs();
    if (yields) become_follower(term_, {});
  }
  message& r = send(pre ? message_type::prevote_resp : message_type::vote_resp, m.from);
  r.commit = commit_;
  r.log_term = log_.term_at(commit_);
  r.reject = !grant;
  if (!grant) return;
  r.term = m.term;
  if (!pre && !injected(bug::vote_not_gated)) r.after = gate_.for_vote();
}

// Advances the commit index from a vote response, which carries the sender's commit index.
// Commitment holds in any term, so the response's term does not matter.
//
// Without this, a voter could be stuck with a committed configuration change and no way to learn
// that it is committed. The nodes that have that information are no longer voters, so they do not
// campaign. If their logs are longer, they reject the stuck voter. If their logs are shorter, they
// vote for it, but do not form a majority of the old configuration that it still uses.
void core::learn_commit(const message& m) {
  const bool vote = m.type == message_type::vote_resp || m.type == message_type::prevote_resp;
  if (!vote || is_leader() || m.commit <= commit_) return;
  if (!log_.matches(m.commit, m.log_term)) return;
  commit_to(m.commit);
  // The campaign counted votes of a configuration that may have been replaced.
  if (role_ != raft::role::follower && !may_campaign()) become_follower(term_, {});
}

// Sends this node's commit index to a peer that rejected the vote and has not yet committed a
// configuration change. That peer may be the only node whose log can win, but it may be unaware
// that it is a voter, because its leader failed before announcing the commit. The peer does not
// reply in turn, since its commit index is not higher than this node's.
void core::report_committed_change(const message& m) {
  if (!m.reject || !m.commit || m.commit >= commit_ || log_.confs(m.commit, commit_).empty())
    return;
  message& r = send(m.type, m.from);
  r.reject = true;
  r.commit = commit_;
  r.log_term = log_.term_at(commit_);
}

void core::on_vote_response(const message& m) {
  const bool pre = m.type == message_type::prevote_resp;
  if (!pre && !m.reject && !open_votes_.empty()) {
    role_ = raft::role::candidate;
    votes_ = std::exchange(open_votes_, {});
  }
  const bool expected = role_ == (pre ? raft::role::precandidate : raft::role::candidate);
  // A grant from an older pre-vote carries a term other than the one that this node would campaign
  // for.
  const bool of_this_round = !pre || m.reject || m.term == next_term();
  if (expected) report_committed_change(m);
  if (expected && of_this_round) record_vote(m.from, !m.reject);
}

void core::on_timeout_now() {
  if (is_leader()) return;
  learn_commit_from_log();
  if (!may_campaign()) return;
  // This only announces the election, so that no voter starts another one meanwhile (rule 4).
  if (disk_speed_.sync_ticks != 0) request_votes(message_type::prevote, true, {});
  start_election(true);
}

// ---------------------------------------------------------------- roles

void core::enter_term(blixard::term t) {
  CHECK_GE(t, term_);
  if (t != term_) {
    term_ = t;
    vote_ = {};
    matched_ = {};
    if (!injected(bug::term_not_persisted)) gate_.vote_changed();
  }
  lead_ = {};
  election_elapsed_ = 0;
  election_timeout_ = draw_timeout();
  votes_.clear();
  open_votes_.clear();
  self_vote_after_ = {};
  forwarded_reads_.clear();
  clear_leadership();
}

void core::clear_leadership() {
  heartbeat_elapsed_ = 0;
  term_start_ = {};
  ticks_without_quorum_ = 0;
  transferee_ = {};
  timeout_now_sent_ = false;
  removal_ = {};
  uncommitted_bytes_ = 0;
  replicate_wanted_ = false;
  round_wanted_ = false;
  reads_.clear();
  early_reads_.clear();
  sent_rounds_.clear();
}

void core::become_follower(blixard::term t, node_id lead) {
  // Drop unsent vote requests of the abandoned campaign. The log that they advertise may be
  // truncated before it is durable.
  if (role_ != raft::role::follower)
    std::erase_if(messages_, [](const message& m) { return asks_for_vote(m.type); });
  enter_term(t);
  role_ = raft::role::follower;
  lead_ = lead;
}

void core::accept_leader(node_id lead) {
  if (role_ != raft::role::follower) become_follower(term_, lead);
  lead_ = lead;
  leader_seen_at_ = now_;
  if (now_ >= campaign_after_) campaign_after_ = 0;
  disk_reports_.clear();
  if (is_restored()) wait_for_intact_members();
  election_elapsed_ = 0;
  promised_until_ = std::max(promised_until_, now_ + promise_ticks());
}

void core::become_leader() {
  CHECK(role_ == raft::role::candidate);
  enter_term(term_);
  role_ = raft::role::leader;
  lead_ = config_.id;
  tracker_.reset(log_.last().next());
  progress& self = *tracker_.find(config_.id);
  self.become_replicate();
  self.acknowledge(gate_.durable());
  uncommitted_bytes_ = log_.bytes(commit_.next(), log_.last());
  // Entries of earlier terms are committed together with this one (section 5.4.2).
  term_start_ = append_own(entry_kind::normal, {});
}

// ---------------------------------------------------------------- transfer

tl::expected<void, refusal> core::transfer(node_id target) {
  if (is_leader()) return start_transfer(target);
  if (!lead_) return tl::unexpected(refusal::no_leader);
  if (!config_.forward) return tl::unexpected(refusal::not_leader);
  send(message_type::transfer, lead_).target = target;
  return {};
}

tl::expected<void, refusal> core::start_transfer(node_id target) {
  const progress* p = tracker_.find(target);
  if (p == nullptr) return tl::unexpected(refusal::unknown_peer);
  if (target == config_.id) {
    // A transfer to the leader itself cancels the current transfer. The leader accepts proposals
    // again, although the previous target may still campaign.
    transferee_ = {};
    return {};
  }
  if (p->learner || p->witness) return tl::unexpected(refusal::invalid);
  if (p->repair != 0) return tl::unexpected(refusal::dropped);
  if (target == transferee_) return {};
  transferee_ = target;
  election_elapsed_ = 0;
  finish_transfer_if_caught_up(*p);
  replicate_wanted_ = true;
  return {};
}

void core::finish_transfer_if_caught_up(const progress& p) {
  if (p.id != transferee_ || p.match != log_.last() || p.repair != 0) return;
  timeout_now_sent_ = true;
  send(message_type::timeout_now, p.id);
}

bool core::is_fit_to_lead(node_id id) const noexcept { return std::ranges::count(unfit_, id) == 0; }

// Implements election priority: transfers leadership to the voter with the best (lowest) rank once
// that voter has proved stable.
void core::yield_to_better_rank() {
  if (config_.election_rank == 0 || transferee_) return;
  const progress* best = nullptr;
  for (const progress& p : tracker_.all()) {
    const bool eligible = p.state == progress_state::replicate && !p.learner && !p.witness &&
                          p.repair == 0 && p.active_intervals >= stable_intervals &&
                          is_fit_to_lead(p.id);
    const std::uint32_t bar = best == nullptr ? config_.election_rank : best->rank;
    if (eligible && p.id != config_.id && p.rank < bar) best = &p;
  }
  if (best != nullptr) (void)start_transfer(best->id);
}

// Transfers leadership if this node's disk falls behind. The followers commit without the leader's
// disk, so unwritten entries pile up in the leader's memory. A follower has no such problem,
// because its acknowledgements throttle what it receives.
void core::yield_to_faster_disk() {
  const std::uint64_t limit = config_.max_unsynced_bytes;
  if (limit == 0 || gate_.unsynced_bytes(commit_) < limit / 2) return;
  const progress* best = nullptr;
  for (const progress& p : tracker_.all()) {
    const bool eligible = p.id != config_.id && p.state == progress_state::replicate &&
                          !p.learner && !p.witness && p.repair == 0 && p.recent_active &&
                          is_fit_to_lead(p.id);
    if (eligible && p.match > (best == nullptr ? gate_.durable() : best->match)) best = &p;
  }
  if (best != nullptr) (void)start_transfer(best->id);
}

void core::forget_leader() {
  // Keep the leader if this node makes promises: the leader's lease reads depend on them.
  if (!is_leader() && promise_ticks() == 0) lead_ = {};
}

}  // namespace blixard::raft
