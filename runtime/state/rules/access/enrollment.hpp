// The cluster's built-in certificate authority (CA), and the admission of new hosts.
//
//   join token ── host_claim ──► node id and key in the token's row ── join ──► Node.key
//
// Node certificates never expire, and anyone who ever had the CA's key can sign one. A certificate
// is therefore valid only if the state confirms it: its node id must belong to a member or be
// claimed, and its key must be the recorded one. A node id has at most one claim, and none after
// the node is removed.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "messages/errc.hpp"
#include "runtime/state/tables/permissions_view.hpp"

namespace blixard::state {

/// A node's certificate chain includes all CAs and is limited to 32 KiB. At this limit, the oldest
/// CA is dropped.
inline constexpr std::size_t authorities_max = 32;
/// How long a host has to start its node after claiming an id.
inline constexpr std::int64_t claim_lifetime_ms = 24 * 3'600'000;

/// Returns true if the node is still a member. The inventory also keeps rows for removed nodes.
[[nodiscard]] inline bool is_member(const pb::Node& node) {
  return !node.removed() && node.state() != pb::NODE_LEFT;
}

/// Returns the error that the claim would get at `now_ms`, if any. A node checks this before it
/// proposes the claim, so that rejected claims do not reach the log.
[[nodiscard]] std::optional<error> validate_claim(const permissions_view& known,
                                                  const pb::HostClaim& claim, std::int64_t now_ms);
/// Returns the ids of the join tokens whose claims have expired. The leader revokes them.
[[nodiscard]] std::vector<std::string> expired_claims(const permissions_view& known,
                                                      std::int64_t now_ms);
/// Returns the pb::Authority.name that the next CA must have.
[[nodiscard]] std::string next_authority(const authority_table::tree& all);

/// Called after a configuration change. Records the key of a claimed host that became a member, and
/// deletes the join tokens of a removed one.
void update_enrollment(const command_context& w, const pb::ConfChange& change);
/// Deletes all CAs, join tokens and node keys. Used when a cluster is restored from a backup.
void clear_enrollment(const command_context& w);

}  // namespace blixard::state
