// The router's authentication methods: they decide which requests are accepted (authenticator.hpp),
// and hold requests until this node can decide.
//
// An unknown token or node certificate may simply be newer than this node's applied state. Requests
// with such credentials wait for a read barrier: a linearizable read that returns the index up to
// which this node must apply. One barrier serves all requests that arrived before it began.
//
// A node that has just started, or that lags behind, may have missed revoked permissions, so it
// passes no client requests on.
#include <algorithm>
#include <utility>

#include "actors/frames.hpp"
#include "actors/routing/router.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/net/tls/tls_credentials.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/tables/permissions_view.hpp"

namespace blixard::actors {
namespace {

using state::subject;

// Limits for a client without valid credentials: the size of a request that may wait, and how long
// the client may stay connected.
constexpr std::size_t stranger_request_max_bytes = 64 * limits::KiB;
constexpr std::uint64_t stranger_stays_ns = 10'000'000'000;

bool is_command(frame_kind kind) {
  return kind == frame_kind::command || kind == frame_kind::planned;
}

bool is_about_keys(subject about) {
  return about == subject::key_write || about == subject::key_read;
}

}  // namespace

// ---------------------------------------------------------------- peers

/// Rejects requests from peers that are not members. Such peers can still connect
/// (router_keys.cpp), because a new member is not yet known on every node, and a removed one must
/// learn of its removal.
bool router::is_from_member(const arrival& a) {
  if (!is_request(a.frame->header().kind)) return true;
  const bool is_known = io_ == nullptr || io_->is_member(a.peer);
  const auto* noted = keys_.find(a.peer);  // newer than the state during log replay
  if (!is_known || removed_.contains(a.peer) || (noted != nullptr && noted->removed)) {
    invalid_count_.add();
    refuse(origin_of(a), make_error(errc::unavailable,
                                    "node " + to_string(a.peer) + " is not a member of the cluster",
                                    "if it has just joined, try again"));
    return false;
  }
  if (!door_.conf.is_witness(a.peer) || !door_.are_permissions_in_force()) return true;
  refuse(origin_of(a),
         make_error(errc::unavailable,
                    "node " + to_string(a.peer) + " is a witness and cannot check permissions",
                    "ask another node"));
  return false;
}

// ---------------------------------------------------------------- identities

void router::follow_permissions() {
  const auto version = info_.permissions_version.load(std::memory_order_acquire);
  if (version == permissions_version_) return;
  permissions_version_ = version;
  door_.known = info_.permissions.load();
  if (const auto raft = info_.raft.load()) door_.conf = raft->conf;
  ++door_version_;
  note_keys_of_state();
}

router::guest& router::guest_of(const inbound& in) {
  const auto [it, is_new] = guests_.try_emplace(in.connection);
  auto& g = it->second;
  if (is_new) {
    g.connection = in.connection;
    g.shown = in.shown;
    g.good_ns = now();
    if (const auto about = io_ != nullptr ? io_->info(in.connection) : std::nullopt)
      g.who.set_from(about->remote.to_string());
  }
  return up_to_date(g);
}

router::guest& router::up_to_date(guest& g) {
  if (std::exchange(g.version, door_version_) != door_version_) identify(door_, unix_time_ms(), g);
  return g;
}

// ---------------------------------------------------------------- clients

/// Validates a client's command. This must happen on the node to which the client is connected,
/// because a forwarded command looks like any other.
std::optional<error> router::why_not_proposed(const frame& f, subject about) const {
  const auto kind = f.header().kind;
  // An entry that fills a whole frame would not fit into an append message, and would block
  // replication of all later entries. The limit allows for the two values of a compare-and-swap.
  constexpr auto command_max_bytes = limits::command_max_bytes + limits::value_max_bytes;
  if (f.body().size() > command_max_bytes)
    return make_error(errc::too_large, "the command has " + std::to_string(f.body().size()) +
                                           " bytes; at most " + std::to_string(command_max_bytes) +
                                           " can be replicated");
  if (about == subject::key_write && kind == frame_kind::command) return std::nullopt;
  const auto verdict =
      state::judge_client_command(kind, f.body(), info_.level.load(std::memory_order_relaxed));
  if (verdict == errc::ok) return std::nullopt;
  if (verdict == errc::permission_denied)
    return make_error(verdict, "only a node of the cluster may propose this command");
  if (verdict == errc::unsupported)
    return make_error(verdict,
                      "some members run an older version, which does not support this command",
                      "see `cluster status`: it lists the members that need an update");
  return make_error(verdict, "not a command");
}

void router::enter_from_client(guest& g, arrival a) {
  const auto kind = a.frame->header().kind;
  const auto about =
      kind == frame_kind::admin ? subject::other : state::subject_of(kind, a.frame->body());
  if (is_command(kind))
    if (const auto why = why_not_proposed(*a.frame, about)) {
      invalid_count_.add();
      return turn_away(a, *why);
    }
  if (g.waiting == 0 && !has_to_wait(g, kind)) return let_in(g, std::move(a), about);
  if (at_door_.size() >= held_max ||
      (g.is_in_doubt() && a.frame->body().size() > stranger_request_max_bytes)) {
    overloaded_count_.add();
    return turn_away(a, make_overloaded(100));
  }
  if (!admit(a, priority::normal)) return;
  ++g.waiting;
  a.frame = with_own_memory(a.frame);
  const auto until = held_until(a.deadline_ns);
  at_door_.push_back({std::move(a), about, until});
}

bool router::has_to_wait(guest& g, frame_kind kind) {
  if (!g.shown || info_.witness) return false;
  has_caught_up_ = has_caught_up_ || info_.flags->state().initialized != 0;
  if (!has_caught_up_) {
    // Without a majority the node never catches up. It then serves local reads using the
    // permissions that it has.
    const bool may_catch_up = leader_ || ticks_ * tick_ns < hold_ns / 2;
    const bool has_permissions_to_lose = g.who.node() == 0 && door_.are_permissions_in_force();
    if (kind != frame_kind::local || (may_catch_up && has_permissions_to_lose)) return true;
  }
  if (!g.is_in_doubt() || (!leader_ && kind == frame_kind::local)) return false;
  if (g.look == 0) g.look = looks_begun_ + 1;
  if (g.look <= looks_done_) return false;
  look_ahead();
  return true;
}

void router::let_in(guest& g, arrival a, subject about) {
  const auto kind = a.frame->header().kind;
  const auto least = about == subject::key_read ? pb::ROLE_VIEWER : pb::ROLE_OPERATOR;
  if (!is_about_keys(about) || g.in_all < least || lags_) {
    if (const auto why = why_not_now(g, *a.frame, about)) return turn_away(a, *why);
    if (kind == frame_kind::admin)
      a.frame = signed_admin(g.is_told ? &g.who : nullptr, std::move(a.frame));
    else if (g.is_told && !is_about_keys(about))
      a.frame = signed_by(g.signature, unix_time_ms(), *a.frame);
    else if (!g.shown && is_command(kind) && about == subject::other &&
             info_.level >= state::permissions_level)
      a.frame = signed_by({}, unix_time_ms(), *a.frame);
    if (io_ != nullptr && a.frame->body().size() > io_->frame_max_bytes())
      return turn_away(a, make_error(errc::too_large, "the request is too large to be forwarded"));
  }
  if (a.is_admitted || admit(a, priority::normal)) queue(priority::normal, std::move(a));
}

std::optional<error> router::why_not_now(guest& g, const frame& f, subject about) {
  const auto kind = f.header().kind;
  const bool is_unsure = g.is == visitor::kind::unknown && (g.look == 0 || g.look > looks_done_);
  if (is_unsure && !info_.witness)
    return make_error(errc::unavailable,
                      "this node does not know the token, and there is no leader to verify it",
                      "ask another node");
  // A lagging node still serves local reads to node certificates (root on the host), and to any
  // client if permissions are not enforced.
  const bool may_look =
      kind == frame_kind::local && (g.who.node() != 0 || !door_.are_permissions_in_force());
  if (lags_ && g.shown && !may_look)
    return make_error(errc::unavailable,
                      "this node is behind the cluster and cannot check permissions",
                      "ask another node");
  if (auto why = why_not(door_, g, f, about)) {
    denied_count_.add();
    if (g.is == visitor::kind::named && why->code == errc::permission_denied)
      note_denial(g, f, about);
    return why;
  }
  if (!is_command(kind) || is_about_keys(about) || slow_.empty()) return std::nullopt;
  const auto wait_ns = slow_.wait_ns(g.connection, state::name_of(g.who), now());
  if (wait_ns == 0) return std::nullopt;
  overloaded_count_.add();
  auto e = make_error(
      errc::overloaded,
      "commands from " + state::name_of(g.who) +
          " were denied for lack of permissions: only one command per second is accepted for 10 s",
      "see `whoami`");
  e.retry_after_ms = static_cast<std::uint32_t>(wait_ns / 1'000'000 + 1);
  return e;
}

void router::turn_away(const arrival& a, const error& why) {
  if (a.is_admitted) return refuse(origin_of(a), why);
  if (io_ != nullptr)
    (void)io_->send(a.connection, error_answer(a.frame->header().request, why, info_.self));
}

void router::note_refusal(connection_id of) {
  denied_count_.add();
  if (const auto it = guests_.find(of); it != guests_.end())
    slow_.refused(of, state::name_of(it->second.who), now());
}

/// Adds this node's identity to a local actor's request, which grants it full access. Commands that
/// only nodes may propose need no identity.
frame_ptr router::signed_by_this_node(frame_ptr f) {
  follow_permissions();
  const auto kind = f->header().kind;
  const auto level = info_.level.load(std::memory_order_relaxed);
  const bool is_told =
      level >= state::permissions_level && (door_.has_tls || door_.are_permissions_in_force());
  pb::Who itself;
  itself.set_node(info_.self.value());
  itself.set_via(info_.self.value());
  if (kind == frame_kind::admin) return signed_admin(is_told ? &itself : nullptr, std::move(f));
  if (!is_told) return f;
  const auto about = state::subject_of(kind, f->body());
  if ((about != subject::other && about != subject::permissions) ||
      (is_command(kind) && state::judge_client_command(kind, f->body(), level) != errc::ok))
    return f;
  return signed_by(itself.SerializeAsString(), unix_time_ms(), *f);
}

// ---------------------------------------------------------------- waiting

void router::look_ahead() {
  if (looks_begun_ != looks_done_) return;
  ++looks_begun_;
  look_index_.reset();
  pb::Query q;
  q.mutable_kv_get()->set_key("/");
  local_request request{frame::make({.kind = frame_kind::query, .deadline_ms = 2000}, to_slice(q)),
                        nullptr};
  send(this, std::move(request));
}

void router::looked_ahead(const frame& answer) {
  pb::Answer a;
  if (parse(a, answer.body()) && a.index() != 0)
    look_index_ = log_index{a.index()};
  else
    --looks_begun_;  // a request that is still waiting starts a new one
  open_door();
}

void router::open_door() {
  if (look_index_ && info_.flags->state().applied >= *look_index_) {
    look_index_.reset();
    looks_done_ = looks_begun_;
  }
  follow_permissions();
  const auto t = now();
  std::unordered_set<connection_id> stay;  // connections with an earlier request still waiting
  for (auto all = std::exchange(at_door_, {}); auto& w : all) {
    const auto it = guests_.find(w.what.connection);
    if (it == guests_.end()) continue;
    auto& g = up_to_date(it->second);
    const bool waits = stay.contains(g.connection) || has_to_wait(g, w.what.frame->header().kind);
    if (waits && t < w.until_ns) {
      stay.insert(g.connection);
      at_door_.push_back(std::move(w));
      continue;
    }
    --g.waiting;
    if (!waits)
      let_in(g, std::move(w.what), w.about);
    else if (leader_)
      turn_away(w.what,
                make_error(errc::unavailable, "this node has not caught up with the cluster",
                           "try again, or ask another node"));
    else
      turn_away(w.what, no_leader(w.what.frame->header().kind));
  }
  schedule_drain();
}

void router::watch_door() {
  const auto t = now();
  if (const auto raft = info_.raft.load(); raft && raft->conf != door_.conf) {
    door_.conf = raft->conf;
    ++door_version_;
  }
  if (!info_.witness) {
    const auto applied = info_.flags->state().applied;
    if (applied >= owed_ || !leader_) {
      owed_ = log_index{info_.committed_elsewhere.load(std::memory_order_relaxed)};
      owed_ns_ = t;
    }
    lags_ = t - owed_ns_ > lag_max_ns;
  }
  slow_.forget(t);
  open_door();
  const auto now_ms = unix_time_ms();
  std::vector<connection_id> strangers;
  for (auto& [connection, g] : guests_) {
    if (g.is == visitor::kind::named && g.ends_ms != 0 && now_ms >= g.ends_ms) g.version = 0;
    const auto is = up_to_date(g).is;
    if (is != visitor::kind::unknown && is != visitor::kind::ended) g.good_ns = t;
    if (t - g.good_ns > stranger_stays_ns) strangers.push_back(connection);
  }
  for (const auto connection : strangers)
    if (io_ != nullptr) io_->close(connection);
}

}  // namespace blixard::actors
