#include "tests/sim/driver/driver.hpp"

#include <cstring>

#include "messages/domain/levels.hpp"
#include "messages/proto.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/os/exit_code.hpp"
#include "tests/sim/models/clock_model.hpp"
#include "tests/sim/models/permissions_model.hpp"

namespace blixard::sim {
namespace {

using consensus::member_event;
using consensus::origin;

routing::lanes_config small_lanes() {
  routing::lanes_config c;
  for (auto& lane : c.lane) lane = {.max_items = 128, .max_bytes = 1 << 20, .retry_after_ms = 10};
  return c;
}

origin origin_of(const client_request& r) {
  return {.where = origin::kind::connection,
          .connection = connection_id{r.client},
          .request = request_id{r.attempt}};
}

// Returns the frame as a receiver would get it, with a contiguous body.
frame_ptr received(const frame_ptr& sent) {
  const auto pieces = sent->pieces();
  if (pieces.size() == 1) return sent;
  std::size_t size = 0;
  for (const auto& p : pieces) size += p.size();
  auto b = buffer::make(size);
  std::size_t at = 0;
  for (const auto& p : pieces) {
    if (!p.empty()) std::memcpy(b->data() + at, p.data(), p.size());
    at += p.size();
  }
  const auto* bytes = b->data();
  return frame::make(sent->header(), slice{std::move(b), bytes, size});
}

frame_ptr admin_frame(const pb::AdminRequest& r) {
  return frame::make({.kind = frame_kind::admin}, to_slice(r));
}

}  // namespace

driver::driver(site& where, host& world)
    : where_(where), world_(world), common_(world.common()), checks_(world.checks(where)) {
  ++where_.starts;
  recover();
}

driver::link::link() : main(small_lanes()), bulk(small_lanes()) {}

link_lanes& driver::lane(node_id to, bool bulk) {
  if (links_.size() <= to.value()) links_.resize(to.value() + 1);
  auto& l = links_[to.value()];
  if (!l) l = std::make_unique<link>();
  return bulk ? l->bulk : l->main;
}

// ---------------------------------------------------------------- inputs

void driver::tick() {
  if (++ticks_ % 10 == 0) state_->tick();
  state_->apply_answered();
  propose_gathered();
  if (ticks_ % 100 == 0) probe_drive();
  finish_sync();
  member_->tick();
  keys_.on_leader_changed(core().lead(), now_ns());
  create_vms();
  if (!common_.checks_forecast) manage_vms();
  if (ticks_ % common_.times.controller_ticks == 0) run_controllers();
  measure_paths();
  renew_lease();
  run_vms();
  supervise_vms();
  work_on_hardware();
  work_on_policies();
  work_on_suspends();
  work_on_jobs();
  work_on_tasks();
  flush();
}

void driver::receive(const wire& w) {
  const auto& body = w.frame->body();
  switch (w.frame->header().kind) {
    case frame_kind::raft:
      member_->receive(ignores(w.from) ? consensus::raft_frames{w.from, {}}
                                       : consensus::raft_frames{w.from, {w.frame}});
      break;
    case frame_kind::lease_grant:
      granted(w.from, body);
      break;
    case frame_kind::command:
      propose_unchanged(body, w.from);
      break;
    case frame_kind::lease:
      take_report(consensus::decode_lease_request(body).value());
      break;
    case frame_kind::removed:
      member_->on_removal_notice(w.from);
      break;
    case frame_kind::admin:
      member_->administer({{}, w.frame});
      break;
    default:
      throw failure("frames", "unexpected kind of frame");
  }
  flush();
}

void driver::request(const client_request& r) {
  if (r.read) {
    consensus::reads all;
    all.list.push_back({origin_of(r), frame::make({.kind = frame_kind::query}, r.body)});
    member_->submit(all);
    return flush();
  }
  if (std::vector<batches::operation> puts;
      batches::read(frame_kind::command, r.body.text(), puts) == batches::form::lone)
    return gather_put(r, puts.front());
  auto command = has(mutant::retry_without_session) ? without_session(r.body) : r.body;
  // Some officials have no caller, like the clients of a node that runs 0.10.0 without TLS.
  if (command.text().find(official) == std::string_view::npos)
    command = signed_by_this_node(command);
  gathered_.list.push_back({origin_of(r), frame::make({.kind = frame_kind::command}, command)});
  propose_gathered();
  flush();
}

/// A plain put usually waits for others, so that the leader packs them. Some come as a client's
/// batch, behind a put of the same key whose value no read may ever return.
void driver::gather_put(const client_request& r, batches::operation put) {
  auto command = r.body;
  if (level() >= key_batches_level && world_.chance().one_in(3)) {
    pb::KvPut hidden;
    hidden.set_key(std::string{put.key});
    hidden.set_value(std::to_string(UINT32_MAX));
    const auto encoded = hidden.SerializeAsString();
    command =
        batches::encode(frame_kind::command, std::array{batches::operation{encoded, {}, {}}, put});
  }
  gathered_.list.push_back({origin_of(r), frame::make({.kind = frame_kind::command}, command)});
  if (!world_.chance().one_in(4)) return;
  propose_gathered();
  flush();
}

void driver::propose_gathered() {
  if (auto all = std::exchange(gathered_, {}); !all.list.empty()) member_->propose(all);
}

void driver::on_turn(turn what) {
  switch (what) {
    case turn::disk:
      finish_write();
      break;
    case turn::machine:
      run_machine();
      break;
    case turn::loader:
      finish_load();
      break;
    case turn::filer:
      filing_->fill();
      mail_.emplace_back(*std::exchange(filing_, std::nullopt));
      break;
  }
  flush();
}

void driver::change_membership(const raft::conf_change& change) {
  member_->change(change);
  flush();
}

void driver::remove(node_id id) {
  pb::AdminRequest r;
  r.set_remove(id.value());
  member_->administer({{}, admin_frame(r)});
  flush();
}

void driver::admit(const client_request& from, const site& who) {
  pb::AdminRequest r;
  auto& join = *r.mutable_join();
  join.set_node(who.id.value());
  join.set_address(who.at.to_string());
  join.set_itself(true);
  join.set_witness(who.witness);
  join.set_level(who.level);
  member_->administer({origin_of(from), admin_frame(r)});
  flush();
}

void driver::learn_address(const site& who) {
  pb::AdminRequest r;
  r.mutable_join()->set_node(who.id.value());
  r.mutable_join()->set_address(who.at.to_string());
  member_->administer({{}, admin_frame(r)});
  flush();
}

void driver::transfer(node_id target) {
  pb::AdminRequest r;
  r.set_transfer(target.value());
  member_->administer({{}, admin_frame(r)});
  flush();
}

void driver::probe_read() {
  consensus::reads all;
  all.list.push_back({{}, frame::make({.kind = frame_kind::query}, slice{})});
  member_->submit(all);
  flush();
}

void driver::propose_unchanged(const slice& command, node_id from) {
  if (!is_leader()) return;
  consensus::proposals all;
  all.list.push_back({{.peer = has(mutant::drop_not_delayed) ? node_id{} : from},
                      frame::make({.kind = frame_kind::command}, command)});
  member_->propose(all);
}

// ---------------------------------------------------------------- calls from the member

void driver::flush() {
  do {
    flush_wanted_ = false;
    member_->flush();
    checks_.after_step(core());
    read_mail();
  } while (flush_wanted_);
}

void driver::persist(consensus::persist_request&& request) {
  for (const auto& e : request.entries) checks_.entry_written(core(), e);
  newest_write_ = request.seq;
  mail_.emplace_back(std::move(request));
}

void driver::apply(consensus::committed&& batch) {
  for (const auto& e : batch.entries) {
    checks_.committed(core(), e);
    if (e.kind != entry_kind::conf) continue;
    const auto change = raft::decode_conf_change(e.data);
    for (const auto& c : change->changes)
      if (c.op == raft::conf_op::remove) world_.removed(c.node);
  }
  put(std::move(batch));
}

std::string driver::describe(const snapshot& s) const { return to_string(s.index); }

void driver::send(consensus::to_peers&& frames) {
  for (auto& f : frames.frames) {
    const auto whole = received(f.frame);
    const auto& head = whole->header();
    if (head.kind == frame_kind::raft && head.cls == priority::critical) {
      if (!raft::decode_into(whole->body(), sent_))
        throw failure("codec", "a node cannot decode its own message");
      const auto& m = sent_.msg;
      checks_.released({m.type, m.from, m.to, m.term, m.reject});
    }
    post(f.to, f.bulk, whole);
  }
}

void driver::post(node_id to, bool bulk, frame_ptr f) {
  const auto head = f->header();
  // A full lane drops the frame, and the sender retries as for any lost message.
  (void)lane(to, bulk).push(head.cls, {where_.id, to, bulk, where_.generation, std::move(f)},
                            head.length, head.kind == frame_kind::raft ? head.request.value() : 0);
  world_.transmit(where_.id, to, bulk);
}

void driver::answer(const origin& to, reply_kind kind, std::shared_ptr<const pb::Answer> answer,
                    bool is_known) {
  if (to.where == origin::kind::nobody) return;
  node_id leader = core().id();
  if (kind != reply_kind::answered) leader = is_leader() ? node_id{} : core().lead();
  world_.reply({static_cast<std::uint32_t>(to.connection.value()), where_.generation,
                to.request.value(), kind, leader, std::move(answer), is_known});
}

void driver::refuse(const origin& to, const error& why) {
  answer(to, outcome_of(why.code) == blixard::outcome::fail ? reply_kind::not_applied
                                                            : reply_kind::unknown);
}

void driver::done(const origin& to, const std::string&) { answer(to, reply_kind::answered); }

void driver::route(const origin& from, frame_ptr frame) {
  const bool is_own = from.where == origin::kind::nobody;
  if (is_own && frame->header().kind == frame_kind::admin && core().lead() && !is_leader())
    return post(core().lead(), false, std::move(frame));
  answer(from, reply_kind::not_applied);
}

void driver::note(member_event what, node_id who, std::uint64_t a, std::uint64_t b) {
  switch (what) {
    case member_event::read_round_started:
      needed_[a] = checks_.newest_commit();
      return;
    case member_event::read_round_finished:
      checks_.read_confirmed(where_.id, log_index{b}, needed_.at(a));
      needed_.erase(a);
      return;
    case member_event::leads:
      world_.trace("leads", where_.id, a, 0);
      return world_.leads(where_.id);
    case member_event::steps_down:
      needed_.clear();
      return world_.trace("leads_no_more", where_.id, a, 0);
    case member_event::snapshot_started:
      return world_.trace("snapshot_to", who, a, b);
    case member_event::snapshot_resumes:
      return world_.trace("goes_on", who, a, b);
    case member_event::snapshot_finished:
      return world_.trace("snapshot_end", who, a, 0);
    case member_event::hands_over:
      if (a == 0) ++common_.clock_checks->corrections;
      return;
    case member_event::node_down:
      return world_.trace("down", who, a, where_.id.value());
    default:
      return;
  }
}

void driver::end(int code, const std::string& why) {
  if (code != static_cast<int>(exit_code::removed)) throw failure("unexpected exit", why);
  if (std::exchange(gone_, true)) return;
  world_.trace("gone", where_.id, 0, 0);
  world_.exits_as_removed(where_.id);
}

}  // namespace blixard::sim
