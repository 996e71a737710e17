// See web_sessions.hpp.
#include "runtime/state/rules/access/web_sessions.hpp"

#include <algorithm>
#include <utility>

#include "messages/domain/identities.hpp"
#include "runtime/base/text/sha256.hpp"
#include "runtime/state/rules/access/revocation.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {
namespace {

const pb::Token* token_of_caller(const machine::tables& t, const pb::Who& who) {
  const auto* token = std::get<token_table>(t.all).find(who.token());
  return token != nullptr && !who.name().empty() && token->name() == who.name() ? token : nullptr;
}

}  // namespace

void add_web_session(pb::Token& token, const std::string& hash, std::int64_t now_ms) {
  remove_web_session(token, hash);
  auto& all = *token.mutable_web_sessions();
  if (all.size() >= web_sessions_per_token_max) all.erase(all.begin());
  auto& session = *all.Add();
  session.set_hash(hash);
  session.set_ends_ms(now_ms + std::int64_t{session_max_seconds} * 1000);
}

bool remove_web_session(pb::Token& token, const std::string& hash) {
  auto& all = *token.mutable_web_sessions();
  const auto found = std::ranges::find(all, hash, &pb::WebSession::hash);
  if (found == all.end()) return false;
  all.erase(found);
  return true;
}

std::int64_t web_session_ends_ms(const pb::Token& token, const std::string& hash) {
  if (token.is_session() && token.hash() == hash) return token.ends_ms();
  const auto found = std::ranges::find(token.web_sessions(), hash, &pb::WebSession::hash);
  return found == token.web_sessions().end() ? 0 : found->ends_ms();
}

void open_web_session(const command_context& w, const std::string& hash, pb::Answer& answer) {
  if (hash.size() != sha256::bytes)
    return refuse(answer, errc::invalid_argument,
                  "a session requires the SHA-256 hash of its secret");
  pb::Token token = *token_of_caller(w.tables, w.tables.who);
  add_web_session(token, hash, w.time_ms);
  std::get<token_table>(w.tables.all).put(std::move(token));
  answer.mutable_done();
}

void end_web_session(const command_context& w, const std::string& hash, pb::Answer& answer) {
  pb::Token token = *token_of_caller(w.tables, w.tables.who);
  if (web_session_ends_ms(token, hash) == 0)
    return refuse(answer, errc::not_found, "the session has already ended");
  if (remove_web_session(token, hash))
    std::get<token_table>(w.tables.all).put(std::move(token));
  else
    remove_tokens(w, {token.id()});
  answer.mutable_done();
}

void authorize_web_session(const machine::tables& t, const pb::Command& c, permission_check& j) {
  if (token_of_caller(t, c.who()) == nullptr)
    j.refuse(make_error(errc::permission_denied, "a session requires a valid access token"));
}

}  // namespace blixard::state
