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
#include "messages/domain/levels.hpp"
#include "messages/domain/principal.hpp"
#include "messages/key_batches.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/net/tls/tls_credentials.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/tables/permissions_view.hpp"

namespace blixard::actors {
namespace {

using state::subject;

// Limits for a client without valid credentials: the size of a request that may wait, and how long
// the client may stay connected.
constexpr std::size_t unauthenticated_request_max_bytes = 64 * limits::KiB;
constexpr std::uint64_t unauthenticated_timeout_ns = 10'000'000'000;

bool is_command(frame_kind kind) {
  return kind == frame_kind::command || kind == frame_kind::planned;
}

bool is_about_keys(subject about) {
  return about == subject::key_write || about == subject::key_read;
}

}  // namespace

// ---------------------------------------------------------------- old logs

/// Below limits::level_min, a node only replays its log until the leader has raised the level.
/// Meanwhile it serves local reads, membership changes and `cluster status`.
bool router::needs_higher_level(const frame& f) const {
  if (info_.level.load(std::memory_order_relaxed) >= limits::level_min || info_.witness)
    return false;
  const auto kind = f.header().kind;
  if (pb::Command c; is_command(kind)) return !parse(c, f.body()) || !c.has_cluster_level();
  pb::Query q;
  return kind == frame_kind::query && !(parse(q, f.body()) && q.has_cluster_status());
}

error router::not_caught_up() {
  return make_error(errc::unavailable, "this node has not caught up with the cluster",
                    "try again, or ask another node");
}

// ---------------------------------------------------------------- peers

/// Rejects requests from peers that are not members. Such peers can still connect
/// (router_keys.cpp), because a new member is not yet known on every node, and a removed one must
/// learn of its removal.
bool router::is_from_member(const received_frame& a) {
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
  if (!auth_.conf.is_witness(a.peer)) return true;
  if (needs_higher_level(*a.frame)) {
    refuse(origin_of(a), not_caught_up());
    return false;
  }
  if (!auth_.are_permissions_in_force()) {
    const auto why = is_command(a.frame->header().kind) ? check_proposal(*a.frame, subject::other)
                                                        : std::nullopt;
    if (!why || why->code != errc::unsupported) return true;
    refuse(origin_of(a), *why);
    return false;
  }
  const auto self = members_.find(info_.self);
  refuse(origin_of(a),
         make_error(errc::unavailable,
                    "node " + to_string(a.peer) + " is a witness and cannot check permissions",
                    "ask another node" +
                        (self == members_.end() ? "" : ", such as --connect " + self->second)));
  return false;
}

// ---------------------------------------------------------------- identities

void router::refresh_permissions() {
  const auto version = info_.permissions_version.load(std::memory_order_acquire);
  if (version == permissions_version_) return;
  permissions_version_ = version;
  auth_.known = info_.permissions.load();
  if (auth_.known) auth_.sessions.forget(*auth_.known);
  if (const auto raft = info_.raft.load()) auth_.conf = raft->conf;
  ++auth_version_;
  update_keys_from_state();
}

router::client_session& router::session_of(const inbound& in) {
  const auto [it, is_new] = sessions_.try_emplace(in.connection);
  auto& session = it->second;
  if (is_new) {
    session.connection = in.connection;
    session.credentials = in.credentials;
    session.last_valid_ns = now();
    if (const auto about = io_ != nullptr ? io_->info(in.connection) : std::nullopt)
      session.who.set_from(about->remote.to_string());
  }
  return refresh_session(session);
}

router::client_session& router::refresh_session(client_session& session) {
  if (std::exchange(session.version, auth_version_) != auth_version_) {
    identify(auth_, unix_time_ms(), session);
    note_token_use(session, session.since_ms);
  }
  return session;
}

// ---------------------------------------------------------------- clients

/// Validates a client's command. This must happen on the node to which the client is connected,
/// because a forwarded command looks like any other.
std::optional<error> router::check_proposal(const frame& f, subject about) const {
  const auto kind = f.header().kind;
  // An entry that fills a whole frame would not fit into an append message, and would block
  // replication of all later entries. The limit allows for the two values of a compare-and-swap.
  constexpr auto command_max_bytes = limits::command_max_bytes + limits::value_max_bytes;
  if (f.body().size() > command_max_bytes)
    return make_error(errc::too_large, "the command has " + std::to_string(f.body().size()) +
                                           " bytes; at most " + std::to_string(command_max_bytes) +
                                           " can be replicated");
  // A witness does not know the cluster's feature level, so the leader checks that. An older leader
  // does not, and its state would differ from ours after a newer command that only we cannot parse.
  if (pb::Command c; info_.witness && !parse(c, f.body()))
    return make_error(errc::invalid_argument, "not a command");
  const auto level = info_.witness ? limits::level : info_.level.load(std::memory_order_relaxed);
  if (about == subject::key_write && kind == frame_kind::command && level >= key_batches_level)
    return std::nullopt;
  const auto verdict =
      state::check_client_command(kind, f.body(), std::max(level, limits::level_min));
  if (verdict == errc::ok) return std::nullopt;
  if (verdict == errc::permission_denied)
    return make_error(verdict, "only a node of the cluster may propose this command");
  if (verdict == errc::unsupported)
    return make_error(verdict,
                      "some members run an older version, which does not support this command",
                      "see `cluster status`: it lists the members that need an update");
  return make_error(verdict, "not a command");
}

void router::handle_client_frame(client_session& session, received_frame a) {
  const auto kind = a.frame->header().kind;
  const auto about =
      kind == frame_kind::admin ? subject::other : state::subject_of(kind, a.frame->body());
  if (a.batch_size > limits::client_outstanding_max) {
    invalid_count_.add(a.operations());
    return reject_request(
        a, make_error(errc::too_large, "a batch may have at most " +
                                           std::to_string(limits::client_outstanding_max) +
                                           " operations"));
  }
  if (is_command(kind))
    if (const auto why = check_proposal(*a.frame, about)) {
      invalid_count_.add(a.operations());
      return reject_request(a, *why);
    }
  if (session.waiting == 0 && !has_to_wait(session, *a.frame))
    return accept_request(session, std::move(a), about);
  if (auth_queue_.size() >= held_max ||
      (session.may_be_too_new() && a.frame->body().size() > unauthenticated_request_max_bytes)) {
    overloaded_count_.add(a.operations());
    return reject_request(a, make_overloaded(100));
  }
  if (!admit(a, priority::normal)) return;
  ++session.waiting;
  a.frame = with_own_memory(a.frame);
  const auto until = held_until(a.deadline_ns);
  auth_queue_.push_back({std::move(a), about, until});
}

bool router::has_to_wait(client_session& session, const frame& f) {
  if (needs_higher_level(f)) return true;
  if (!session.credentials || info_.witness) return false;
  const auto kind = f.header().kind;
  has_caught_up_ = has_caught_up_ || info_.flags->state().initialized != 0;
  if (!has_caught_up_) {
    // Without a majority the node never catches up. It then serves local reads using the
    // permissions that it has.
    const bool may_catch_up = leader_ || ticks_ * tick_ns < hold_ns / 2;
    const bool has_permissions_to_lose =
        session.who.node() == 0 && auth_.are_permissions_in_force();
    if (kind != frame_kind::local || (may_catch_up && has_permissions_to_lose)) return true;
  }
  if (!session.may_be_too_new() || (!leader_ && kind == frame_kind::local)) return false;
  if (session.barrier == 0) session.barrier = barriers_begun_ + 1;
  if (session.barrier <= barriers_done_) return false;
  begin_read_barrier();
  return true;
}

void router::accept_request(client_session& session, received_frame a, subject about) {
  const auto kind = a.frame->header().kind;
  const auto least = about == subject::key_read ? pb::ROLE_VIEWER : pb::ROLE_OPERATOR;
  if (!is_about_keys(about) || session.global_role < least || is_lagging_) {
    if (const auto why = authorize(session, *a.frame, about)) return reject_request(a, *why);
    if (about == subject::session) return change_local_session(session, std::move(a));
    if (about == subject::sign_in) {
      session.barrier = 0;  // the token may be about to become valid
      session.last_valid_ns = now();
    }
    if (kind == frame_kind::admin)
      a.frame = admin_with_identity(session.who, std::move(a.frame));
    else if (!is_about_keys(about))
      a.frame = with_identity(session.signature, unix_time_ms(), *a.frame);
    if (io_ != nullptr && a.frame->body().size() > io_->frame_max_bytes())
      return reject_request(
          a, make_error(errc::too_large, "the request is too large to be forwarded"));
  }
  if (a.is_admitted || admit(a, priority::normal)) queue(priority::normal, std::move(a));
}

std::optional<error> router::authorize(client_session& session, const frame& f, subject about) {
  const auto kind = f.header().kind;
  // A browser whose session cannot be verified must get the chance to sign in again.
  const bool is_unsure = session.category == client_identity::kind::unknown &&
                         !session.credentials->session_of &&
                         (session.barrier == 0 || session.barrier > barriers_done_);
  if (is_unsure && !info_.witness)
    return make_error(errc::unavailable,
                      "this node does not know the token, and there is no leader to verify it",
                      "ask another node");
  // A lagging node still serves local reads to node certificates (root on the host), and to any
  // client if permissions are not enforced.
  const bool may_read_locally =
      kind == frame_kind::local && (session.who.node() != 0 || !auth_.are_permissions_in_force());
  if (is_lagging_ && session.credentials && !may_read_locally)
    return make_error(errc::unavailable,
                      "this node is behind the cluster and cannot check permissions",
                      "ask another node");
  if (auto why = check_access(auth_, session, f, about)) {
    denied_count_.add(std::max<std::size_t>(batches::size_of(kind, f.body().text()), 1));
    if (session.category == client_identity::kind::named && why->code == errc::permission_denied)
      note_denial(session, f, about);
    return why;
  }
  if (!is_command(kind) || is_about_keys(about) || limiter_.empty()) return std::nullopt;
  const auto wait_ns = limiter_.wait_ns(session.connection, state::name_of(session.who), now());
  if (wait_ns == 0) return std::nullopt;
  overloaded_count_.add();
  auto e = make_error(
      errc::overloaded,
      "commands from " + state::name_of(session.who) +
          " were denied for lack of permissions: only one command per second is accepted for 10 s",
      "see `whoami`");
  e.retry_after_ms = static_cast<std::uint32_t>(wait_ns / 1'000'000 + 1);
  return e;
}

void router::reject_request(const received_frame& a, const error& why) {
  if (a.is_admitted) return refuse(origin_of(a), why);
  if (io_ != nullptr)
    (void)io_->send(a.connection, error_answer(a.frame->header().request, why, info_.self));
}

void router::record_denied_command(connection_id of) {
  denied_count_.add();
  if (const auto it = sessions_.find(of); it != sessions_.end())
    limiter_.refused(of, state::name_of(it->second.who), now());
}

/// Attributes a local actor's request to this node, which has full access, unless the actor acts
/// for somebody else and has named that caller.
frame_ptr router::with_node_identity(frame_ptr f) {
  const auto kind = f->header().kind;
  const auto itself = principal::of_node(info_.self);
  if (pb::AdminRequest asked; kind == frame_kind::admin)  // a workflow asks for its caller
    return admin_with_identity(
        parse(asked, f->body()) && asked.has_who() ? asked.who() : itself.who(), f);
  const auto about = state::subject_of(kind, f->body());
  if (about == subject::forged || is_about_keys(about)) return f;
  return with_identity(itself.who().SerializeAsString(), unix_time_ms(), *f);
}

// ---------------------------------------------------------------- waiting

void router::begin_read_barrier() {
  if (barriers_begun_ != barriers_done_) return;
  ++barriers_begun_;
  barrier_index_.reset();
  pb::Query q;
  q.mutable_kv_get()->set_key("/");
  local_request request{frame::make({.kind = frame_kind::query, .deadline_ms = 2000}, to_slice(q)),
                        nullptr};
  send(this, std::move(request));
}

void router::on_read_barrier(const frame& answer) {
  pb::Answer a;
  if (parse(a, answer.body()) && a.index() != 0)
    barrier_index_ = log_index{a.index()};
  else
    --barriers_begun_;  // a request that is still waiting starts a new one
  process_auth_queue();
}

void router::process_auth_queue() {
  if (barrier_index_ && info_.flags->state().applied >= *barrier_index_) {
    barrier_index_.reset();
    barriers_done_ = barriers_begun_;
  }
  refresh_permissions();
  const auto t = now();
  std::unordered_set<connection_id> blocked;  // connections with an earlier request still waiting
  for (auto all = std::exchange(auth_queue_, {}); auto& w : all) {
    const auto it = sessions_.find(w.what.connection);
    if (it == sessions_.end()) continue;
    auto& session = refresh_session(it->second);
    const bool waits = blocked.contains(session.connection) || has_to_wait(session, *w.what.frame);
    if (waits && t < w.until_ns) {
      blocked.insert(session.connection);
      auth_queue_.push_back(std::move(w));
      continue;
    }
    --session.waiting;
    if (!waits)
      accept_request(session, std::move(w.what), w.about);
    else if (leader_)
      reject_request(w.what, not_caught_up());
    else
      reject_request(w.what, no_leader(w.what.frame->header().kind));
  }
  schedule_drain();
}

void router::tick_auth() {
  const auto t = now();
  if (const auto raft = info_.raft.load(); raft && raft->conf != auth_.conf) {
    auth_.conf = raft->conf;
    ++auth_version_;
  }
  if (!info_.witness) {
    const auto applied = info_.flags->state().applied;
    if (applied >= lag_index_ || !leader_) {
      lag_index_ = log_index{info_.highest_commit_seen.load(std::memory_order_relaxed)};
      lag_since_ns_ = t;
    }
    is_lagging_ = t - lag_since_ns_ > lag_max_ns;
  }
  limiter_.forget(t);
  process_auth_queue();
  const auto now_ms = unix_time_ms();
  std::vector<connection_id> unauthenticated;
  for (auto& [connection, session] : sessions_) {
    if (session.category == client_identity::kind::named && session.ends_ms != 0 &&
        now_ms >= session.ends_ms)
      session.version = 0;
    const auto category = refresh_session(session).category;
    note_token_use(session, now_ms);
    if (category != client_identity::kind::unknown && category != client_identity::kind::expired)
      session.last_valid_ns = t;
    if (t - session.last_valid_ns > unauthenticated_timeout_ns)
      unauthenticated.push_back(connection);
  }
  for (const auto connection : unauthenticated)
    if (io_ != nullptr) io_->close(connection);
}

}  // namespace blixard::actors
