// The check on tokens (tokens.cpp) that granting a role has to make.
#pragma once

#include <cstdint>
#include <optional>

#include "messages/errc.hpp"
#include "messages/schema/access.pb.h"
#include "runtime/state/tables/machine.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

/// The limit for access tokens, join tokens and sessions together.
inline constexpr std::size_t tokens_max = 10'000;

/// Prevents privilege escalation through a token that its creator may have kept. Returns an error
/// if the user has a token that was created by someone else who lacks the role being granted.
[[nodiscard]] std::optional<error> validate_grant_against_tokens(const machine::tables& t,
                                                                 const pb::AccessSet& grant,
                                                                 std::int64_t now_ms);

/// Lists what must be revoked when the user leaves: tokens, sessions and open invitations.
[[nodiscard]] pb::Offboarding credentials_of(const command_context& w, const std::string& name);

}  // namespace blixard::state
