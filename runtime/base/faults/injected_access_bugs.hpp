// Planted bugs in who may do what, in the record of who did what, and in how hosts get their ids:
// as injected_bugs.hpp, with a list of their own.
#pragma once

#include <cstdint>

#include "runtime/base/faults/injected_bugs.hpp"

namespace blixard {

enum class access_bug : std::uint8_t {
  none,
  revoked_token_counts,        // the state believes the door that a token is still there
  empty_row_is_anybody,        // a name whose roles were all revoked has those of "*"
  permissions_of_last_caller,  // a name's rights are kept from its last command
  judged_before_repeat,        // who has lost his rights is refused what was carried out
  who_in_fingerprint,          // a repeat by way of another node is another command
  repeat_by_any_name,          // another name gets the first answer
  caller_not_in_snapshot,      // a snapshot does not say whose an answer is
  event_for_repeat,            // a command that is repeated leaves its event again
  events_not_in_backup,        // a cluster that is made of another one has none of its events
  page_ends_in_entry,          // a list of events ends at its limit, inside an entry
  word_used_twice,             // a second host gets in with an invitation
  word_never_ends,             // an invitation counts after its end
  claim_gives_new_id,          // a repeated claim gives another id
  id_given_again,              // an id is free again when its invitation is gone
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
