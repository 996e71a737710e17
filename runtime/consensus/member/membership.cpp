#include "runtime/consensus/member/membership.hpp"

#include <algorithm>
#include <utility>

#include "messages/check.hpp"
#include "messages/proto.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/faults/injected_recovery_bugs.hpp"
#include "runtime/base/os/exit_code.hpp"

namespace blixard::consensus {
namespace {

// A learner becomes a voter when it is this close to the leader, or has what was committed one look
// (ten ticks) ago, which under load is many more entries: it would not slow commits down.
constexpr std::uint64_t promote_lag_entries = 100;
constexpr std::size_t told_max = 1000;  // strangers that are remembered

/// For the change's events.
pb::NodeAddress asked_by(const pb::AdminRequest& request) {
  pb::NodeAddress context;
  if (request.has_who()) *context.mutable_who() = request.who();
  context.set_time_ms(request.time_ms());
  return context;
}

}  // namespace

membership::membership(member_context& b)
    : b_(b), was_member_(b.core.configuration().contains(b.core.id())) {}

// ---------------------------------------------------------------- joining

std::optional<error> membership::why_not_join(const pb::AdminRequest& request) const {
  const auto& wish = request.join();
  const node_id id{wish.node()};
  if (!id || wish.address().empty())
    return make_error(errc::invalid_argument, "a node needs an id and an address to join");
  if (const auto level = b_.to.level(); wish.itself() && wish.level() < level)
    return make_error(errc::invalid_argument,
                      "the version on node " + to_string(id) +
                          " is older than that of the members: it supports level " +
                          std::to_string(wish.level()) + ", but the cluster is at level " +
                          std::to_string(level),
                      "update Blixard on that node");
  const auto& conf = b_.core.configuration();
  const bool member = conf.contains(id);
  // What a node is does not change with its disk: an id that was a witness's never gets data.
  if ((wish.itself() || !member) && conf.is_witness(id) != wish.witness() &&
      (member || conf.is_witness(id)))
    return make_error(errc::invalid_argument,
                      "node " + to_string(id) +
                          (wish.witness() ? " is a member with data, not a witness"
                                          : " is or was a witness, which has no data"),
                      "take another id, or start it as before");
  // Both would be needed from then on. And it runs only when it has heard that it was admitted: who
  // tells it that, where the other one stops before?
  if (wish.witness() && !member && conf.voters.size() == 1 &&
      !injected(recovery_bug::witness_beside_one))
    return make_error(errc::invalid_state,
                      "a witness cannot join a cluster that has only one voter",
                      "let another node with data join first");
  const auto other = b_.to.who_is_at(wish.address());
  if (!other) return other.error();
  // Two processes of one id would acknowledge for each other what only one of them has.
  if (member && is_there(id) && (wish.itself() || *other != id))
    return make_error(errc::conflict,
                      "node " + to_string(id) + " is a member and runs at another address",
                      "stop it first, or take another id");
  if (*other && *other != id)
    return make_error(errc::conflict,
                      wish.address() + " is the address of node " + to_string(*other),
                      "each node needs its own address");
  return std::nullopt;
}

void membership::join(const origin& from, const pb::AdminRequest& request) {
  if (const auto why = why_not_join(request)) return b_.to.refuse(from, *why);
  const auto& wish = request.join();
  auto context = asked_by(request);
  context.set_node(wish.node());
  context.set_address(wish.address());
  if (wish.witness() && wish.itself()) context.set_disk(wish.disk());
  const auto& conf = b_.core.configuration();
  if (wish.witness() || conf.is_witness(node_id{wish.node()})) context.set_name(wish.name());
  const bool member = conf.contains(node_id{wish.node()});
  const auto fresh = wish.witness() ? raft::conf_op::witness : raft::conf_op::learner;
  change(from, {.changes = {{member ? raft::conf_op::update : fresh, node_id{wish.node()}}},
                .context = to_slice(context)});
}

void membership::change(const origin& from, const raft::conf_change& change) {
  const auto index = b_.core.propose_conf(change);
  if (!index) {
    auto e = make_error(errc::overloaded, "the leader cannot change the membership at the moment",
                        "try again");
    e.retry_after_ms = 200;
    return b_.to.refuse(from, e);
  }
  last_proposed_ = *index;
  b_.commands.add({*index, b_.core.current_term(), from, b_.to.now_ns()});
}

// One change at a time, but of several nodes at once, through a joint configuration: a cluster of
// one that two join is never one of two voters, of whom none may fail.
void membership::look_at_voters() {
  const auto commit = b_.core.commit().value();
  const auto before = std::exchange(committed_before_, commit);
  const auto& conf = b_.core.configuration();
  // What this term's first entry finds is known here: who is wanted, too.
  const auto& core = b_.core;
  if (!core.is_leader() || last_proposed_ > b_.applied || conf.joint() ||
      !core.log().knows_term(b_.applied) || core.log().term_at(b_.applied) != core.current_term() ||
      (conf.learners.empty() && conf.voters.size() <= voter_set_.wanted))
    return;
  // Whether somebody could take a voter's place is a question about all learners: not so often.
  if (conf.voters.size() == voter_set_.wanted && b_.ticks % 100 != 0) return;
  const auto enough = std::min(commit - std::min(commit, promote_lag_entries), before);
  auto seen = b_.core.status();
  b_.heard.complete(seen, b_.to.now_ns(), b_.how.voter_timeout_ns, b_.leading_since_ns);
  const auto change = next_change(voter_set_, conf, seen.peers, b_.core.id(), log_index{enough});
  if (change.changes.empty()) return;
  const auto index = b_.core.propose_conf(change);
  if (!index) return;
  last_proposed_ = *index;
  for (const auto& c : change.changes)
    b_.note(c.op == raft::conf_op::voter ? fact::votes : fact::votes_no_more, c.node);
}

// ---------------------------------------------------------------- leaving

std::optional<error> membership::why_not_remove(node_id id) const {
  const auto& conf = b_.core.configuration();
  if (!conf.contains(id))
    return make_error(errc::not_found, "node " + to_string(id) + " is not a member",
                      "see `cluster status`");
  if (!conf.is_voter(id)) return std::nullopt;
  if (conf.voters.size() == 1)
    return make_error(errc::invalid_state, "the last voter cannot be removed");
  // One whose log is being repaired votes for nothing yet.
  const auto peers = b_.core.status().peers;
  const auto is_whole = [&](node_id v) {
    const auto p = std::ranges::find(peers, v, &raft::peer_status::id);
    return p == peers.end() || !p->recovering;
  };
  const auto there = std::ranges::count_if(
      conf.voters, [&](node_id v) { return v != id && is_there(v) && is_whole(v); });
  const auto left = static_cast<std::ptrdiff_t>(conf.voters.size()) - 1;
  if (there > left / 2) return std::nullopt;
  return make_error(errc::invalid_state,
                    "without node " + to_string(id) + " only " + std::to_string(there) + " of " +
                        std::to_string(left) + " voters would be up: no majority",
                    "bring the others back, or remove those that are gone first");
}

void membership::remove(const admin_request& request, node_id id) {
  if (const auto why = why_not_remove(id)) return b_.to.refuse(request.from, *why);
  // A leader lets somebody who stays do it. If it did it itself it would hear of no leader any
  // more, and the clients that are connected to it would wait for one until it ends.
  if (id == b_.core.id() && !leaving_.frame && hand_over())
    leaving_ = {request.from, request.frame, b_.ticks + 2 * b_.how.election_ticks};
  else
    remove_member(request.from, *request.frame, id);
}

// Whoever leads now takes this node out of the configuration; this node, if nobody wanted to lead.
void membership::leave() {
  const auto [from, frame, until] = std::exchange(leaving_, {});
  if (!b_.core.is_leader()) return b_.to.route(from, frame);
  // Others may have been removed, or lost, while it waited.
  if (const auto why = why_not_remove(b_.core.id())) return b_.to.refuse(from, *why);
  remove_member(from, *frame, b_.core.id());
}

// Its VMs may still run until its lease ends: from here on it gets no grant, and the leader gives
// them free once the end is certain.
void membership::remove_member(const origin& from, const frame& request, node_id id) {
  pb::AdminRequest asked;
  CHECK(parse(asked, request.body()));  // it was when it came
  change(from, {.changes = {{raft::conf_op::remove, id}}, .context = to_slice(asked_by(asked))});
}

// ---------------------------------------------------------------- handing over

void membership::transfer(const origin& from, node_id target) {
  if (target == b_.core.id()) return b_.to.done(from, {});
  if (transfer_.target)
    return b_.to.refuse(from,
                        make_error(errc::conflict, "leadership is being handed over already"));
  const auto begun = b_.core.transfer(target);
  if (!begun && begun.error() == raft::refusal::dropped)
    return b_.to.refuse(
        from, make_error(errc::invalid_state, "node " + to_string(target) + " is recovering",
                         "see `cluster status`"));
  if (!begun)
    return b_.to.refuse(
        from, make_error(errc::not_found, "node " + to_string(target) + " is not a voter with data",
                         "see `cluster status`"));
  transfer_ = {from, target, b_.to.now_ns() + b_.how.transfer_timeout_ns};
}

bool membership::hand_over() {
  if (!b_.core.is_leader() || transfer_.target) return false;
  node_id best;
  log_index match;
  for (const auto& p : b_.core.status().peers) {
    if (p.id == b_.core.id() || p.learner || p.witness || p.recovering || !p.recent_active)
      continue;
    if (best && p.match <= match) continue;
    best = p.id;
    match = p.match;
  }
  b_.to.flush_soon();
  return best && b_.core.transfer(best);
}

void membership::leader_is(node_id leader) {
  if (transfer_.target && leader == transfer_.target)
    b_.to.done(std::exchange(transfer_, {}).from, {});
  if (leaving_.frame && leader && leader != b_.core.id()) leave();
}

void membership::on_tick() {
  // A removed leader stays until the others know. So does, for a few of their elections, whoever is
  // not: their leader may be lost before it told them, and without a voter of before, who knows
  // that the change is committed, they could be unable to elect anybody.
  if (removed_ && !b_.core.is_leader() && ++removed_ticks_ > 5 * b_.how.election_ticks)
    b_.to.end(static_cast<int>(exit_code::removed), "this node was removed from the cluster");
  if (leaving_.frame && b_.ticks >= leaving_.until_tick) leave();
  if (transfer_.target && b_.to.now_ns() > transfer_.until_ns)
    b_.to.refuse(std::exchange(transfer_, {}).from,
                 make_error(errc::timeout, "leadership was not taken over in time",
                            "see `cluster status` for who leads"));
}

// ---------------------------------------------------------------- having been removed

void membership::conf_is(const conf_state& conf) {
  const bool member = conf.contains(b_.core.id());
  if (member && conf.is_witness(b_.core.id()) != b_.how.witness)
    b_.to.end(static_cast<int>(exit_code::configuration),
              b_.how.witness ? "this node is a member with data, not a witness"
                             : "this node is a witness: start it with --witness");
  removed_ = was_member_ && !member;
  was_member_ = was_member_ || member;
}

void membership::tell_removed(node_id node) {
  const auto& core = b_.core;
  // Whoever has applied what this term's leader committed has seen all changes of before.
  const bool is_up_to_date =
      b_.applied >= core.commit() && core.log().term_at(core.commit()) == core.current_term();
  if (!node || core.recovering() || !is_up_to_date || core.configuration().voters.empty() ||
      b_.leases.knows(node))
    return;
  const auto now = b_.to.now_ns();
  const auto every = b_.how.notice_every_ns;
  if (told_at_ns_.size() >= told_max)
    std::erase_if(told_at_ns_, [&](const auto& t) { return now - t.second >= every; });
  auto& last = told_at_ns_[node];
  if (last != 0 && now - last < every) return;
  last = now;
  b_.out.add(
      {node, false,
       frame::make({.kind = frame_kind::removed, .cls = priority::high, .target = node}, slice{})});
  b_.to.flush_soon();
}

// Believed when a majority of the configuration that this node last knew has said so for a while
// and no leader was heard meanwhile: members that lag behind cannot send a node away. A leader that
// others follow is a member; one that nobody follows stops leading before it is told.
void membership::told_removed(node_id by) {
  const auto& conf = b_.core.configuration();
  if (b_.core.is_leader() || !was_member_ || !conf.is_voter(by)) return;
  const auto now = b_.to.now_ns();
  auto& span = notices_[by];
  if (span.first_ns == 0) span.first_ns = now;
  span.last_ns = now;
  const auto while_ns = b_.how.notice_span_ns;
  const auto sure = static_cast<std::size_t>(std::ranges::count_if(notices_, [&](const auto& n) {
    return n.second.last_ns - n.second.first_ns >= while_ns && now - n.second.last_ns < while_ns;
  }));
  if ((sure * 2 >= conf.voters.size() && sure > 0) || injected(bug::removal_told_by_one))
    b_.to.end(static_cast<int>(exit_code::removed),
              "this node was removed from the cluster while it was away");
}

}  // namespace blixard::consensus
