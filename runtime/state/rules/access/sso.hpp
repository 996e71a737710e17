// Single sign-on in the state: the provider's settings, and sessions.
//
// A session is an access token that carries the user's identity and groups. Its roles are those of
// the rows "group:NAME" in the access table, looked up at each use, so revoking a group's role
// takes effect at once. The provider is needed only to sign in (runtime/sso/sign_in.hpp).
#pragma once

#include <cstddef>

#include "messages/schema/cluster.pb.h"
#include "runtime/state/core/permissions.hpp"
#include "runtime/state/tables/table_list.hpp"

namespace blixard::state {

/// A further sign-in ends the user's oldest session.
inline constexpr std::size_t sessions_per_user_max = 20;
inline constexpr int groups_per_session_max = 64;

/// Returns null if single sign-on is off.
[[nodiscard]] const pb::Sso* sso_settings(const machine::tables& t);
[[nodiscard]] error sso_is_off();

/// Returns the highest role that any of the groups has, for each tenant.
[[nodiscard]] permissions permissions_of_groups(const access_table::tree& names,
                                                const pb::Identity& identity);

}  // namespace blixard::state
