// Configuration changes (thesis chapter 4). A change takes effect when it is applied. Only one
// change is in flight at a time, and none before the leader has committed an entry of its own term.
#include <algorithm>
#include <utility>

#include "messages/check.hpp"
#include "runtime/base/faults/injected_bugs.hpp"
#include "runtime/consensus/raft/codec.hpp"
#include "runtime/consensus/raft/confchange.hpp"
#include "runtime/consensus/raft/core.hpp"

namespace blixard::raft {

bool core::conf_change_allowed(const conf_change& change) const {
  // While an earlier change is unapplied, a new one would be validated against a configuration that
  // is about to be replaced. Before the first commit of the term, a new change could overtake a
  // change by another leader (the 2015 erratum on single-server changes).
  if (log_.last_conf() > applied_ && !injected(bug::change_while_pending)) return false;
  if (!committed_in_term()) return false;
  const auto next = apply_change(tracker_.conf(), change);
  return next && keeps_data_voter(*next);
}

// Returns the highest index that may be committed or sent to a witness.
//
// With witnesses, a quorum may hold an entry's index and term without its data. The data must be on
// a node that can become leader. So the entry must be durable on this leader and on at least one
// voter with data in each half of the configuration. From a pending configuration entry onward, it
// must also be durable on a voter with data that remains after the change. Otherwise the removed
// node could be the only one that has the data.
log_index core::data_limit() const {
  const conf_state& conf = tracker_.conf();
  if (conf.witnesses.empty() || injected(bug::witness_has_data)) return log_.last();
  const auto durable = [](const progress& p) { return p.repair == 0 ? p.match.value() : 0; };
  std::uint64_t sure = std::min(log_.last().value(), tracker_.data_of(durable));
  if (const progress* self = tracker_.find(config_.id)) sure = std::min(sure, durable(*self));
  const log_index change = log_.last_conf();
  if (change <= applied_ || change.value() > sure) return log_index{sure};
  const auto decoded = decode_conf_change(log_.at(change).data);
  const auto next = decoded ? apply_change(conf, *decoded) : conf_result{conf};
  if (!next) return log_index{sure};
  const auto reached = [&](node_id id) {
    const progress* p = tracker_.find(id);
    return p == nullptr ? 0 : durable(*p);
  };
  return log_index{std::min(sure, std::max(data_index(*next, reached), change.prev().value()))};
}

// Returns true if a voter with data in `next` has all committed entries and responded recently.
// Without such a voter the change is rejected, because it would block itself and all later entries
// (see data_limit()).
bool core::keeps_data_voter(const conf_state& next) const {
  if (next.witnesses.empty()) return true;
  const auto ready = [&](node_id id) -> std::uint64_t {
    const progress* p = tracker_.find(id);
    const bool up = p != nullptr && p->repair == 0 && p->match >= commit_;
    return up && (id == config_.id || p->recent_active) ? 1 : 0;
  };
  return data_index(next, ready) != 0;
}

// A rejected change is appended as an empty entry, so that the proposer can see the rejection at
// that index.
log_index core::append_conf(const conf_change& change, slice encoded) {
  if (!conf_change_allowed(change)) return append_own(entry_kind::normal, {});
  return append_own(entry_kind::conf, std::move(encoded));
}

tl::expected<log_index, refusal> core::propose_conf(const conf_change& change) {
  slice encoded = encode_conf_change(change);
  if (is_leader()) {
    if (auto ok = may_append(encoded.size()); !ok) return ok;
    return append_conf(change, std::move(encoded));
  }
  if (!lead_) return tl::unexpected(refusal::no_leader);
  if (!config_.forward) return tl::unexpected(refusal::not_leader);
  message& m = send(message_type::propose, lead_);
  m.entries.push_back({{}, {}, entry_kind::conf, std::move(encoded)});
  return log_index{};
}

const conf_state* core::applied(log_index index) {
  if (index <= applied_) return nullptr;
  CHECK_LE(index, last_output_index_);
  log_index changed_by;
  for (const log_index at : log_.confs(applied_, index))
    if (apply_conf_entry(at)) changed_by = at;
  applied_ = index;
  if (changed_by) after_conf_applied(changed_by);
  maybe_auto_leave();
  return changed_by ? &tracker_.conf() : nullptr;
}

bool core::apply_conf_entry(log_index index) {
  const auto change = decode_conf_change(log_.at(index).data);
  if (!change) return false;
  auto next = apply_change(tracker_.conf(), *change);
  // The leader validates a change before appending it. If it is invalid anyway, every node skips it
  // in the same way.
  if (!next || *next == tracker_.conf()) return false;
  use_conf(std::move(*next));
  return true;
}

void core::use_conf(conf_state conf) {
  tracker_.set_conf(std::move(conf), log_.last().next());
  conf_changed_ = true;
}

void core::after_conf_applied(log_index change) {
  if (!is_leader()) {
    // A candidate that is no longer a voter cannot win its election.
    if (role_ != raft::role::follower && !tracker_.is_voter(config_.id)) become_follower(term_, {});
    return;
  }
  replicate_wanted_ = true;
  if (transferee_ && !tracker_.is_voter(transferee_)) transferee_ = {};
  if (!tracker_.is_voter(config_.id) && config_.step_down_on_removal) {
    // Keep leading until a quorum of the remaining voters has learned that the change is committed.
    // Before that, they might be unable to elect a leader without this node.
    removal_ = change;
    round_wanted_ = true;
  }
  // The new quorum may already have acknowledged more than the old one.
  maybe_commit();
  answer_confirmed_reads();
}

void core::maybe_auto_leave() {
  const conf_state& conf = tracker_.conf();
  if (!conf.joint() || !conf.auto_leave || !committed_in_term()) return;
  if (log_.last_conf() <= applied_) append_own(entry_kind::conf, encode_conf_change({}));
}

void core::step_down_if_removal_known() {
  if (!removal_) return;
  const auto known = [](const progress& p) { return std::uint64_t{p.knows_removal}; };
  if (tracker_.quorum_of(known) > 0 && tracker_.data_of(known) > 0) become_follower(term_, {});
}

}  // namespace blixard::raft
