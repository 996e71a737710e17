// What ends together with a token or a user.
//
// Whoever creates a token sees its secret and may keep it. A revocation therefore follows
// Token.parent to all descendants, and offboarding also starts from the tokens that the user has
// created. A standalone token stops it.
//
// A token that expires or signs out ends no other. When its row is removed, its children take over
// its parent and its creators, so that a later revocation still reaches them.
//
// Below token_lineage_level, most tokens did not record their parent. They are only listed.
#pragma once

#include <cstddef>
#include <optional>
#include <set>
#include <string>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/schema/access.pb.h"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

using token_ids = std::set<std::string>;

/// The limit for the ancestors of a token, and also for the users who have created them.
inline constexpr std::size_t token_ancestors_max = 128;

struct revocation {
  token_ids named;          // existing tokens that end in any case
  std::string leaver = {};  // the tokens that this user has created end too
  token_ids keep = {};      // these become standalone instead of ending
};

/// Returns the ids of the tokens for which `matches(const pb::Token&)` is true.
template <class Test>
[[nodiscard]] token_ids find_tokens(const machine::tables& t, const Test& matches) {
  token_ids out;
  std::get<token_table>(t.all).items().for_each([&](const token_table::item& i) {
    if (matches(*i.message)) out.insert(i.message->id());
  });
  return out;
}

/// Returns true for a join token whose host is a member now. It is the record of that host's key.
[[nodiscard]] bool has_admitted_host(const command_context& w, const pb::Token& token);

/// Returns an error if the children of this token would have too many ancestors.
[[nodiscard]] std::optional<error> validate_parent(const token_table& all, const pb::Token& parent);

/// Lists the tokens that would end, and those that stay although they may be in the same hands.
/// Fails if `keep` names a token that is in neither list, or one that ends in any case.
[[nodiscard]] tl::expected<pb::Offboarding, error> plan_revocation(const command_context& w,
                                                                   const revocation& wanted);
/// Carries out the result of plan_revocation().
void revoke_tokens(const command_context& w, const pb::Offboarding& plan);
/// Removes existing tokens without ending any other.
void remove_tokens(const command_context& w, const token_ids& ids);

}  // namespace blixard::state
