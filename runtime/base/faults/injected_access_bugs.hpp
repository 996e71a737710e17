// Injected bugs in permissions, in the event log, and in how joining nodes get their ids.
// injected_bugs.hpp explains the mechanism.
#pragma once

#include <cstdint>

#include "runtime/base/faults/injected_bugs.hpp"

namespace blixard {

enum class access_bug : std::uint8_t {
  none,
  /// The state machine trusts the authenticator and does not check whether a token has been
  /// revoked.
  revoked_token_counts,
  /// A user whose roles have all been revoked gets the roles of "*".
  empty_row_is_anybody,
  /// A user's permissions are cached from the previous command instead of being looked up again.
  permissions_of_last_caller,
  /// Permissions are checked before duplicates, so the retry of an applied command is rejected if
  /// the user has since lost all permissions.
  checked_before_repeat,
  /// The caller is part of a command's fingerprint, so a retry through another node looks like a
  /// different command.
  who_in_fingerprint,
  /// A retry by a different user receives the original caller's response.
  repeat_by_any_name,
  /// Raft snapshots omit the caller to whom each stored response belongs.
  caller_not_in_snapshot,
  /// A retried command records its event a second time.
  event_for_repeat,
  /// A recovered cluster loses the events of the original cluster.
  events_not_in_backup,
  /// A page of events ends at its limit even in the middle of one log entry's events.
  page_ends_in_entry,
  /// A second node can join with a join token that has already been used.
  token_used_twice,
  /// A join token is accepted after it has expired.
  token_never_expires,
  /// Retrying the claim of a join token assigns a different node id.
  claim_gives_new_id,
  /// A node id is reused after its invitation has been deleted.
  id_given_again,
};
inline constexpr int access_bug_count = static_cast<int>(access_bug::id_given_again) + 1;

#ifdef BLIXARD_INJECTED_BUGS
inline access_bug active_access_bug = access_bug::none;
inline void inject(access_bug b) noexcept { active_access_bug = b; }
[[nodiscard]] inline bool injected(access_bug b) noexcept { return b == active_access_bug; }
#else
inline void inject(access_bug) noexcept {}
[[nodiscard]] constexpr bool injected(access_bug) noexcept { return false; }
#endif

}  // namespace blixard
