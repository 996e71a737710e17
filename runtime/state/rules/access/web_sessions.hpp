// The sessions of the web UI.
//
// A session is a further secret for the token that was used to sign in, and is stored in that
// token's row. Its caller is therefore the token's caller, and it ends with the token. A session
// from single sign-on is a row of its own (sso.hpp); signing out removes that row.
#pragma once

#include <cstdint>
#include <string>

#include "messages/schema/access.pb.h"
#include "runtime/state/tables/table.hpp"

namespace blixard::state {

/// A further sign-in ends the token's oldest session.
inline constexpr int web_sessions_per_token_max = 20;

void add_web_session(pb::Token& token, const std::string& hash, std::int64_t now_ms);
/// Returns false if the token has no such session.
bool remove_web_session(pb::Token& token, const std::string& hash);
/// Returns when the session expires, or 0 if the token does not have it. A session from single
/// sign-on is found in its own row.
[[nodiscard]] std::int64_t web_session_ends_ms(const pb::Token& token, const std::string& hash);

/// The commands, for the token table's rule set. Both act on the caller's own token.
void open_web_session(const command_context& w, const std::string& hash, pb::Answer& answer);
void end_web_session(const command_context& w, const std::string& hash, pb::Answer& answer);
void authorize_web_session(const machine::tables& t, const pb::Command& c, permission_check& j);

}  // namespace blixard::state
