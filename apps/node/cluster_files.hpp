// Sets a node's cluster files aside: its identity, log, vote and state snapshots. Disks, pool
// links, images, snapshots and the directories of VMs stay where they are.
//
// The files go to DIR/former.tmp, which then becomes DIR/former-N. While former.tmp exists, the
// node refuses to start, so it never runs with only a part of them. The next attempt completes the
// move.
#pragma once

#include <string>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/ids.hpp"

namespace blixard::apps {

inline constexpr const char* half_moved_name = "/former.tmp";

enum class with_keys : bool { no, yes };

/// Returns the new directory. Errors: conflict if a node is running; those of system_error.
[[nodiscard]] tl::expected<std::string, error> set_cluster_files_aside(const std::string& dir,
                                                                       with_keys keys);
/// Copies the files to a new former-N, durably, and returns that.
[[nodiscard]] tl::expected<std::string, error> copy_cluster_files(const std::string& dir);

[[nodiscard]] bool has_cluster_files(const std::string& dir);
[[nodiscard]] bool are_cluster_files_half_moved(const std::string& dir);
/// Returns true if no node could start from them, even with the help of other members.
[[nodiscard]] bool are_cluster_files_damaged(const std::string& dir);
/// Returns true if the directory holds a single-node cluster without keys, VMs, disks or images.
[[nodiscard]] bool is_empty_cluster(const std::string& dir, node_id self);

}  // namespace blixard::apps
