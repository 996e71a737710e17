#include "runtime/consensus/member/member.hpp"

#include <algorithm>
#include <iterator>
#include <utility>

#include "messages/proto.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/faults/injected_bugs.hpp"
#include "runtime/base/os/exit_code.hpp"

namespace blixard::consensus {
namespace {

// So long the others may need to elect a leader; a leader ends the doubt.
constexpr std::uint64_t beyond_repair_timeout_ns = 10'000'000'000;

std::size_t wire_bytes(std::span<const frame_ptr> frames) noexcept {
  std::size_t n = 0;
  for (const auto& f : frames) n += f->wire_size();
  return n;
}

// The output keeps its memory for the next one, and what travels has pooled memory: no allocation
// per batch.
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

member::member(member_environment& to, options how, const raft::config& core,
               const raft::disk_state& disk, log_index applied)
    : b_(to, std::move(how), core, disk, applied),
      reads_(b_),
      snapshots_(b_, disk),
      membership_(b_),
      started_ns_(to.boottime_ns()),
      lost_ticks_(b_.how.tick_ns),
      lease_reads_(core.reads == raft::read_mode::lease && b_.how.tick_ns != 0),
      last_(!disk.entries.empty() ? disk.entries.back().index
            : disk.snapshot       ? disk.snapshot->index
                                  : log_index{}) {}

// ---------------------------------------------------------------- inputs

// A payload is a slice of the chunk that the socket was read into, and the log keeps it for long.
// When much arrives, the chunk is full of such payloads and nothing is wasted. When little does,
// one small entry would hold a megabyte of heartbeats: then the payload gets a buffer of its own.
slice member::keep(slice data, std::size_t arrived_bytes) {
  if (arrived_bytes >= sparse_bytes || data.empty()) return data;
  b_.note(fact::payload_copied);
  return slice::copy_of(data.bytes());
}

void member::receive(const raft_frames& in) {
  const auto arrived = wire_bytes(in.frames);
  show_time();
  catch_up();
  // Who leads is a member, whatever this node has not heard of yet.
  if (!b_.core.configuration().contains(in.from) && in.from != b_.core.lead())
    membership_.tell_removed(in.from);
  for (const auto& f : in.frames) {
    auto& m = incoming_.msg;
    if (!raft::decode_into(f->body(), incoming_) || m.from != in.from) {
      b_.note(fact::invalid_frame);
      continue;
    }
    for (auto& e : m.entries) e.data = keep(std::move(e.data), arrived);
    if (m.from == b_.core.lead() && !b_.core.is_leader()) {
      if (leader_contact_ns_ != 0)
        b_.note(fact::leader_heard, m.from, b_.to.now_ns() - leader_contact_ns_);
      hear_leader(m.commit);
      membership_.leader_heard();
    }
    if (m.type != raft::message_type::snapshot) {
      (void)b_.core.step(std::move(m));  // a refusal is an old or strange message: nothing to do
    } else if (const auto what = m.snapshot; snapshots_.take(incoming_)) {
      hear_leader(what->index);
    }
  }
  incoming_.msg.entries.clear();  // they would keep the chunk that they arrived in
  incoming_.msg.snapshot = {};
  incoming_.chunk = {};
  b_.to.flush_soon();
}

void member::hear_leader(log_index commit) {
  leader_contact_ns_ = b_.to.now_ns();
  heard_committed_ = std::max(heard_committed_, commit);
}

void member::propose(proposals& list) {
  std::size_t arrived = 0;
  for (const auto& p : list.list) arrived += p.frame->wire_size();
  for (auto& p : list.list) propose(p, arrived);
  b_.to.flush_soon();
}

void member::propose(proposal& p, std::size_t arrived_bytes) {
  if (b_.commands.size() >= limits::proposals_max)
    return b_.to.refuse(p.from, try_later("the leader has more commands than it can replicate",
                                          "try again after the delay given in the answer", 50));
  if (disk_full_ && b_.core.is_leader())
    return b_.to.refuse(
        p.from, make_error(errc::disk_full, "the leader's disk takes no writes; nothing was done",
                           "free space in its data directory (if the cause is something else, its "
                           "log says so); reads still work"));
  const auto index = b_.core.propose(keep(p.frame->body(), arrived_bytes));
  if (!index) return refuse_proposal(p, index.error());
  if (injected(bug::ack_before_commit)) return b_.to.done(p.from, {});
  b_.commands.add({*index, b_.core.current_term(), p.from, b_.to.now_ns()});
}

void member::refuse_proposal(proposal& p, raft::refusal why) {
  switch (why) {
    case raft::refusal::dropped:
      return b_.to.refuse(p.from, try_later("the leader takes no commands at the moment",
                                            "leadership is being handed over, or too many entries "
                                            "are waiting to be committed or written to its disk",
                                            50));
    case raft::refusal::no_leader:
    case raft::refusal::not_leader:
      return b_.to.route(p.from, std::move(p.frame));
    case raft::refusal::not_promotable:
    case raft::refusal::conf_refused:
    case raft::refusal::unknown_peer:
    case raft::refusal::invalid:
    case raft::refusal::unsupported:
      return b_.to.refuse(
          p.from, make_error(errc::invalid_argument, "not a command that can be replicated"));
  }
}

void member::ask(reads& list) {
  reads_.ask(list);
  b_.to.flush_soon();
}

void member::ask(const lease_request& l) {
  if (!b_.core.is_leader()) return;
  reads_.ask(l);
  b_.to.flush_soon();
}

void member::administer(const admin_request& request) {
  if (!b_.core.is_leader()) return b_.to.route(request.from, request.frame);
  // Before its first commit a leader changes no configuration (thesis section 4.1): a moment later.
  if (b_.core.log().term_at(b_.core.commit()) != b_.core.current_term() &&
      early_.size() < limits::client_outstanding_max) {
    early_.push_back(request);
    return;
  }
  pb::AdminRequest r;
  if (!parse(r, request.frame->body()))
    return b_.to.refuse(request.from, make_error(errc::invalid_argument, "not an admin request"));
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
      snapshots_.ask(request.from);
      break;
    case pb::AdminRequest::OP_NOT_SET:
      b_.to.refuse(request.from,
                   make_error(errc::unsupported, "an admin request this node does not know"));
      break;
  }
  b_.to.flush_soon();
}

void member::change(const raft::conf_change& c) {
  membership_.change({}, c);
  b_.to.flush_soon();
}

void member::persisted(persist_seq seq) {
  catch_up();
  b_.core.persisted(seq);
  b_.out.durable(seq);
  send_ready();  // acknowledgements do not wait for the flush: the leader's commit depends on them
  b_.to.flush_soon();
}

void member::applied(log_index index) {
  b_.applied = index;
  b_.core.applied(index);
  reads_.grant_applied();
  snapshots_.maybe_take();
  b_.to.flush_soon();
}

void member::snapshot_stored(snapshot s) {
  snapshots_.stored(std::move(s));
  b_.to.flush_soon();
}

void member::disk_changed(const disk_space& d) {
  disk_full_ = d.full;
  b_.to.view_changed();
  if (d.full) membership_.hand_over();
  if (d.wants_snapshot) snapshots_.wanted_by_disk();
}

void member::stop() {
  persist_late();
  stopping_ = true;
  membership_.hand_over();
}

// ---------------------------------------------------------------- time

// How long acknowledgements take is measured from the flush that sends to the turn that receives.
void member::show_time() {
  if (b_.how.adaptive_window) b_.core.note_time(b_.to.now_ns() / 1000);
}

// With lease reads the core's time is the clock's: ticks are lost while the process stands still or
// its thread is late, and a lease must have run out by the time at which a read is answered from
// it. What was lost is skipped but for one tick: nobody could have acted meanwhile, so no timer
// runs out. The clock is one that goes on while the machine sleeps.
void member::catch_up() {
  if (!lease_reads_) return;
  const auto due = (b_.to.boottime_ns() - started_ns_) / b_.how.tick_ns;
  if (due <= ticked_) return;
  b_.core.skip(due - ticked_ - 1);
  b_.core.tick();
  ticked_ = due;
}

void member::run_tick() {
  if (lease_reads_) return catch_up();
  // A leader's next heartbeat must not be late by what was lost.
  if (b_.how.tick_ns != 0) b_.core.skip(lost_ticks_.before(b_.to.now_ns()));
  b_.core.tick();
}

void member::tick() {
  run_tick();
  ++b_.ticks;
  if (b_.core.is_leader()) leader_contact_ns_ = b_.to.now_ns();
  membership_.on_tick();
  for (const auto& request : std::exchange(early_, {}))
    if (!request.from.is_late(b_.to.now_ns())) administer(request);
  snapshots_.pump();
  snapshots_.shorten_log();
  if (b_.ticks % 10 == 0) {
    // Nobody may have been fit to lead the last time, or whoever was asked did not manage.
    if (disk_full_ || stopping_) membership_.hand_over();
    membership_.look_at_voters();
    declare_down();
    b_.to.view_changed();
    reads_.expire();
    persist_late();
    watch_repair();
  }
  b_.to.flush_soon();
}

// ---------------------------------------------------------------- output

void member::flush() {
  show_time();
  catch_up();
  reads_.begin();
  while (b_.core.has_output()) {
    b_.core.take_output(out_);
    hand_out(out_);
  }
  if (b_.applied >= b_.handed) b_.out.let_notices_go();
  send_ready();
}

void member::send_ready() {
  if (!b_.out.empty()) b_.to.send(b_.out.take());
}

void member::hand_out(raft::output& out) {
  if (out.soft) role_changed();
  if (out.seq.value() != 0) persist(out);
  if (out.snapshot) install(*out.snapshot);
  if (!out.committed.empty()) hand_committed(out);
  if (out.repaired) {
    b_.note(fact::repaired, {}, b_.core.log().last().value(), b_.core.was_copy() ? 1 : 0);
    b_.to.forget_damage();
    b_.to.view_changed();
  }
  send_messages(out);
  reads_.confirmed(out.reads);
  reads_.release();
  if (out.conf) {
    membership_.conf_is(*out.conf);
    b_.to.view_changed();
  }
}

void member::persist(raft::output& out) {
  if (!out.must_sync && !out.snapshot && out.entries.empty()) {
    late_hard_ = out.hard;
    late_seq_ = out.seq;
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
  request.hard = out.hard ? out.hard : late_hard_;
  if (injected(bug::hard_state_not_written) && request.entries.empty()) request.hard.reset();
  late_hard_.reset();
  b_.to.persist(std::move(request));
}

void member::persist_late() {
  if (!late_hard_) return;
  b_.to.persist({.seq = late_seq_, .must_sync = false, .hard = late_hard_});
  late_hard_.reset();
}

void member::install(const snapshot& s) {
  b_.note(fact::snapshot_installed, {}, s.index.value(), s.data.size());
  b_.handed = std::max(b_.handed, s.index);
  snapshots_.received(s);
  b_.commands.forget(s.index, [this](const waiting_commands::one& c) {
    b_.to.refuse(c.from, make_error(errc::leadership_lost,
                                    "leadership was lost before the outcome was known",
                                    "the command may or may not have been applied"));
    b_.note(fact::outcome_lost);
  });
  b_.commands.settle_overtaken(s.term, [this](const auto& c) { lose(c); });
  b_.to.install(s);
}

void member::lose(const waiting_commands::one& c) {
  b_.note(fact::refused);
  b_.to.refuse(c.from,
               make_error(errc::not_leader, "this node lost leadership; nothing was applied",
                          "send the command again"));
}

void member::hand_committed(raft::output& out) {
  committed batch;
  const auto now = b_.to.now_ns();
  snapshots_.handed(out.committed);
  for (const auto& e : out.committed) {
    if (e.kind == entry_kind::conf) b_.conf_handed = e.index;
    b_.commands.settle(
        e,
        [&](const waiting_commands::one& c) {
          b_.note(fact::committed, {}, now - c.accepted_ns);
          batch.origins.emplace_back(e.index, c.from);
        },
        [this](const auto& c) { lose(c); });
  }
  const auto& last = out.committed.back();
  b_.commands.settle_overtaken(last.term, [this](const auto& c) { lose(c); });
  b_.handed = last.index;
  take(batch.entries, out.committed);
  b_.to.apply(std::move(batch));
}

void member::send_messages(raft::output& out) {
  for (auto& m : out.messages) {
    if (m.type == raft::message_type::snapshot)
      snapshots_.send(m);
    else if (!b_.out.add(m))
      b_.note(fact::waits_for_disk);
  }
  if (const auto encoded = b_.out.end_moment(); encoded != 0)
    b_.note(fact::entries_encoded, {}, encoded);
}

// ---------------------------------------------------------------- who leads

void member::role_changed() {
  const auto role = b_.core.role();
  const auto term = b_.core.current_term();
  if (role == raft::role::candidate && role_ != role) b_.note(fact::campaigns, {}, term.value());
  if (role == raft::role::leader && role_ != role) {
    b_.note(fact::leads, {}, term.value(),
            b_.core.recovering() ? b_.core.log().last().prev().value() : 0);
    b_.leases.lead(b_.to.now_ns(), b_.core.log().last());
    b_.leading_since_ns = b_.to.now_ns();
  }
  if (role != raft::role::leader && role_ == raft::role::leader) {
    b_.note(fact::leads_no_more, {}, term.value());
    b_.leases.stop_leading();
    reads_.stop_leading();
    snapshots_.stop_leading();
    b_.heard.clear();
    if (injected(bug::fail_when_unknown))
      b_.commands.forget(log_index{UINT64_MAX}, [this](const auto& c) { lose(c); });
  }
  role_ = role;
  if (b_.core.lead() == leader_ && term == term_) return;
  leader_ = b_.core.lead();
  term_ = term;
  if (leader_) leader_contact_ns_ = b_.to.now_ns();
  b_.to.leader_changed(leader_, term_);
  membership_.leader_is(leader_);
  b_.to.view_changed();
}

std::vector<raft::peer_status> member::peers(std::uint64_t silent_ns) {
  auto s = b_.core.status();
  b_.heard.complete(s, b_.to.now_ns(), silent_ns, b_.leading_since_ns);
  return std::move(s.peers);
}

void member::declare_down() {
  if (!b_.core.is_leader()) return;
  for (const auto& n : b_.leases.take_expired(b_.to.now_ns(), b_.applied)) {
    pb::Command c;
    c.set_time_ms(b_.to.unix_ms());
    c.mutable_node_down()->set_node(n.id.value());
    c.mutable_node_down()->set_incarnation(n.incarnation);
    if (!b_.core.propose(to_slice(c))) {
      b_.leases.retry(n.id);
      continue;
    }
    b_.note(fact::node_down, n.id, n.incarnation, b_.core.configuration().contains(n.id) ? 1 : 0);
  }
}

// A node whose log was damaged: the protocol is the core's
// (runtime/consensus/raft/core_repair.cpp); here a person is told when it cannot be done.
void member::watch_repair() {
  if (b_.core.is_left_over())
    return b_.to.end(
        static_cast<int>(exit_code::foreign_data),
        "the cluster was restored from older copies, and this node has writes that are newer than "
        "those copies, so it cannot follow the leader. Keep a copy of its data directory if you "
        "still need those writes. Then delete everything in it except disks and vms, and start the "
        "node with --join HOST:PORT of a member");
  if (!b_.core.beyond_repair()) {
    beyond_repair_ns_ = 0;
    return;
  }
  if (beyond_repair_ns_ == 0) {
    beyond_repair_ns_ = b_.to.now_ns();
    b_.note(fact::beyond_repair, {}, 0, b_.core.was_copy() ? 1 : 0);
  }
  if (b_.to.now_ns() - beyond_repair_ns_ < beyond_repair_timeout_ns) return;
  const std::string what =
      b_.core.was_copy() ? "this node runs on a copy of its data directory, which may be outdated, "
                           "and too many other members also run on copies or have damaged logs"
                         : "the log of this node is damaged, and too many other members also have "
                           "damaged logs or run on old copies";
  b_.to.end(
      static_cast<int>(exit_code::corruption),
      what +
          ". The intact members cannot elect a leader, and electing one of the others could lose "
          "committed writes. Nothing was deleted (damaged files are named *.bad). Bring back the "
          "original data directories; or start every member from a copy of its own disk (the "
          "cluster continues from the newest copy); or build a new cluster from a backup");
}

}  // namespace blixard::consensus
