// The cluster's own authority, and the hosts that it lets in.
//
//   invitation ── host_claim ──► id and key in its row ── joins ──► Node.key
//
// A node's certificate never ends, and whoever had the authority's key can sign one. It is worth
// what the state says: its id is a member's or is claimed, and its key is the noted one. An id has
// one claim at most, and none once it is removed.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "messages/errc.hpp"
#include "runtime/state/tables/permissions_view.hpp"

namespace blixard::state {

/// A node's certificate comes with all of them, and a chain may have 32 KiB. The oldest one goes.
inline constexpr std::size_t authorities_max = 32;
/// For so long a host that has claimed an id may start.
inline constexpr std::int64_t claim_lasts_ms = 24 * 3'600'000;

/// Of a row of the inventory, which removed nodes keep.
[[nodiscard]] inline bool is_member(const pb::Node& node) {
  return !node.removed() && node.state() != pb::NODE_LEFT;
}

/// Why that claim would be refused at that time. Who would propose it asks first, so that refused
/// claims do not reach the log.
[[nodiscard]] std::optional<error> why_not_claimed(const permissions_view& known,
                                                   const pb::HostClaim& claim, std::int64_t now_ms);
/// The invitations, by id, whose claims are over. The leader revokes them.
[[nodiscard]] std::vector<std::string> ended_claims(const permissions_view& known,
                                                    std::int64_t now_ms);
/// pb::Authority.name of the one that may be set next.
[[nodiscard]] std::string next_authority(const authority_table::tree& all);

/// After a configuration change: a claimed host that has become a member has its key, and a removed
/// one has no invitation.
void follow_members(const at_work& w, const pb::ConfChange& change);
/// For a cluster that is made of a backup: no authority, no invitation, no key of a node.
void forget_hosts(const at_work& w);

}  // namespace blixard::state
