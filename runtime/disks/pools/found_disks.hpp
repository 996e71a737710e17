// What a node tells the cluster about disk files that the cluster may not know, and what it then
// does with them (runtime/state/rules/data/survey.hpp). Nothing here deletes or overwrites a disk.
//
//   disks/UUID/description   the cluster's id, a newline, and a pb::Vm (disk_description.hpp)
//   disks/UUID/opened        the generation at which a guest last started on it without a relay
//   disks/UUID/diverged      empty; the file was a replica of another disk
//   disks/UUID/size          the largest size that the file has had without a relay
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <set>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "messages/ids.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/disks/files/stamp.hpp"
#include "runtime/disks/pools/pool_files.hpp"

namespace blixard::disks {

/// The records that move with a disk: those above, and the mark of a prefilled replica.
inline constexpr std::array disk_records{"/description", "/opened", "/diverged", "/size",
                                         prefilled_name};

/// Stores the description, unless it is unchanged. Returns false if the replica has no file yet.
[[nodiscard]] bool describe_disk(const std::string& directory, cluster_id cluster,
                                 const std::string& description);
/// Without a relay, nothing else shows that this file is newer than a former replica.
void record_opened(const std::string& directory, std::uint64_t generation);

/// What the cluster has recorded about a replica that should be complete.
struct expected_file {
  std::uint64_t stamp = 0;
  pb::ReplicaFile recorded = pb::FILE_PRESENT;
  bool is_relayed = false;
  friend bool operator==(const expected_file&, const expected_file&) = default;
};
/// Returns nothing if that cannot be told, as in an unavailable pool. Also records a larger size.
[[nodiscard]] std::optional<pb::ReplicaFile> examine_replica(const std::string& data_dir,
                                                             const std::string& disk,
                                                             const expected_file& expected);
/// Gives the file a random id if it was last written before `generation`. Errors: unavailable if
/// such a file stays.
[[nodiscard]] tl::expected<void, error> keep_if_written_before(const std::string& data_dir,
                                                               const std::string& disk,
                                                               std::uint64_t generation);

/// `directory` is disks/UUID, in any root. `room` is the space that is left for descriptions.
[[nodiscard]] pb::FoundDisk examine_disk(const std::string& directory, std::size_t& room);
/// Returns the disks that other nodes and clusters have left in the pool's directory, up to
/// limits::kept_files_max. `members` still use theirs.
[[nodiscard]] std::vector<pb::FoundDisk> disks_of_former_nodes(const std::string& data_dir,
                                                               const pool_address& pool,
                                                               const std::set<node_id>& members);

/// Carries out the node's part of `request`, and lists all disks and pools, as one page.
/// During a shortage of descriptors or memory the result is empty, without the request's index.
[[nodiscard]] pb::NodeDisks list_disks(const std::string& data_dir, const pb::NodeSurvey& request,
                                       const std::vector<pb::Pool>& pools);

}  // namespace blixard::disks
