#include "actors/routing/router.hpp"

#include <random>

#include "actors/frames.hpp"
#include "actors/watchdog.hpp"
#include "messages/key_batches.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/net/tls/tls_credentials.hpp"

namespace blixard::actors {
namespace {

using metrics::metric;

routing::lanes_config lane_bounds() {
  routing::lanes_config c;
  c.lane[0] = {.max_items = 65'536, .max_bytes = 64 * limits::MiB, .retry_after_ms = 0};
  c.lane[1] = {.max_items = 65'536, .max_bytes = 256 * limits::MiB, .retry_after_ms = 10};
  c.lane[2] = {
      .max_items = limits::proposals_max, .max_bytes = 256 * limits::MiB, .retry_after_ms = 50};
  c.lane[3] = {.max_items = 4096, .max_bytes = 64 * limits::MiB, .retry_after_ms = 200};
  return c;
}

/// Returns the applied index of the state from which an answer was computed.
log_index index_of(const frame& answer) {
  pb::Answer a;
  return log_index{parse(a, answer.body()) ? a.index() : 0};
}

// Checks the error code without parsing: field 1 of pb::Answer is encoded first, as a one-byte
// varint.
bool has_error(errc code, const frame& answer) noexcept {
  const auto bytes = answer.body().bytes();
  return bytes.size() >= 2 && bytes[0] == std::byte{0x08} &&
         bytes[1] == static_cast<std::byte>(code);
}

}  // namespace

router::router(caf::actor_config& config, host* where, const links& to, shared_info& info,
               net::loop* loop, net::transport* io,
               std::function<void(const std::vector<member_address>&)> save_members,
               routing::inbound_budget* budget)
    : hosted(config, where),
      to_(to),
      info_(info),
      loop_(loop),
      io_(io),
      save_members_(std::move(save_members)),
      lanes_(lane_bounds()),
      budget_(budget),
      forwarded_count_(info.registry->counter<metric::router_forwarded>()),
      overloaded_count_(info.registry->counter<metric::router_overloaded>()),
      invalid_count_(info.registry->counter<metric::router_invalid>()),
      denied_count_(info.registry->counter<metric::router_denied>()) {
  auth_.self = info.self;
  auth_.witness = info.witness;
  auth_.has_tls = info.tls != nullptr;
  if (info.tls) auth_.own_key = info.tls->key();
  auth_.has_own_ca = info.tls && info.tls->files().of_cluster;
  set_exception_handler(must_not_throw("router"));
  std::random_device random;
  key_query_id_ = last_forward_ = request_id{std::uint64_t{random()} << 32 | random()};
  load_peer_keys();
  auto& r = *info.registry;
  for (unsigned c = 0; c < priority_count; ++c) {
    const auto& lane = lanes_.counters(static_cast<priority>(c));
    bindings_.push_back(r.bind<metric::router_queued>(
        [&lane] { return static_cast<double>(lane.queued_items.get()); }, c));
    bindings_.push_back(r.bind<metric::router_lane_refused>(
        [&lane] { return static_cast<double>(lane.dropped.get()); }, c));
  }
}

router::behavior_type router::make_behavior() {
  return {
      [this](inbound& in) { receive(in); },
      [this](const to_peers& out) { send_to_peers(out); },
      [this](const answers& a) {
        for (const auto& one : a.list) reply(one.to, one.frame);
      },
      [this](local_request& request) { start_local(request); },
      [this](drain_atom) { drain(); },
      [this](const leader_changed& change) { set_leader(change); },
      [this](reroute& r) { dispatch_again(r); },
      [this](const members_changed& change) { set_members(change); },
      [this](const connection_closed& c) { on_connection_closed(c); },
      [this](tick_atom) { tick(); },
      [this](stop_atom) { stopping_ = true; },
  };
}

error router::make_overloaded(std::uint32_t retry_after_ms) {
  auto e = make_error(errc::overloaded, "the node has more requests than it can queue",
                      "try again after the delay given in the answer");
  e.retry_after_ms = retry_after_ms;
  return e;
}

error router::no_leader(frame_kind asked) {
  return make_error(
      errc::no_leader, "the cluster has no leader at the moment",
      std::string{"a majority of its members must be up and connected"} +
          (asked == frame_kind::query ? "; --stale reads this node's local state" : ""));
}

std::uint64_t router::now() const noexcept {
  return loop_ != nullptr ? loop_->now_ns() : ticks_ * tick_ns;
}

std::uint64_t router::deadline_of(const frame_header& h) const noexcept {
  return now() + (h.deadline_ms == 0 ? timeout_ns : h.deadline_ms * std::uint64_t{1'000'000});
}

// ---------------------------------------------------------------- incoming frames
void router::receive(inbound& in) {
  refresh_permissions();
  if (in.peer && in.credentials && !filter_peer_frames(in)) return;
  if (in.peer) last_connection_[in.peer] = in.connection;
  auto* const client = in.peer ? nullptr : &session_of(in);
  for (auto& f : in.frames) {
    const auto deadline = deadline_of(f->header());
    handle_frame({in.connection, in.peer, std::move(f), {}, deadline}, client);
  }
  schedule_drain();
}

void router::handle_frame(received_frame a, client_session* client) {
  const auto& h = a.frame->header();
  if (client != nullptr && !is_request(h.kind)) {
    invalid_count_.add();
    if (io_ != nullptr) io_->close(a.connection);
    return;
  }
  if ((h.flags & net::frame_shed) != 0) {
    overloaded_count_.add();
    if (io_ != nullptr)
      (void)io_->send(a.connection, error_answer(h.request, make_overloaded(100), info_.self));
    return;
  }
  a.batch_size = static_cast<std::uint16_t>(batches::size_of(h.kind, a.frame->body().text()));
  if (client != nullptr) return handle_client_frame(*client, std::move(a));
  // The router assigns the class of requests, so that a sender cannot raise its own priority.
  const auto cls = is_request(h.kind) ? priority::normal : h.cls;
  if (is_from_member(a)) queue(cls, std::move(a));
}

void router::queue(priority cls, received_frame a) {
  const auto size = a.frame->wire_size();
  const auto waiting = is_request(a.frame->header().kind) ? origin_of(a) : origin{};
  const auto pushed = lanes_.push(cls, std::move(a), size);
  if (pushed.result == routing::push_result::refused && waiting.where != origin::kind::nobody) {
    overloaded_count_.add(waiting.operations());
    refuse(waiting, make_overloaded(pushed.retry_after_ms));
  }
}

bool router::admit(received_frame& a, priority cls) {
  const auto& h = a.frame->header();
  auto credit = admission_.admit(a.connection, cls, now(), a.operations());
  if (!credit.admitted && clients_.due(now())) {
    expire();  // reclaim the credits of expired requests without waiting for a tick
    credit = admission_.admit(a.connection, cls, now(), a.operations());
  }
  const auto bytes = a.frame->wire_size();
  if (credit.admitted && charge(routing::inbound_use::requests, bytes)) {
    const bool is_command = h.kind == frame_kind::command || h.kind == frame_kind::planned;
    a.ticket =
        clients_.add({a.connection, h.request, bytes, a.operations(), is_command}, a.deadline_ns);
    a.is_admitted = true;
    return true;
  }
  if (credit.admitted) {
    admission_.release(a.connection, cls, now(), a.operations());
    credit.retry_after_ms = 100;
  }
  overloaded_count_.add(a.operations());
  if (io_ != nullptr)
    (void)io_->send(a.connection,
                    error_answer(h.request, make_overloaded(credit.retry_after_ms), info_.self));
  return false;
}

bool router::charge(routing::inbound_use use, std::size_t bytes) noexcept {
  return budget_ == nullptr || budget_->take(use, bytes);
}

void router::give_back(routing::inbound_use use, std::size_t bytes) noexcept {
  if (budget_ != nullptr && bytes > 0) budget_->give_back(use, bytes);
}

void router::schedule_drain() {
  if (drain_scheduled_ || lanes_.empty()) return;
  drain_scheduled_ = true;
  send(this, drain_atom::value);
}

void router::drain() {
  drain_scheduled_ = false;
  dispatch_batch out;
  for (std::size_t n = 0; n < frames_per_drain; ++n) {
    auto item = lanes_.pop();
    if (!item) break;
    dispatch(item->value, out);
  }
  send_collected(out);
  release_held();
  schedule_drain();
}

origin router::origin_of(const received_frame& a) const {
  const auto& h = a.frame->header();
  return {.where = a.peer ? origin::kind::peer : origin::kind::connection,
          .batch_size = a.batch_size,
          .connection = a.connection,
          .peer = a.peer,
          .request = h.request,
          .deadline_ns = a.deadline_ns,
          .ticket = a.ticket};
}

void router::dispatch(received_frame& a, dispatch_batch& out) {
  const auto add_raft = [&](pooled_vector<raft_frames>& list) {
    if (list.empty() || list.back().from != a.peer) list.push_back({a.peer, {}});
    list.back().frames.push_back(std::move(a.frame));
  };
  switch (a.frame->header().kind) {
    case frame_kind::raft:
      add_raft(a.frame->header().cls == priority::critical ? out.critical : out.raft);
      break;
    case frame_kind::answer:
      deliver_answer(a.peer, a.frame);
      break;
    case frame_kind::lease:
      send(to_.raft, lease_frame{a.peer, std::move(a.frame)});
      break;
    case frame_kind::lease_grant:
      send(to_.lease, lease_granted{a.peer, std::move(a.frame)});
      break;
    case frame_kind::command:
    case frame_kind::planned:
    case frame_kind::query:
    case frame_kind::local:
    case frame_kind::admin: {
      const auto from = origin_of(a);
      if (from.is_late(now())) break;  // the caller has already timed out
      dispatch_request(from, std::move(a.frame), out);
      break;
    }
    case frame_kind::removed:
      send(to_.raft, removed_notice{a.peer});
      break;
    case frame_kind::hello:
      invalid_count_.add();
      break;
  }
}

void router::send_collected(dispatch_batch& out) {
  for (auto& m : out.critical) send<caf::message_priority::high>(to_.raft, std::move(m));
  for (auto& m : out.raft) send(to_.raft, std::move(m));
  if (!out.commands.list.empty()) send(to_.raft, std::move(out.commands));
  if (!out.queries.list.empty()) send(to_.raft, std::move(out.queries));
}

// ---------------------------------------------------------------- requests

void router::dispatch_request(const origin& from, frame_ptr frame, dispatch_batch& out) {
  const auto& h = frame->header();
  if (stopping_) {
    // A peer that receives not_leader holds the request until there is a new leader.
    const bool can_wait = from.where == origin::kind::peer && h.kind != frame_kind::local;
    refuse(from, make_error(can_wait ? errc::not_leader : errc::unavailable, "the node is stopping",
                            "ask another node"));
    return;
  }
  if (h.kind != frame_kind::local) {
    route_to_leader(from, std::move(frame), out);
    return;
  }
  if (h.target && h.target != info_.self)
    forward(from, frame, h.target);
  else
    send(to_.state, local_query{from, std::move(frame)});
}

void router::route_to_leader(const origin& from, frame_ptr frame, dispatch_batch& out) {
  if (!leader_is_reachable() || must_wait_for_earlier_command(from, *frame)) {
    hold(from, std::move(frame));
    return;
  }
  release_held();  // held requests go first
  if (leader_ != info_.self) {
    // The peer mistook this node for the leader. Forwarding again could create a loop.
    if (from.where == origin::kind::peer)
      refuse(from,
             make_error(errc::not_leader, "node " + to_string(leader_) + " is the leader", ""));
    else
      forward(from, frame, leader_);
    return;
  }
  switch (frame->header().kind) {
    case frame_kind::command:
      out.commands.list.push_back({from, std::move(frame)});
      break;
    case frame_kind::query:
      out.queries.list.push_back({from, std::move(frame)});
      break;
    case frame_kind::planned:
      send(to_.cache, plan_command{from, std::move(frame)});
      break;
    case frame_kind::admin:
      send(to_.raft, admin_request{from, std::move(frame)});
      break;
    case frame_kind::hello:
    case frame_kind::raft:
    case frame_kind::local:
    case frame_kind::answer:
    case frame_kind::lease:
    case frame_kind::lease_grant:
    case frame_kind::removed:
      break;
  }
}

bool router::leader_is_reachable() const {
  return leader_ && (leader_ == info_.self || (io_ != nullptr && io_->connected(leader_)));
}

/// Returns true if the request must wait for an earlier command from the same connection (see
/// mark_commands_in_doubt).
bool router::must_wait_for_earlier_command(const origin& from, const frame& f) const {
  return !in_doubt_.empty() && f.header().kind == frame_kind::command &&
         from.where == origin::kind::connection && in_doubt_.contains(from.connection);
}

/// Returns when to reject a held request: before the client's deadline, so that the client learns
/// that the request had no effect.
std::uint64_t router::held_until(std::uint64_t deadline_ns) const noexcept {
  const auto t = now();
  if (deadline_ns <= t) return t + hold_ns;
  const auto left = deadline_ns - t;
  return std::min(t + hold_ns, deadline_ns - std::max(left / 8, std::min(left, answer_ns)));
}

void router::hold(const origin& from, frame_ptr frame, request_id sequence) {
  // A client's request is already charged for as long as it is open.
  const auto charged = from.where == origin::kind::peer ? frame->wire_size() : 0;
  if (held_.size() >= held_max || (charged > 0 && !charge(routing::inbound_use::held, charged))) {
    overloaded_count_.add(from.operations());
    refuse(from, make_overloaded(100));
    return;
  }
  const bool behind = must_wait_for_earlier_command(from, *frame);
  frame = with_own_memory(frame);
  const auto until = held_until(from.deadline_ns);
  if (!sequence) sequence = last_forward_ = last_forward_.next();
  held_.insert(std::ranges::upper_bound(held_, sequence, {}, &held::sequence),
               {from, std::move(frame), until, charged, sequence});
  can_release_held_ = can_release_held_ || !behind;
}

void router::release_held() {
  if (!can_release_held_ || !leader_is_reachable()) return;
  can_release_held_ = false;
  dispatch_batch out;
  for (auto waiting = std::exchange(held_, {}); auto& h : waiting) {
    if (must_wait_for_earlier_command(h.from, *h.frame)) {
      held_.push_back(std::move(h));
      continue;
    }
    give_back(routing::inbound_use::held, h.charged);
    dispatch_request(h.from, std::move(h.frame), out);
  }
  send_collected(out);
}

void router::forward(const origin& from, const frame_ptr& frame, node_id to) {
  if (forwarded_.size() >= forwarded_max) {
    overloaded_count_.add(from.operations());
    refuse(from, make_overloaded(100));
    return;
  }
  const auto id = last_forward_ = last_forward_.next();
  auto header = frame->header();
  const bool changes = header.kind == frame_kind::command || header.kind == frame_kind::planned ||
                       header.kind == frame_kind::admin;
  header.request = id;
  header.cls = priority::normal;
  // This node has the state too, so the leader may delegate a long answer to it.
  if (header.kind == frame_kind::query && !header.target && !info_.witness)
    header.target = info_.self;
  if (io_ == nullptr || !io_->send_to(to, net::channel::main, frame->with_header(header))) {
    refuse(from,
           make_error(errc::unavailable, "node " + to_string(to) + " is not connected to this node",
                      "try again, or ask another node"));
    return;
  }
  forwarded_count_.add(from.operations());
  forwarded_.emplace(id, forwarded{from, frame, to, changes});
}

void router::dispatch_again(reroute& r) {
  if (!r.target) {
    dispatch_batch out;
    dispatch_request(r.from, std::move(r.frame), out);
    send_collected(out);
    return;
  }
  auto header = r.frame->header();
  header.target = r.target;
  forward(r.from, r.frame->with_header(header), r.target);
}

void router::start_local(local_request& request) {
  const auto& h = request.frame->header();
  if (!request.reply_to && h.request == audit_note_request_id) return receive_note(*request.frame);
  if (local_.size() >= local_max) {
    overloaded_count_.add();
    reply_local({std::move(request.reply_to), h.request},
                error_answer(h.request, make_overloaded(100), info_.self));
    return;
  }
  const auto deadline = deadline_of(h);
  const origin from{.where = origin::kind::local,
                    .request = h.request,
                    .deadline_ns = deadline,
                    .ticket = local_.add({std::move(request.reply_to), h.request}, deadline)};
  if (needs_higher_level(*request.frame)) return refuse(from, not_caught_up());
  dispatch_batch out;
  dispatch_request(from, with_node_identity(std::move(request.frame)), out);
  send_collected(out);
}

// ---------------------------------------------------------------- answers

void router::deliver_answer(node_id from, const frame_ptr& frame) {
  const auto it = forwarded_.find(frame->header().request);
  if (it == forwarded_.end()) return;  // expired and already answered
  if (it->second.via != from) return;  // meant for a previous incarnation of this node
  const bool was_not_leader =
      has_error(errc::not_leader, *frame) && it->second.frame->header().kind != frame_kind::local;
  if (was_not_leader && leader_ == from) {
    leader_ = node_id{};
    mark_commands_in_doubt();
  }
  const auto sequence = it->first;
  auto f = std::move(it->second);
  forwarded_.erase(it);
  // The node was not the leader after all. Dispatch the request again, or hold it until a leader is
  // known.
  if (was_not_leader) {
    if (f.in_doubt) {
      hold(f.from, std::move(f.frame), sequence);
      resolve_in_doubt(f);
      return;
    }
    dispatch_batch out;
    dispatch_request(f.from, std::move(f.frame), out);
    send_collected(out);
    return;
  }
  resolve_in_doubt(f);
  if (f.frame->header().kind == frame_kind::query && frame->header().target == info_.self) {
    send(to_.state, ready_reads{index_of(*frame), {{f.from, std::move(f.frame)}}});
    return;
  }
  const bool by_leader = f.frame->header().kind != frame_kind::local;
  reply(f.from, frame, by_leader ? f.via : node_id{});
}

void router::reply(const origin& to, const frame_ptr& answer, node_id leader) {
  if (to.where == origin::kind::nobody) return;
  if (to.where == origin::kind::local) {
    if (const auto caller = local_.close(to.ticket)) reply_local(*caller, answer);
    return;
  }
  // If the deadline has passed, the client already has its timeout error and its credit.
  if (to.where == origin::kind::connection) {
    const auto asked = clients_.close(to.ticket);
    if (!asked) return;
    give_back(routing::inbound_use::requests, asked->bytes);
    admission_.release(to.connection, priority::normal, now(), asked->operations);
    if (asked->is_command && has_error(errc::permission_denied, *answer))
      record_denied_command(to.connection);
  }
  auto frame = answer;
  if (frame->header().request != to.request || frame->header().cls != priority::normal) {
    auto header = frame->header();
    header.request = to.request;
    header.cls = priority::normal;
    if (leader) header.target = leader;
    frame = frame->with_header(header);
  }
  if (io_ == nullptr) return;
  if (to.where == origin::kind::connection)
    (void)io_->send(to.connection, std::move(frame));
  else
    send_to_peer(to.peer, net::channel::main, frame, 0);
}

void router::reply_local(const local_caller& caller, const frame_ptr& answer) {
  if (!caller.who && caller.request == audit_proposal_request_id) return note_answered(*answer);
  if (!caller.who) return on_read_barrier(*answer);
  caf::anon_send(caf::actor_cast<caf::actor>(caller.who), local_answer{caller.request, answer});
}

void router::refuse(const origin& to, const error& why) {
  if (to.where == origin::kind::nobody) return;
  reply(to, error_answer(to.request, why, info_.self));
}

// ---------------------------------------------------------------- the leader

void router::set_leader(const leader_changed& change) {
  leader_ = change.leader;
  mark_commands_in_doubt();
  release_held();
  if (leader_) redirect_from_former_leader();
}

// A command that was forwarded to the former leader may be returned unexecuted, and is then sent
// again. Later commands from the same connection wait until that is decided, so that they cannot
// overtake it.
void router::mark_commands_in_doubt() {
  for (auto& [id, f] : forwarded_) {
    if (f.in_doubt || f.frame->header().kind != frame_kind::command ||
        f.from.where != origin::kind::connection)
      continue;
    f.in_doubt = true;
    ++in_doubt_[f.from.connection];
  }
}

/// Called when a forwarded command is decided or abandoned. Unblocks the commands that waited for
/// it.
void router::resolve_in_doubt(const forwarded& f) {
  if (!f.in_doubt) return;
  const auto it = in_doubt_.find(f.from.connection);
  if (--it->second > 0) return;
  in_doubt_.erase(it);
  can_release_held_ = true;
}

template <class P>
std::vector<router::forwarded> router::take_forwarded(P predicate) {
  std::vector<forwarded> out;
  for (auto it = forwarded_.begin(); it != forwarded_.end();) {
    if (!predicate(it->second)) {
      ++it;
      continue;
    }
    resolve_in_doubt(it->second);
    out.push_back(std::move(it->second));
    it = forwarded_.erase(it);
  }
  return out;
}

// The former leader may hang with its connections still open. Queries that were forwarded to it are
// sent to the new leader immediately. Commands are not, because the former leader may have executed
// them; it gets a short time to report the outcome.
void router::redirect_from_former_leader() {
  const auto t = now();
  auto reads = take_forwarded([&](forwarded& f) {
    const auto kind = f.frame->header().kind;
    if (f.via == leader_)
      f.wait_until_ns = 0;
    else if (f.changes_state && f.wait_until_ns == 0)
      f.wait_until_ns =
          t + (kind == frame_kind::admin ? former_leader_admin_wait_ns : former_leader_wait_ns);
    return f.via != leader_ && kind == frame_kind::query;
  });
  dispatch_batch out;
  for (auto& f : reads)
    if (!f.from.is_late(t)) dispatch_request(f.from, std::move(f.frame), out);
  send_collected(out);
}

void router::expire_former_leader_requests() {
  const auto t = now();
  for (const auto& f : take_forwarded([t](const forwarded& each) {
         return each.wait_until_ns != 0 && each.wait_until_ns <= t;
       }))
    refuse(f.from,
           make_error(errc::leadership_lost,
                      "node " + to_string(f.via) +
                          " is no longer the leader and did not report the result of the command",
                      "it may or may not have been applied"));
}

void router::on_connection_closed(const connection_closed& c) {
  if (!c.peer) {
    if (admission_.outstanding(c.connection) > 0)
      clients_.drop_if([&](const client_request& r) {
        if (r.connection != c.connection) return false;
        give_back(routing::inbound_use::requests, r.bytes);
        return true;
      });
    admission_.drop(c.connection, now());
    sessions_.erase(c.connection);
    return;
  }
  publish_links();  // now, because membership checks must not use a stale view
  if (const auto it = last_connection_.find(c.peer);
      it != last_connection_.end() && it->second == c.connection)
    last_connection_.erase(it);
  // Requests that were forwarded over this connection may or may not have been executed.
  for (auto& f : take_forwarded([&](const forwarded& each) { return each.via == c.peer; })) {
    if (f.frame->header().kind == frame_kind::query) {
      hold(f.from, std::move(f.frame));  // a query is safe to repeat
      continue;
    }
    const auto lost = "the connection to node " + to_string(f.via) + " was lost before it answered";
    refuse(f.from, f.changes_state ? make_error(errc::connection_lost, lost,
                                                "the command may or may not have been applied")
                                   : make_error(errc::unavailable, lost, "try again"));
  }
}

// Answers requests whose deadline has passed with `timeout`. They may still be executed.
void router::expire() {
  const auto t = now();
  const auto late = make_error(errc::timeout, "no answer before the request's deadline",
                               "a command may or may not have been applied");
  clients_.expire(t, [&](const client_request& r) {
    give_back(routing::inbound_use::requests, r.bytes);
    admission_.release(r.connection, priority::normal, t, r.operations);
    if (io_ != nullptr) (void)io_->send(r.connection, error_answer(r.request, late, info_.self));
  });
  local_.expire(t, [&](const local_caller& caller) {
    reply_local(caller, error_answer(caller.request, late, info_.self));
  });
  (void)take_forwarded([t](const forwarded& f) { return f.from.deadline_ns <= t; });
  expire_former_leader_requests();
}

void router::tick() {
  ++ticks_;
  const auto t = now();
  // A removed node will not hear of another leader, and exits before the wait would end.
  const bool is_removed = removed_.contains(info_.self);
  std::erase_if(held_, [&](const held& h) {
    const bool is_in_vain = is_removed && h.from.where != origin::kind::peer;
    if (h.until_ns > t && !is_in_vain) return false;
    give_back(routing::inbound_use::held, h.charged);
    refuse(h.from, is_in_vain
                       ? make_error(errc::unavailable, "this node was removed from the cluster",
                                    "ask another node")
                       : no_leader(h.frame->header().kind));
    return true;
  });
  // A delayed not_leader answer may have cleared leader_ for a node that is the leader again.
  if (!leader_) leader_ = info_.flags->leader();
  expire();
  release_held();  // the leader may have become reachable
  tick_auth();
  tick_keys();
  propose_note();
  // Its cost grows with the cluster.
  if (ticks_ % std::clamp<std::size_t>(members_.size() / 16, 1, 5) == 0) publish_links();
}

}  // namespace blixard::actors
