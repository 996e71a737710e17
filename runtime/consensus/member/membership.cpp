#include "runtime/consensus/member/membership.hpp"

#include <algorithm>
#include <utility>
#include <vector>

#include "messages/check.hpp"
#include "messages/domain/link_faults.hpp"
#include "messages/proto.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/faults/injected_recovery_bugs.hpp"
#include "runtime/base/os/exit_code.hpp"
#include "runtime/state/core/majority.hpp"

namespace blixard::consensus {
namespace {

// A learner is promoted when it is within this many entries of the commit index, or has everything
// that was committed at the previous check (ten ticks ago). Under load, the second condition allows
// a much larger lag. Such a voter does not slow down commits.
constexpr std::uint64_t promote_lag_entries = 100;
constexpr std::size_t notified_max = 1000;  // notified non-members to remember

/// Returns the user and time of a request, for the events that the change records.
pb::NodeAddress audit_context(const pb::AdminRequest& request) {
  pb::NodeAddress context;
  *context.mutable_who() = request.who();
  context.set_time_ms(request.time_ms());
  return context;
}

/// In `peers`, `recent_active` marks the members that answer. Only the paths to those count.
state::voters voters_among(const member_context& ctx, std::vector<raft::peer_status> peers) {
  std::erase_if(peers, [](const auto& p) { return !p.recent_active; });
  std::ranges::sort(peers, {}, &raft::peer_status::id);
  const state::inventory no_nodes;
  const auto known = ctx.env.inventory();
  const auto& in = known ? *known : no_nodes;
  const auto is_broken = [&](node_id a, node_id b) {
    const auto* first = in.find(a);
    const auto* second = in.find(b);
    return state::is_path_broken(a, ctx.hosts.of(a).paths, b, ctx.hosts.of(b).paths) ||
           (first != nullptr && second != nullptr && are_apart(*first->info, *second->info));
  };
  const auto& conf = ctx.core.configuration();
  state::voter_list all;
  for (const auto v : conf.voters) {
    const auto own = std::ranges::find(peers, v, &raft::peer_status::id);
    auto& voter = *all.Add();
    voter.set_node(v.value());
    voter.set_is_witness(conf.is_witness(v));
    if (own == peers.end()) continue;
    // A recovering node cannot vote yet.
    voter.set_answers(!own->recovering && !ctx.hosts.of(v).drive.is_stalled());
    for (const auto& other : peers)
      if (is_broken(v, other.id)) voter.add_unreached(other.id.value());
  }
  return {in, std::move(all)};
}

}  // namespace

membership::membership(member_context& ctx)
    : ctx_(ctx), was_member_(ctx.core.configuration().contains(ctx.core.id())) {}

// ---------------------------------------------------------------- joining

std::optional<error> membership::check_join(const pb::AdminRequest& request) const {
  const auto& joiner = request.join();
  const node_id id{joiner.node()};
  if (!id || joiner.address().empty())
    return make_error(errc::invalid_argument, "a node needs an id and an address to join");
  if (const auto level = std::max(ctx_.env.level(), limits::level_min);
      joiner.itself() && joiner.level() < level)
    return make_error(errc::invalid_argument,
                      "the version on node " + to_string(id) +
                          " is older than that of the members: it supports feature level " +
                          std::to_string(joiner.level()) + ", but the cluster needs level " +
                          std::to_string(level),
                      "update Blixard on that node");
  const auto& conf = ctx_.core.configuration();
  const bool member = conf.contains(id);
  // A node keeps its kind even with a new disk: an ID that belonged to a witness never stores data.
  if ((joiner.itself() || !member) && conf.is_witness(id) != joiner.witness() &&
      (member || conf.is_witness(id)))
    return make_error(errc::invalid_argument,
                      "node " + to_string(id) +
                          (joiner.witness() ? " is a member with data, not a witness"
                                            : " is or was a witness, which has no data"),
                      "use another node ID, or start the node with its previous --witness setting");
  // With one voter and a witness, every quorum needs both. But the witness starts only after it
  // learns that it was admitted. If the voter stopped before sending that response, no node could
  // send it.
  if (joiner.witness() && !member && conf.voters.size() == 1 &&
      !injected(recovery_bug::witness_beside_one))
    return make_error(errc::invalid_state,
                      "a witness cannot join a cluster that has only one voter",
                      "let another node with data join first");
  const auto other = ctx_.env.who_is_at(joiner.address());
  if (!other) return other.error();
  // Two processes with the same ID would acknowledge entries that only one of them has.
  if (member && is_present(id) && (joiner.itself() || *other != id))
    return make_error(errc::conflict,
                      "node " + to_string(id) + " is a member and runs at another address",
                      "stop that node first, or use another node ID");
  if (*other && *other != id)
    return make_error(errc::conflict,
                      joiner.address() + " is the address of node " + to_string(*other),
                      "each node needs its own address");
  return std::nullopt;
}

void membership::join(const origin& from, const pb::AdminRequest& request) {
  if (const auto why = check_join(request)) return ctx_.env.refuse(from, *why);
  const auto& joiner = request.join();
  auto context = audit_context(request);
  context.set_node(joiner.node());
  context.set_address(joiner.address());
  if (joiner.witness() && joiner.itself()) context.set_disk(joiner.disk());
  const auto& conf = ctx_.core.configuration();
  if (joiner.witness() || conf.is_witness(node_id{joiner.node()})) {
    context.set_name(joiner.name());
    if (joiner.has_host_addresses()) *context.mutable_host_addresses() = joiner.host_addresses();
  }
  const bool member = conf.contains(node_id{joiner.node()});
  const auto fresh = joiner.witness() ? raft::conf_op::witness : raft::conf_op::learner;
  change(from, {.changes = {{member ? raft::conf_op::update : fresh, node_id{joiner.node()}}},
                .context = to_slice(context)});
}

void membership::change(const origin& from, const raft::conf_change& change) {
  const auto index = ctx_.core.propose_conf(change);
  if (!index) {
    auto e = make_error(errc::overloaded, "the leader cannot change the membership at the moment",
                        "try again");
    e.retry_after_ms = 200;
    return ctx_.env.refuse(from, e);
  }
  last_proposed_ = *index;
  ctx_.commands.add({*index, ctx_.core.current_term(), from, ctx_.env.now_ns()});
}

// Makes one change at a time, but a change can affect several nodes through a joint configuration.
// When two nodes join a single node, the cluster thus skips the two-voter stage, in which neither
// voter may fail.
void membership::adjust_voters() {
  const auto commit = ctx_.core.commit().value();
  const auto before = std::exchange(committed_before_, commit);
  const auto& conf = ctx_.core.configuration();
  // Wait until an entry of this term is applied. The local state, including the wanted voters, is
  // then current.
  const auto& core = ctx_.core;
  if (!core.is_leader() || last_proposed_ > ctx_.applied || conf.joint() ||
      !core.log().knows_term(ctx_.applied) ||
      core.log().term_at(ctx_.applied) != core.current_term() ||
      (conf.learners.empty() && conf.voters.size() <= voter_set_.wanted))
    return;
  // Looking for a replacement voter means checking all learners, so do it less often.
  if (conf.voters.size() == voter_set_.wanted && ctx_.ticks % 100 != 0) return;
  const auto enough = std::min(commit - std::min(commit, promote_lag_entries), before);
  auto seen = ctx_.core.status();
  ctx_.contacts.complete(seen, ctx_.env.now_ns(), ctx_.opts.voter_timeout_ns,
                         ctx_.leading_since_ns);
  const auto change = next_change(voter_set_, conf, seen.peers, ctx_.core.id(), log_index{enough});
  if (change.changes.empty()) return;
  const auto index = ctx_.core.propose_conf(change);
  if (!index) return;
  last_proposed_ = *index;
  for (const auto& c : change.changes)
    ctx_.note(c.op == raft::conf_op::voter ? member_event::votes : member_event::demoted, c.node);
}

// ---------------------------------------------------------------- leaving

std::optional<error> membership::check_remove(node_id id) const {
  const auto& conf = ctx_.core.configuration();
  if (!conf.contains(id))
    return make_error(errc::not_found, "node " + to_string(id) + " is not a member",
                      "see `cluster status`");
  auto peers = ctx_.core.status().peers;
  for (auto& p : peers) p.recent_active = is_present(p.id);
  return state::refusal_of_removal(voters_among(ctx_, std::move(peers)), id);
}

std::uint32_t membership::spare_voters(std::vector<raft::peer_status> peers) const {
  std::erase_if(peers, [](const auto& p) { return p.learner; });
  return voters_among(ctx_, std::move(peers)).spare();
}

void membership::remove(const admin_request& request, node_id id) {
  if (const auto why = check_remove(id)) return ctx_.env.refuse(request.from, *why);
  // A leader lets a remaining node remove it. If it removed itself, it would never learn of the
  // next leader, and its connected clients would wait until it exited.
  if (id == ctx_.core.id() && !own_removal_.frame && hand_over())
    own_removal_ = {request.from, request.frame, ctx_.ticks + 2 * ctx_.opts.election_ticks};
  else
    remove_member(request.from, *request.frame, id);
}

// Passes the pending removal of this node to the new leader, or performs it locally if no other
// node took over.
void membership::finish_own_removal() {
  const auto [from, frame, until] = std::exchange(own_removal_, {});
  if (!ctx_.core.is_leader()) return ctx_.env.route(from, frame);
  // Check again, because other nodes may have been removed or failed in the meantime.
  if (const auto why = check_remove(ctx_.core.id())) return ctx_.env.refuse(from, *why);
  remove_member(from, *frame, ctx_.core.id());
}

// The node's VMs may keep running until its lease expires. It gets no further grants, and the
// leader releases its VMs once the lease has certainly expired.
void membership::remove_member(const origin& from, const frame& request, node_id id) {
  pb::AdminRequest asked;
  CHECK(parse(asked, request.body()));  // already parsed once on arrival
  change(from,
         {.changes = {{raft::conf_op::remove, id}}, .context = to_slice(audit_context(asked))});
}

// ---------------------------------------------------------------- leadership transfer

void membership::transfer(const origin& from, node_id target) {
  if (target == ctx_.core.id()) return ctx_.env.done(from, {});
  if (transfer_.target)
    return ctx_.env.refuse(
        from, make_error(errc::conflict, "a leadership transfer is already in progress"));
  const auto begun = ctx_.core.transfer(target);
  if (!begun && begun.error() == raft::refusal::dropped)
    return ctx_.env.refuse(
        from, make_error(errc::invalid_state, "node " + to_string(target) + " is recovering",
                         "see `cluster status`"));
  if (!begun)
    return ctx_.env.refuse(
        from, make_error(errc::not_found, "node " + to_string(target) + " is not a voter with data",
                         "see `cluster status`"));
  transfer_ = {from, target, ctx_.env.now_ns() + ctx_.opts.transfer_timeout_ns};
}

bool membership::hand_over() {
  if (!ctx_.core.is_leader() || transfer_.target) return false;
  node_id best;
  std::tuple<bool, bool, log_index> best_merit;
  for (const auto& p : ctx_.core.status().peers) {
    if (p.id == ctx_.core.id() || p.learner || p.witness || p.recovering || !p.recent_active)
      continue;
    const std::tuple merit{!ctx_.hosts.of(p.id).drive.is_slow(), ctx_.core.is_fit_to_lead(p.id),
                           p.match};
    if (best && merit <= best_merit) continue;
    best = p.id;
    best_merit = merit;
  }
  ctx_.env.flush_soon();
  return best && ctx_.core.transfer(best);
}

void membership::on_leader_changed(node_id leader) {
  if (transfer_.target && leader == transfer_.target)
    ctx_.env.done(std::exchange(transfer_, {}).from, {});
  if (own_removal_.frame && leader && leader != ctx_.core.id()) finish_own_removal();
}

void membership::on_tick() {
  // A removed leader stays until the others have learned of its removal. Any other removed node
  // stays for a few election timeouts, because the leader may fail before it announces the commit.
  // Without a former voter that has committed the change, the remaining nodes might be unable to
  // elect a leader.
  if (removed_ && !ctx_.core.is_leader() && ++removed_ticks_ > 5 * ctx_.opts.election_ticks)
    ctx_.env.end(static_cast<int>(exit_code::removed), "this node was removed from the cluster");
  if (++silent_ticks_ % ctx_.opts.election_ticks == 0) probe_voters();
  // With slow drives, this node may win the election that its handover has caused, and can change
  // the membership only after its first commit. Each repeated request would cause another election.
  if (const auto& core = ctx_.core; own_removal_.frame && ctx_.ticks >= own_removal_.until_tick) {
    const bool is_settled = core.lead() && core.log().term_at(core.commit()) == core.current_term();
    if (is_settled || ctx_.ticks >= own_removal_.until_tick + 20 * ctx_.opts.election_ticks)
      finish_own_removal();
  }
  if (transfer_.target && ctx_.env.now_ns() > transfer_.until_ns)
    ctx_.env.refuse(std::exchange(transfer_, {}).from,
                    make_error(errc::timeout, "the leadership transfer timed out",
                               "see `cluster status` for the current leader"));
}

// ---------------------------------------------------------------- detecting this node's removal

void membership::on_conf_changed(const conf_state& conf) {
  const bool member = conf.contains(ctx_.core.id());
  if (member && conf.is_witness(ctx_.core.id()) != ctx_.opts.witness)
    ctx_.env.end(static_cast<int>(exit_code::configuration),
                 ctx_.opts.witness ? "this node is a member with data, not a witness"
                                   : "this node is a witness: start it with --witness");
  removed_ = was_member_ && !member;
  was_member_ = was_member_ || member;
}

// A removed voter gets notices because it requests votes. A learner never does, so one that hears
// from no leader sends a message without effect: a heartbeat response without a term.
void membership::probe_voters() {
  const auto& conf = ctx_.core.configuration();
  const auto self = ctx_.core.id();
  if (!conf.contains(self) || conf.is_voter(self)) return;
  for (const auto voter : conf.voters) {
    raft::message probe;
    probe.type = raft::message_type::heartbeat_resp;
    probe.from = self;
    probe.to = voter;
    ctx_.out.add(probe);
  }
  ctx_.env.flush_soon();
}

void membership::send_removal_notice(node_id node) {
  const auto& core = ctx_.core;
  // A node that has applied a commit of the current term has seen all earlier configuration
  // changes.
  const bool is_up_to_date =
      ctx_.applied >= core.commit() && core.log().term_at(core.commit()) == core.current_term();
  if (!node || core.recovering() || !is_up_to_date || core.configuration().voters.empty() ||
      ctx_.leases.knows(node))
    return;
  const auto now = ctx_.env.now_ns();
  const auto every = ctx_.opts.notice_every_ns;
  if (notified_at_ns_.size() >= notified_max)
    std::erase_if(notified_at_ns_, [&](const auto& t) { return now - t.second >= every; });
  auto& last = notified_at_ns_[node];
  if (last != 0 && now - last < every) return;
  last = now;
  ctx_.out.add(
      {node, false,
       frame::make({.kind = frame_kind::removed, .cls = priority::high, .target = node}, slice{})});
  ctx_.env.flush_soon();
}

// The node exits once at least half of the voters in its last known configuration have sent notices
// for notice_span_ns, with no message from a leader in between. Lagging members therefore cannot
// evict a node. A leader ignores notices: if others follow it, it is a member, and otherwise it
// soon steps down.
void membership::on_removal_notice(node_id by) {
  const auto& conf = ctx_.core.configuration();
  if (ctx_.core.is_leader() || !was_member_ || !conf.is_voter(by)) return;
  const auto now = ctx_.env.now_ns();
  auto& span = notices_[by];
  if (span.first_ns == 0) span.first_ns = now;
  span.last_ns = now;
  const auto span_ns = ctx_.opts.notice_span_ns;
  const auto confirming =
      static_cast<std::size_t>(std::ranges::count_if(notices_, [&](const auto& n) {
        return n.second.last_ns - n.second.first_ns >= span_ns && now - n.second.last_ns < span_ns;
      }));
  if ((confirming * 2 >= conf.voters.size() && confirming > 0) ||
      injected(bug::removal_reported_by_one))
    ctx_.env.end(static_cast<int>(exit_code::removed),
                 "this node was removed from the cluster while it was offline");
}

}  // namespace blixard::consensus
