// Limits and names for the copies that a policy keeps of a cluster's backups, shared by the state,
// the nodes and the CLI (runtime/state/rules/standby/standby.hpp).
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

#include "messages/limits.hpp"
#include "messages/schema/policies.pb.h"

namespace blixard {

namespace standby_limits {
/// One dry run must be able to try them all.
inline constexpr std::size_t vms_per_policy = 2000;
inline constexpr std::size_t manifest_bytes = 128 * limits::KiB;
/// Of the replicated state, for the manifests of all copies.
inline constexpr std::uint64_t state_bytes = 256 * limits::MiB;
inline constexpr std::size_t disks = 17;  // of one VM, with its firmware disk
inline constexpr int mapped_names = 64;
/// Copies leave this much of a pool's file system free, for the writes after a failover.
inline constexpr std::uint64_t free_percent = 20;
inline constexpr std::uint32_t default_late_seconds = 26 * 3600;
inline constexpr std::uint32_t late_seconds = 366 * 86'400;
}  // namespace standby_limits

/// A VM whose last backup is this much older than the newest was probably deleted.
inline constexpr std::int64_t outdated_after_ms = std::int64_t{8} * 24 * 3'600'000;

/// Copies are tested in this tenant, because a local tenant may only have the same name as theirs.
inline constexpr std::string_view standby_test_tenant = "standby-test";

/// The pb::Cover.vm_id of a followed VM has this as its highest bit, unlike any VM or disk.
inline constexpr std::uint64_t followed_id_bit = std::uint64_t{1} << 62U;

[[nodiscard]] inline bool is_following(const pb::Policy& policy) noexcept {
  return policy.action() == pb::Policy::FOLLOW;
}

[[nodiscard]] inline bool follows_name(const pb::Policy& policy, const std::string& vm) {
  return policy.vms().empty() || std::ranges::count(policy.vms(), vm) != 0;
}

[[nodiscard]] inline std::uint32_t late_seconds_of(const pb::Policy& policy) noexcept {
  return policy.late_seconds() != 0 ? policy.late_seconds() : standby_limits::default_late_seconds;
}

[[nodiscard]] inline pb::NameMapping mapping_of(const pb::Policy& policy) {
  pb::NameMapping out;
  out.set_pool(policy.pool());
  *out.mutable_pools() = policy.pools();
  *out.mutable_networks() = policy.networks();
  return out;
}

/// Returns when the backup was taken. A copy cannot be newer than its arrival, whatever it claims.
[[nodiscard]] inline std::int64_t credible_time_of(const pb::StoredBackup& backup) noexcept {
  return backup.has_copy() ? std::min(backup.taken_ms(), backup.copy().arrived_ms())
                           : backup.taken_ms();
}

/// A backup's id changes with its tags, so it does not count.
[[nodiscard]] inline bool is_same_backup(const pb::StoredBackup& a, const pb::StoredBackup& b) {
  return a.taken_ms() == b.taken_ms() && a.run() == b.run() && a.store().path() == b.store().path();
}

/// Returns the pb::Cover.key of the copy's VM.
[[nodiscard]] inline std::string row_key_of(const pb::CopyRef& copy) {
  return copy.key().substr(0, copy.key().rfind('/'));
}

}  // namespace blixard
