// Planted bugs in who may do what, in the record of who did what, and in how hosts get their ids:
// as injected_bugs.hpp, with a list of their own.
#pragma once

#include <cstdint>

#include "runtime/base/faults/injected_bugs.hpp"

namespace blixard {

enum class rights_bug : std::uint8_t {
  none,
  revoked_token_counts,   // the state believes the door that a token is still there
  empty_row_is_anybody,   // a name whose roles were all revoked has those of "*"
  rights_of_last_asker,   // a name's rights are kept from its last command
  judged_before_repeat,   // who has lost his rights is refused what was carried out
  who_in_fingerprint,     // a repeat by way of another node is another command
  repeat_by_any_name,     // another name gets the first answer
  asker_not_in_snapshot,  // a snapshot does not say whose an answer is
  event_for_repeat,       // a command that is repeated leaves its event again
  events_not_in_backup,   // a cluster that is made of another one has none of its events
  page_ends_in_entry,     // a list of events ends at its limit, inside an entry
  word_used_twice,        // a second host gets in with an invitation
  word_never_ends,        // an invitation counts after its end
  claim_gives_new_id,     // a repeated claim gives another id
  id_given_again,         // an id is free again when its invitation is gone
};
inline constexpr int rights_bug_count = static_cast<int>(rights_bug::id_given_again) + 1;

#ifdef BLIXARD_PLANTED_BUGS
inline rights_bug the_planted_rights_bug = rights_bug::none;
inline void plant(rights_bug b) noexcept { the_planted_rights_bug = b; }
[[nodiscard]] inline bool planted(rights_bug b) noexcept { return b == the_planted_rights_bug; }
#else
inline void plant(rights_bug) noexcept {}
[[nodiscard]] constexpr bool planted(rights_bug) noexcept { return false; }
#endif

}  // namespace blixard
