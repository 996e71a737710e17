// Creates a new cluster from a surviving node's data or from a backup. These are the changes that
// `blixard recover` and `blixard restore` make to a data directory.
//
//   recover   log and snapshot ─► replay ─► first snapshot of the new cluster ─► node.json
//   restore   backup ─────────────────────► the same, in an empty directory ───► node.json
//
// node.json is written last. If a recovery is interrupted before that, the snapshot and node.json
// name different clusters, and the node refuses to start. The next recovery completes the work.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "runtime/consensus/member/surviving_state.hpp"
#include "runtime/consensus/storage/store.hpp"
#include "runtime/state/tables/machine.hpp"

namespace blixard::consensus {

struct recovery_info {
  std::uint64_t random = 0;     // unpredictable bits for the new cluster's ID
  std::uint64_t salt = 0;       // secret salt for the new log's records
  std::int64_t unix_ms = 0;     // the current time
  bool others_are_off = false;  // see state::recovery
};

/// Creates a single-node cluster from the data of a stopped node in `dir`. `owner` is the
/// directory's current owner. Returns the new owner.
[[nodiscard]] storage::result<storage::identity> recover(storage::file_system& fs,
                                                         const std::string& dir,
                                                         const storage::identity& owner,
                                                         const recovery_info& info);

/// Returns true if a recovery was interrupted. finish_recovery() completes it.
[[nodiscard]] bool is_half_recovered(const surviving_state& r) noexcept;
[[nodiscard]] storage::result<storage::identity> finish_recovery(storage::file_system& fs,
                                                                 const std::string& dir,
                                                                 const surviving_state& r);

struct backup {
  state::machine machine;
  cluster_id cluster;                     // the cluster that was backed up
  std::vector<std::string> omitted = {};  // pb::SavedState.omitted
};
/// Reads a backup, or a file from the `snap` directory of a node. Errors: as for
/// storage::read_snapshot.
[[nodiscard]] storage::result<backup> read_backup(storage::file_system& fs,
                                                  const std::string& file);

/// Creates a cluster from a backup, with `self` as its only member. `disk` must be a new directory
/// that belongs to no cluster. After an error, that directory is unusable.
[[nodiscard]] storage::result<cluster_id> restore(storage::store& disk, node_id self, backup from,
                                                  const recovery_info& info);

}  // namespace blixard::consensus
