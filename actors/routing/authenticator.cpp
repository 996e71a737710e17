#include "actors/routing/authenticator.hpp"

#include <algorithm>
#include <utility>

#include "messages/domain/identities.hpp"
#include "messages/proto.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/list_chunks.hpp"
#include "runtime/state/rules/access/enrollment.hpp"
#include "runtime/state/tables/permissions_view.hpp"

namespace blixard::actors {
namespace {

using state::subject;

const pb::Node* node_record(const authenticator_state& info, node_id id) {
  const auto* found = info.known ? info.known->nodes->find(id) : nullptr;
  return found == nullptr ? nullptr : found->info.get();
}

/// Any host that has held the cluster's CA key can sign a certificate for any id, so a node is
/// identified by its registered key.
bool has_registered_key(const authenticator_state& info, node_id id, const std::string& key) {
  if (id == info.self && key == info.own_key) return true;
  if (!info.known) return true;
  const auto noted = info.known->recorded_key(id);
  return noted.empty() ? info.known->authorities.empty() : noted == key;
}

bool is_member(const authenticator_state& info, node_id id) {
  const auto* row = node_record(info, id);
  return row != nullptr ? state::is_member(*row) : id == info.self || info.conf.contains(id);
}

client_identity::kind identify_by_token(const authenticator_state& info, std::int64_t now_ms,
                                        client_identity& v) {
  const auto* token = info.token_of(*v.credentials);
  if (token == nullptr) return client_identity::kind::unknown;
  const auto session_ends_ms =
      v.credentials->session_of ? info.sessions.ends_ms(*token, v.credentials->token) : INT64_MAX;
  if (session_ends_ms == 0) return client_identity::kind::unknown;
  v.who.set_token(token->id());
  v.who.set_name(token->name());
  // expiry is checked when the token is claimed
  if (token->name().empty()) return client_identity::kind::invited;
  v.ends_ms = std::min(token->ends_ms(), session_ends_ms);
  v.used_ms = token->used_ms();
  return now_ms < v.ends_ms ? client_identity::kind::named : client_identity::kind::expired;
}

client_identity::kind identify_by_certificate(const authenticator_state& info, client_identity& v) {
  if (!v.credentials->holder) return client_identity::kind::unknown;
  const auto& holder = *v.credentials->holder;
  if (holder.as == net::certified::role::client) {
    v.who.set_name(holder.name);
    // The entry that adds the first CA also turns permissions on. Until it is applied, treat the
    // client as unknown.
    if (info.has_own_ca && !info.witness && !info.are_permissions_in_force())
      return client_identity::kind::unknown;
    return client_identity::kind::named;
  }
  // While permissions are not enforced, a certificate of a node that was never a member is accepted
  // like a client's.
  const bool was_never_member =
      node_record(info, holder.node) == nullptr && !is_member(info, holder.node);
  if (was_never_member && !info.are_permissions_in_force()) {
    v.who.set_name("node-" + to_string(holder.node));
    return client_identity::kind::named;
  }
  v.who.set_node(holder.node.value());
  v.who.set_outside(!is_member(info, holder.node) ||
                    !has_registered_key(info, holder.node, v.credentials->key));
  return v.who.outside() ? client_identity::kind::outside : client_identity::kind::named;
}

/// Checks whether a non-member may join. While permissions are not enforced, a removed node with a
/// user-supplied certificate may rejoin without a join token.
std::optional<error> check_join(const authenticator_state& info, const client_identity& v) {
  const node_id id{v.who.node()};
  const auto hint = "an admin of '*' can run `node invite --id " + to_string(id) + "`";
  if (!has_registered_key(info, id, v.credentials->key))
    return make_error(errc::unauthenticated,
                      "the cluster has not invited node " + to_string(id) + " with this key", hint);
  if (!info.are_permissions_in_force() || !info.known->authorities.empty() ||
      node_record(info, id) == nullptr)
    return std::nullopt;
  bool is_invited = false;
  info.known->tokens.for_each([&](const state::token_table::item& i) {
    is_invited =
        is_invited || (i.message->host() == id.value() && i.message->ends_ms() > v.since_ms);
  });
  if (is_invited) return std::nullopt;
  return make_error(errc::unauthenticated,
                    "node " + to_string(id) + " was removed from the cluster", hint);
}

/// A non-member may only ask to join, and make the queries that joining needs to find out whether
/// its id is known.
std::optional<error> check_non_member(const authenticator_state& info, const client_identity& v,
                                      const frame& request) {
  const auto kind = request.header().kind;
  const auto id = v.who.node();
  pb::AdminRequest admin;
  if (kind == frame_kind::admin && parse(admin, request.body()) && admin.join().node() == id &&
      admin.join().itself())
    return check_join(info, v);
  pb::Query q;
  const bool reads = kind == frame_kind::query || kind == frame_kind::local;
  if (reads && parse(q, request.body()) && q.node_show().id() == id) return std::nullopt;
  // A join begins with this query. The answer lists no other members.
  if (reads && q.has_cluster_status()) return check_join(info, v);
  return make_error(errc::permission_denied,
                    is_member(info, node_id{id})
                        ? "this certificate is for node " + std::to_string(id) +
                              ", but that member has a different key"
                        : "this is the certificate of node " + std::to_string(id) +
                              ", which is not a member of the cluster",
                    "use a member's certificate, a client certificate or a token");
}

std::optional<error> require_role(const authenticator_state& info, const client_identity& v,
                                  pb::Role role, std::string_view what) {
  state::permission_check j{v.who, info.known ? info.known->of(v.who) : state::permissions{}};
  j.require(role, state::everywhere, what);
  return j.refusal();
}

std::optional<error> check_role(const authenticator_state& info, const client_identity& v,
                                frame_kind kind, subject about) {
  if (kind == frame_kind::admin)
    return require_role(info, v, pb::ROLE_ADMIN, "changing the cluster");
  if (about == subject::key_read) return require_role(info, v, pb::ROLE_VIEWER, "reading keys");
  if (about == subject::key_write) return require_role(info, v, pb::ROLE_OPERATOR, "writing keys");
  return std::nullopt;
}

}  // namespace

const pb::Token* authenticator_state::token_of(const net::proof& credentials) const {
  if (!known) return nullptr;
  const auto id = credentials.session_of.value_or("");
  if (id.empty()) return known->token(credentials.token);
  const auto* found = known->tokens.find(std::string_view{id});
  return found == nullptr ? nullptr : found->message.get();
}

bool authenticator_state::are_permissions_in_force() const noexcept {
  return known && known->is_enforced();
}

void identify(const authenticator_state& info, std::int64_t now_ms, client_identity& v) {
  const auto from = v.who.from();
  v.who.Clear();
  v.who.set_from(from);
  v.who.set_via(info.self.value());
  v.since_ms = now_ms;
  v.ends_ms = 0;
  if (!v.credentials) {
    v.category = client_identity::kind::named;
    v.global_role = pb::ROLE_ADMIN;
    // Roles that remain from a time with TLS must not lock the owner out.
    if (info.are_permissions_in_force())
      v.who.set_node(info.self.value());
    else
      v.who.set_name(std::string{owner_name});
    v.signature = v.who.SerializeAsString();
    return;
  }
  v.category = v.credentials->token.empty() ? identify_by_certificate(info, v)
                                            : identify_by_token(info, now_ms, v);
  const auto has = info.known ? info.known->of(v.who) : state::permissions{};
  v.global_role =
      v.category == client_identity::kind::named ? has.in(state::everywhere) : pb::ROLE_NONE;
  v.signature = v.who.SerializeAsString();
}

std::optional<error> check_access(const authenticator_state& info, const client_identity& v,
                                  const frame& request, subject about) {
  if (about == subject::forged)
    return make_error(errc::permission_denied,
                      "only a node may set the caller's identity in a request");
  if (!v.credentials && about == subject::permissions)
    return make_error(errc::invalid_state,
                      "this cluster does not use TLS, so it cannot identify users",
                      "`blixard init` sets up a cluster with TLS");
  if (about == subject::unreadable)
    return make_error(errc::invalid_argument, "not a command or a query");
  if (about == subject::sign_in && !info.witness) return std::nullopt;
  if (v.credentials && v.credentials->session_of && !info.witness &&
      v.category != client_identity::kind::named)
    return make_error(errc::unauthenticated, "the session has ended", "sign in again");
  switch (v.category) {
    case client_identity::kind::named:
      return check_role(info, v, request.header().kind, about);
    case client_identity::kind::outside:
      return check_non_member(info, v, request);
    case client_identity::kind::invited:
      if (about == subject::invitation) return std::nullopt;
      return make_error(
          errc::permission_denied, "this is a join token, not an access token",
          "use it with `blixard join TOKEN`; `token create NAME` creates an access token");
    case client_identity::kind::expired:
      if (is_sso_user(v.who.name()))
        return make_error(errc::unauthenticated, "the session of " + v.who.name() + " has expired",
                          "run `blixard login --sso`");
      return make_error(errc::unauthenticated,
                        "token " + v.who.token() + " of " + v.who.name() + " has expired",
                        "an admin can run `token create " + v.who.name() + "`");
    case client_identity::kind::unknown:
      break;
  }
  if (v.credentials && v.credentials->token.empty() && v.credentials->holder)
    return make_error(errc::unavailable, "this node has not loaded the permissions yet",
                      "try again");
  if (info.witness)
    return make_error(errc::unavailable,
                      "node " + to_string(info.self) + " is a witness and cannot verify tokens",
                      "ask another node");
  return make_error(errc::unauthenticated, "the token is revoked, expired or invalid",
                    about == subject::invitation ? "an admin can run `node invite`"
                                                 : "an admin can run `token create NAME`");
}

frame_ptr with_identity(std::string_view signature, std::int64_t now_ms, const frame& request) {
  const auto kind = request.header().kind;
  const bool reads = kind == frame_kind::query || kind == frame_kind::local;
  const int field = reads ? int{pb::Query::kWhoFieldNumber} : int{pb::Command::kWhoFieldNumber};
  const auto time = static_cast<std::uint64_t>(now_ms);
  const auto body = request.body().text();
  const auto size = body.size() + state::size_of_bytes(field, signature.size()) +
                    (reads ? 0 : state::size_of_varint(pb::Command::kTimeMsFieldNumber, time));
  auto memory = buffer::make(size);
  auto* const begin = memory->data();
  auto* to = std::copy(body.begin(), body.end(), reinterpret_cast<std::uint8_t*>(begin));
  if (!reads) to = state::write_varint(pb::Command::kTimeMsFieldNumber, time, to);
  state::write_bytes(field, signature, to);
  return frame::make(request.header(), slice{std::move(memory), begin, size});
}

void denial_limiter::refused(connection_id from, const std::string& name, std::uint64_t now_ns) {
  for (auto* p : {&connections_[from], &names_[name]}) {
    p->until_ns = now_ns + duration_ns;
    ++p->refusals;
  }
}

std::uint64_t denial_limiter::wait_ns(connection_id from, const std::string& name,
                                      std::uint64_t now_ns) {
  limit* p = nullptr;
  if (const auto it = connections_.find(from); it != connections_.end()) p = &it->second;
  if (const auto it = names_.find(name);
      it != names_.end() && it->second.refusals >= denials_per_user)
    p = &it->second;
  if (p == nullptr || now_ns >= p->until_ns) return 0;
  if (now_ns < p->next_ns) return p->next_ns - now_ns;
  p->next_ns = now_ns + interval_ns;
  return 0;
}

void denial_limiter::forget(std::uint64_t now_ns) {
  const auto is_expired = [&](const auto& one) { return now_ns >= one.second.until_ns; };
  std::erase_if(connections_, is_expired);
  std::erase_if(names_, is_expired);
}

}  // namespace blixard::actors
