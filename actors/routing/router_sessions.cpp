// The router's methods for the web UI's sessions. They answer without waiting for the log
// (local_sessions.hpp). The end of a stored session is proposed with the audit notes, which are
// retried until they are committed.
#include <utility>

#include "actors/frames.hpp"
#include "actors/routing/router.hpp"
#include "messages/domain/levels.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/os/unix_time.hpp"
#include "runtime/base/text/sha256.hpp"
#include "runtime/state/rules/access/web_sessions.hpp"

namespace blixard::actors {

void router::change_local_session(const client_identity& v, received_frame a) {
  const auto* token = v.credentials ? auth_.token_of(*v.credentials) : nullptr;
  pb::Query q;
  if (token == nullptr || !parse(q, a.frame->body()) ||
      q.has_sign_out() != v.credentials->session_of.has_value() ||
      (!q.has_sign_out() && q.local_session_open().size() != sha256::bytes))
    return reject_request(
        a,
        make_error(errc::invalid_argument,
                   "signing in requires a token and a hash, and signing out requires a session"));
  if (!a.is_admitted && !admit(a, priority::normal)) return;
  const auto from = origin_of(a);
  if (!q.has_sign_out())
    auth_.sessions.open(*token, q.local_session_open(), unix_time_ms());
  else if (const auto why = sign_out(v, *token))
    return refuse(from, *why);
  ++auth_version_;
  pb::Answer done;
  done.set_node(info_.self.value());
  done.mutable_done();
  reply(from, answer_frame(from.request, done));
}

std::optional<error> router::sign_out(const client_identity& v, const pb::Token& token) {
  const auto& hash = v.credentials->token;
  if (state::web_session_ends_ms(token, hash) != 0) {
    pb::Command command;
    command.set_time_ms(unix_time_ms());
    *command.mutable_who() = v.who;
    // At a lower level, only single sign-on stores sessions, and revoking one ends no other token.
    if (token.hash() == hash && info_.level.load(std::memory_order_relaxed) < web_sessions_level)
      command.set_token_revoke(token.id());
    else
      command.set_web_session_end(hash);
    if (!notes_.offer("session " + hash, command, now())) return make_overloaded(1000);
    propose_note();
  }
  auth_.sessions.end(token, hash);
  return std::nullopt;
}

}  // namespace blixard::actors
