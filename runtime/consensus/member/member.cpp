#include "runtime/consensus/member/member.hpp"

#include <algorithm>
#include <iterator>
#include <utility>

#include "messages/domain/levels.hpp"
#include "messages/domain/principal.hpp"
#include "messages/generation.hpp"
#include "messages/proto.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/faults/injected_bugs.hpp"
#include "runtime/base/os/exit_code.hpp"

namespace blixard::consensus {
namespace {

// Gives the other members time to elect a leader, which could then repair this node.
constexpr std::uint64_t beyond_repair_timeout_ns = 10'000'000'000;

std::size_t wire_bytes(std::span<const frame_ptr> frames) noexcept {
  std::size_t n = 0;
  for (const auto& f : frames) n += f->wire_size();
  return n;
}

// Moves the entries one by one, so that the output keeps its capacity. The destination uses pooled
// memory, so no batch causes an allocation.
void take(entry_batch& to, std::vector<entry>& from) {
  to.assign(std::make_move_iterator(from.begin()), std::make_move_iterator(from.end()));
  from.clear();
}

error try_later(std::string what, std::string hint, std::uint32_t ms) {
  auto e = make_error(errc::overloaded, std::move(what), std::move(hint));
  e.retry_after_ms = ms;
  return e;
}

}  // namespace

member::member(member_environment& env, options opts, const raft::config& core,
               const raft::disk_state& disk, log_index applied)
    : ctx_(env, std::move(opts), core, disk, applied),
      reads_(ctx_),
      snapshots_(ctx_, disk),
      membership_(ctx_),
      started_ns_(env.boottime_ns()),
      lost_ticks_(ctx_.opts.tick_ns),
      lease_reads_(core.reads == raft::read_mode::lease && ctx_.opts.tick_ns != 0),
      last_(!disk.entries.empty() ? disk.entries.back().index
            : disk.snapshot       ? disk.snapshot->index
                                  : log_index{}) {}

// ---------------------------------------------------------------- inputs

// A payload is a slice of the socket's read buffer, and the log keeps it for a long time. Under
// heavy load, that buffer is full of payloads and no memory is wasted. Under light load, one small
// entry could keep a megabyte of heartbeats alive, so the payload is copied to a separate buffer.
slice member::copy_if_sparse(slice data, std::size_t arrived_bytes) {
  if (arrived_bytes >= sparse_bytes || data.empty()) return data;
  ctx_.note(member_event::payload_copied);
  return slice::copy_of(data.bytes());
}

void member::receive(const raft_frames& in) {
  const auto arrived = wire_bytes(in.frames);
  update_core_clock();
  catch_up_ticks();
  // The leader is always a member, even if this node's configuration does not list it yet.
  if (!ctx_.core.configuration().contains(in.from) && in.from != ctx_.core.lead())
    membership_.send_removal_notice(in.from);
  for (const auto& f : in.frames) {
    auto& m = incoming_.msg;
    if (!raft::decode_into(f->body(), incoming_) || m.from != in.from) {
      ctx_.note(member_event::invalid_frame);
      continue;
    }
    for (auto& e : m.entries) e.data = copy_if_sparse(std::move(e.data), arrived);
    if (m.from == ctx_.core.lead() && !ctx_.core.is_leader()) {
      if (leader_contact_ns_ != 0)
        ctx_.note(member_event::leader_contacted, m.from, ctx_.env.now_ns() - leader_contact_ns_);
      note_leader_contact(m.commit);
      membership_.leader_contacted();
    }
    if (m.type != raft::message_type::snapshot) {
      (void)ctx_.core.step(std::move(m));  // errors are stale or invalid messages; ignore
    } else if (const auto what = m.snapshot; snapshots_.take(incoming_)) {
      note_leader_contact(what->index);
    }
  }
  incoming_.msg.entries.clear();  // release the read buffer
  incoming_.msg.snapshot = {};
  incoming_.chunk = {};
  ctx_.env.flush_soon();
}

void member::note_leader_contact(log_index commit) {
  leader_contact_ns_ = ctx_.env.now_ns();
  leader_commit_ = std::max(leader_commit_, commit);
}

void member::propose(proposals& list) {
  std::size_t arrived = 0;
  for (const auto& p : list.list) arrived += p.frame->wire_size();
  const bool may_join = ctx_.core.is_leader() && ctx_.env.level() >= key_batches_level;
  for (std::span<proposal> rest = list.list; !rest.empty();)
    propose(packer_.take(rest, may_join), arrived);
  ctx_.env.flush_soon();
}

std::optional<error> member::reason_to_refuse(const put_packer::pack& pack) {
  if (ctx_.commands.size() + pack.operations > limits::proposals_max)
    return try_later("the leader has more commands than it can replicate",
                     "try again after the delay given in the response", 50);
  if (!ctx_.core.is_leader()) return std::nullopt;
  if (disk_full_)
    return make_error(errc::disk_full,
                      "the leader cannot write to its disk; the command was not applied",
                      "free up space in the leader's data directory, or check its log for "
                      "another cause; reads still work");
  const auto& p = pack.proposals.front();
  if (p.from.where != origin::kind::connection &&
      ctx_.hosts.delays(p.from.peer ? p.from.peer : ctx_.core.id(), p.frame->body(),
                        ctx_.env.now_ns()))
    return try_later("this node's contact with the cluster is not steady", "see `cluster network`",
                     500);
  return std::nullopt;
}

void member::propose(put_packer::pack pack, std::size_t arrived_bytes) {
  if (const auto why = reason_to_refuse(pack)) {
    for (const auto& p : pack.proposals) ctx_.env.refuse(p.from, *why);
    return;
  }
  auto command = std::move(pack.joined);
  if (command.empty()) {
    const auto& body = pack.proposals.front().frame->body();
    auto stamped = injected(bug::stamped_by_proposer) ? std::nullopt : clock_.stamped(body);
    command = stamped ? std::move(*stamped) : copy_if_sparse(body, arrived_bytes);
  }
  const auto index = ctx_.core.propose(std::move(command));
  const auto now = ctx_.env.now_ns();
  for (auto& p : pack.proposals) {
    if (!index)
      refuse_proposal(p, index.error());
    else if (injected(bug::ack_before_commit))
      ctx_.env.done(p.from, {});
    else
      ctx_.commands.add({*index, ctx_.core.current_term(), p.from, now});
  }
}

void member::refuse_proposal(proposal& p, raft::refusal why) {
  switch (why) {
    case raft::refusal::dropped:
      return ctx_.env.refuse(p.from,
                             try_later("the leader is not accepting commands at the moment",
                                       "leadership is being transferred, or too many entries "
                                       "are waiting to be committed or written to its disk",
                                       50));
    case raft::refusal::no_leader:
    case raft::refusal::not_leader:
      return ctx_.env.route(p.from, std::move(p.frame));
    case raft::refusal::not_promotable:
    case raft::refusal::conf_refused:
    case raft::refusal::unknown_peer:
    case raft::refusal::invalid:
    case raft::refusal::unsupported:
      return ctx_.env.refuse(
          p.from, make_error(errc::invalid_argument, "not a command that can be replicated"));
  }
}

void member::submit(reads& list) {
  reads_.submit(list);
  ctx_.env.flush_soon();
}

void member::submit(const lease_request& l) {
  const bool is_member = ctx_.core.configuration().contains(l.node);
  if (!ctx_.core.is_leader()) {
    if (is_member && l.incarnation == 0) ctx_.hosts.add_stranded(l.node, ctx_.env.now_ns());
    return;
  }
  if (is_member) {
    ctx_.hosts.add(l, ctx_.env.now_ns());
    clock_.add(l.node, l.host.clock);
  }
  if (l.incarnation == 0) return;
  reads_.submit(l);
  ctx_.env.flush_soon();
}

void member::administer(const admin_request& request) {
  if (!ctx_.core.is_leader()) return ctx_.env.route(request.from, request.frame);
  // A leader cannot change the configuration before its first commit (thesis section 4.1), so defer
  // the request.
  if (ctx_.core.log().term_at(ctx_.core.commit()) != ctx_.core.current_term() &&
      deferred_admin_.size() < limits::client_outstanding_max) {
    deferred_admin_.push_back(request);
    return;
  }
  pb::AdminRequest r;
  if (!parse(r, request.frame->body()))
    return ctx_.env.refuse(request.from,
                           make_error(errc::invalid_argument, "not an admin request"));
  switch (r.op_case()) {
    case pb::AdminRequest::kJoin:
      membership_.join(request.from, r);
      break;
    case pb::AdminRequest::kRemove:
      membership_.remove(request, node_id{r.remove()});
      break;
    case pb::AdminRequest::kTransfer:
      membership_.transfer(request.from, node_id{r.transfer()});
      break;
    case pb::AdminRequest::kSnapshot:
      snapshots_.submit(request.from);
      break;
    case pb::AdminRequest::OP_NOT_SET:
      ctx_.env.refuse(request.from, make_error(errc::unsupported,
                                               "this node does not support the admin request"));
      break;
  }
  ctx_.env.flush_soon();
}

void member::change(const raft::conf_change& c) {
  membership_.change({}, c);
  ctx_.env.flush_soon();
}

void member::persisted(persist_seq seq) {
  catch_up_ticks();
  ctx_.core.persisted(seq);
  ctx_.out.durable(seq);
  send_ready();  // without waiting for the flush: the leader's commit depends on these acks
  ctx_.env.flush_soon();
}

void member::applied(log_index index) {
  ctx_.applied = index;
  ctx_.core.applied(index);
  reads_.grant_applied();
  snapshots_.maybe_take();
  ctx_.env.flush_soon();
}

void member::snapshot_stored(snapshot s) {
  snapshots_.stored(std::move(s));
  ctx_.env.flush_soon();
}

void member::disk_changed(const disk_space& d) {
  disk_full_ = d.full;
  ctx_.env.view_changed();
  if (d.full) membership_.hand_over();
  if (d.wants_snapshot) snapshots_.on_low_disk_space();
}

void member::stop() {
  persist_deferred();
  stopping_ = true;
  membership_.hand_over();
}

// ---------------------------------------------------------------- time

// Passes the time to the core, which measures acknowledgement delay from the flush that sends an
// append to the receipt of its response.
void member::update_core_clock() {
  if (ctx_.opts.adaptive_window) ctx_.core.set_clock_us(ctx_.env.now_ns() / 1000);
}

// With lease reads, keeps the core's time in step with the clock. Ticks are lost while the process
// is paused or its thread is late, and a read must never be served from a lease that has expired in
// that time. All lost ticks but one are skipped: the node could not act during them, so they should
// not fire any timer. The clock keeps running while the host is suspended.
void member::catch_up_ticks() {
  if (!lease_reads_) return;
  const auto due = (ctx_.env.boottime_ns() - started_ns_) / ctx_.opts.tick_ns;
  if (due <= ticked_) return;
  ctx_.core.skip(due - ticked_ - 1);
  ctx_.core.tick();
  ticked_ = due;
}

void member::run_tick() {
  if (lease_reads_) return catch_up_ticks();
  // Lost ticks must not delay a leader's next heartbeat.
  if (ctx_.opts.tick_ns != 0) ctx_.core.skip(lost_ticks_.before(ctx_.env.now_ns()));
  ctx_.core.tick();
}

void member::tick() {
  run_tick();
  ++ctx_.ticks;
  drive_.tick(ctx_.opts.tick_ns);
  if (ctx_.core.is_leader()) leader_contact_ns_ = ctx_.env.now_ns();
  membership_.on_tick();
  for (const auto& request : std::exchange(deferred_admin_, {}))
    if (!request.from.is_late(ctx_.env.now_ns())) administer(request);
  snapshots_.pump();
  snapshots_.shorten_log();
  if (ctx_.ticks % 10 == 0) {
    // Retry the transfer: there may have been no eligible voter, or the chosen one may have failed
    // to take over.
    if (disk_full_ || stopping_) membership_.hand_over();
    membership_.adjust_voters();
    adapt_to_drive();
    ctx_.hosts.expire(ctx_.env.now_ns());
    handover_.tick();
    clock_.tick();
    declare_down();
    ctx_.env.view_changed();
    reads_.expire();
    persist_deferred();
    exit_if_beyond_repair();
  }
  ctx_.env.flush_soon();
}

// ---------------------------------------------------------------- output

void member::flush() {
  update_core_clock();
  catch_up_ticks();
  reads_.begin();
  while (ctx_.core.has_output()) {
    ctx_.core.take_output(out_);
    process_output(out_);
  }
  if (ctx_.applied >= ctx_.dispatched) ctx_.out.release_notices();
  send_ready();
}

void member::send_ready() {
  if (!ctx_.out.empty()) ctx_.env.send(ctx_.out.take());
}

void member::process_output(raft::output& out) {
  if (out.soft) role_changed();
  if (out.seq.value() != 0) persist(out);
  if (out.snapshot) install(*out.snapshot);
  if (!out.committed.empty()) dispatch_committed(out);
  if (out.repaired) {
    ctx_.note(member_event::repaired, {}, ctx_.core.log().last().value(),
              ctx_.core.was_restored() ? 1 : 0);
    ctx_.env.clear_damage_record();
    ctx_.env.view_changed();
  }
  send_messages(out);
  reads_.confirmed(out.reads);
  reads_.release();
  if (out.conf) {
    membership_.on_conf_changed(*out.conf);
    ctx_.env.view_changed();
  }
}

void member::persist(raft::output& out) {
  if (!out.must_sync && !out.snapshot && out.entries.empty()) {
    deferred_hard_ = out.hard;
    deferred_seq_ = out.seq;
    return;
  }
  persist_request request{.seq = out.seq, .must_sync = out.must_sync};
  if (out.snapshot) {
    request.snap = *out.snapshot;
    last_ = std::max(last_, out.snapshot->index);
  }
  if (!out.entries.empty()) last_ = out.entries.back().index;
  snapshots_.appended(out.entries);
  take(request.entries, out.entries);
  request.hard = out.hard ? out.hard : deferred_hard_;
  if (injected(bug::hard_state_not_written) && request.entries.empty()) request.hard.reset();
  deferred_hard_.reset();
  ctx_.env.persist(std::move(request));
}

void member::persist_deferred() {
  if (!deferred_hard_) return;
  ctx_.env.persist({.seq = deferred_seq_, .must_sync = false, .hard = deferred_hard_});
  deferred_hard_.reset();
}

void member::install(const snapshot& s) {
  ctx_.note(member_event::snapshot_installed, {}, s.index.value(), s.data.size());
  ctx_.dispatched = std::max(ctx_.dispatched, s.index);
  snapshots_.received(s);
  ctx_.commands.forget(s.index, [this](const waiting_commands::pending_command& c) {
    ctx_.env.refuse(c.from, make_error(errc::leadership_lost,
                                       "leadership was lost before the outcome was known",
                                       "the command may or may not have been applied"));
    ctx_.note(member_event::outcome_lost, {}, c.from.operations());
  });
  ctx_.commands.settle_overtaken(s.term, [this](const auto& c) { fail_command(c); });
  ctx_.env.install(s);
}

void member::fail_command(const waiting_commands::pending_command& c) {
  ctx_.note(member_event::refused, {}, c.from.operations());
  ctx_.env.refuse(c.from,
                  make_error(errc::not_leader, "this node lost leadership; nothing was applied",
                             "send the command again"));
}

void member::dispatch_committed(raft::output& out) {
  committed batch;
  const auto now = ctx_.env.now_ns();
  snapshots_.dispatched(out.committed);
  for (const auto& e : out.committed) {
    if (e.kind == entry_kind::conf) ctx_.conf_dispatched = e.index;
    ctx_.commands.settle(
        e,
        [&](const waiting_commands::pending_command& c) {
          ctx_.note(member_event::committed, {}, now - c.accepted_ns, c.from.operations());
          batch.origins.emplace_back(e.index, c.from);
        },
        [this](const auto& c) { fail_command(c); });
  }
  const auto& last = out.committed.back();
  ctx_.commands.settle_overtaken(last.term, [this](const auto& c) { fail_command(c); });
  ctx_.dispatched = last.index;
  take(batch.entries, out.committed);
  ctx_.env.apply(std::move(batch));
}

void member::send_messages(raft::output& out) {
  for (auto& m : out.messages) {
    if (m.type == raft::message_type::snapshot)
      snapshots_.send(m);
    else if (!ctx_.out.add(m))
      ctx_.note(member_event::waits_for_disk);
  }
  if (const auto encoded = ctx_.out.end_encoding_batch(); encoded != 0)
    ctx_.note(member_event::entries_encoded, {}, encoded);
}

// ---------------------------------------------------------------- leadership

void member::role_changed() {
  const auto role = ctx_.core.role();
  const auto term = ctx_.core.current_term();
  if (role == raft::role::candidate && role_ != role)
    ctx_.note(member_event::campaigns, {}, term.value());
  if (role == raft::role::leader && role_ != role) {
    ctx_.note(member_event::leads, {}, term.value(),
              ctx_.core.recovering() ? ctx_.core.log().last().prev().value() : 0);
    ctx_.leases.lead(ctx_.env.now_ns(), ctx_.core.log().last());
    ctx_.leading_since_ns = ctx_.env.now_ns();
    ctx_.hosts.lead(ctx_.leading_since_ns);
    clock_.lead();
  }
  if (role != raft::role::leader && role_ == raft::role::leader) {
    ctx_.note(member_event::steps_down, {}, term.value());
    ctx_.leases.stop_leading();
    reads_.stop_leading();
    snapshots_.stop_leading();
    ctx_.contacts.clear();
    if (injected(bug::fail_when_unknown))
      ctx_.commands.forget(log_index{UINT64_MAX}, [this](const auto& c) { fail_command(c); });
  }
  role_ = role;
  if (ctx_.core.lead() == leader_ && term == term_) return;
  leader_ = ctx_.core.lead();
  term_ = term;
  if (leader_) leader_contact_ns_ = ctx_.env.now_ns();
  ctx_.env.leader_changed(leader_, term_);
  membership_.on_leader_changed(leader_);
  ctx_.env.view_changed();
}

void member::adapt_to_drive() {
  const auto ticks = [this](std::uint64_t ms) {
    return static_cast<std::uint32_t>(ms * 1'000'000 /
                                      std::max<std::uint64_t>(ctx_.opts.tick_ns, 1));
  };
  ctx_.core.set_disk_speed({ticks(drive_.expected_sync_ms()), ticks(drive_.election_delay_ms())});
  constexpr std::uint64_t attempt_ticks = 100;  // commands are refused during an attempt
  if (ctx_.core.is_leader() && drive().is_stalled() && ctx_.ticks % attempt_ticks == 0)
    hand_over_to_sound_drive();
}

// A leader needs its drive for snapshots and for its witnesses. It hands over only if a majority
// has sound drives, because a slower election would freeze all VMs.
void member::hand_over_to_sound_drive() {
  const bool has_all_reports = ctx_.env.now_ns() - ctx_.leading_since_ns > host_reports::expiry_ns;
  if (!has_all_reports) return;
  // A new leader would restart the wait for a failover, so let one that has begun finish.
  const auto active_within = [this](std::uint64_t ns) {
    return std::ranges::count(peers(ns), true, &raft::peer_status::recent_active);
  };
  const auto failover_max_ns = 3 * ctx_.opts.lease_ns;
  if (active_within(ctx_.opts.renew_ns()) < active_within(failover_max_ns)) return;
  auto sound = ctx_.status().peers;
  // They must also be ahead of this node, since their drives may have stalled without a report yet.
  std::erase_if(sound, [&, own = ctx_.core.status().stable](const raft::peer_status& p) {
    return p.learner || p.recovering || !p.recent_active || (p.match <= own && !p.witness) ||
           ctx_.hosts.of(p.id).drive.is_slow();
  });
  if (sound.size() <= ctx_.core.configuration().voters.size() / 2) return;
  const auto rank = [this](const raft::peer_status& p) {
    return std::tuple{!p.witness, ctx_.core.is_fit_to_lead(p.id), p.match};
  };
  (void)ctx_.core.transfer(std::ranges::max(sound, {}, rank).id);
}

void member::declare_down() {
  if (!ctx_.core.is_leader() || ctx_.env.level() < limits::level_min) return;
  for (const auto& n : ctx_.leases.take_expired(ctx_.env.now_ns(), ctx_.applied)) {
    pb::Command c;
    c.set_time_ms(ctx_.env.unix_ms());
    c.mutable_node_down()->set_node(n.id.value());
    c.mutable_node_down()->set_incarnation(n.incarnation);
    const auto command = to_slice(principal::of_node(ctx_.core.id()).signs(c));
    if (!ctx_.core.propose(clock_.stamped(command).value_or(command))) {
      ctx_.leases.retry(n.id);
      continue;
    }
    ctx_.note(member_event::node_down, n.id, n.incarnation,
              ctx_.core.configuration().contains(n.id) ? 1 : 0);
  }
}

// Stops the node with a message for the operator if its log cannot be repaired. The repair protocol
// itself is in runtime/consensus/raft/core_repair.cpp.
void member::exit_if_beyond_repair() {
  if (ctx_.core.has_diverged())
    return ctx_.env.end(
        static_cast<int>(exit_code::foreign_data),
        std::string{"the cluster was restored from older copies, and this node has writes that are "
                    "newer than "
                    "those copies, so it cannot follow the leader. To give up those writes, "} +
            rejoin_advice);
  if (!ctx_.core.beyond_repair()) {
    beyond_repair_ns_ = 0;
    return;
  }
  if (beyond_repair_ns_ == 0) {
    beyond_repair_ns_ = ctx_.env.now_ns();
    ctx_.note(member_event::beyond_repair, {}, 0, ctx_.core.was_restored() ? 1 : 0);
  }
  if (ctx_.env.now_ns() - beyond_repair_ns_ < beyond_repair_timeout_ns) return;
  const std::string what =
      ctx_.core.was_restored()
          ? "this node runs on a copy of its data directory, which may be outdated, "
            "and too many other members also run on copies or have damaged logs"
          : "the log of this node is damaged, and too many other members also have "
            "damaged logs or run on old copies";
  ctx_.env.end(
      static_cast<int>(exit_code::corruption),
      what +
          ". The intact members cannot elect a leader, and electing one of the others could lose "
          "committed writes. Nothing was deleted (damaged files are named *.bad). Bring back the "
          "original data directories; or start every member from a copy of its own disk (the "
          "cluster continues from the newest copy); or build a new cluster from a backup");
}

}  // namespace blixard::consensus
