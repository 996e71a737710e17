// Size limits for the log and the state, which grow with the data that clients send. Together they
// bound a node's memory use, disk use and startup time.
#pragma once

#include "messages/limits.hpp"

namespace blixard::limits {

/// How much log a leader buffers in memory for its own disk while the followers commit without it.
inline constexpr std::size_t unsynced_max_bytes = 128 * MiB;
static_assert(uncommitted_max_bytes <= unsynced_max_bytes / 2);  // all disks may be equally slow

/// A snapshot is taken when the log since the last one reaches this size, or the size of the state
/// if that is larger.
inline constexpr std::size_t snapshot_log_bytes = 64 * MiB;

/// The total size of keys and VMs. A state that does not fit in a snapshot could not be loaded
/// again.
inline constexpr std::size_t state_max_bytes = 1 * GiB;
/// The total size of the cached answers of all clients. Beyond it, the oldest are evicted.
inline constexpr std::size_t session_answers_max_bytes = 256 * MiB;
static_assert(session_answers_max_bytes >= client_outstanding_max * value_max_bytes);
// The remaining 512 MiB are for node records and for the history that existing VMs accumulate.
static_assert(state_max_bytes + session_answers_max_bytes + 512 * MiB <= snapshot_max_bytes);

}  // namespace blixard::limits
