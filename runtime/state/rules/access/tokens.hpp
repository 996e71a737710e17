// What the rules for users and for single sign-on need from the tokens (tokens.cpp).
#pragma once

#include <cstdint>
#include <optional>

#include "messages/errc.hpp"
#include "messages/schema/access.pb.h"
#include "runtime/state/rules/access/revocation.hpp"
#include "runtime/state/tables/machine.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

/// The limit for access and join tokens together. Sessions from single sign-on share it below
/// web_sessions_level, and then have their own of the same size.
inline constexpr std::size_t tokens_max = 10'000;

/// Prevents privilege escalation through a token that its creator may have kept. Returns an error
/// if the user has a token that was created by someone else who lacks the role being granted.
[[nodiscard]] std::optional<error> validate_grant_against_tokens(const machine::tables& t,
                                                                 const pb::AccessSet& grant,
                                                                 std::int64_t now_ms);

/// Lists what must be revoked when the user leaves. Fails like plan_revocation().
[[nodiscard]] tl::expected<pb::Offboarding, error> credentials_of(const command_context& w,
                                                                  const std::string& name,
                                                                  const token_ids& keep = {});

/// Returns the token without the fields that no response contains.
[[nodiscard]] pb::Token shown_token(pb::Token token);

}  // namespace blixard::state
