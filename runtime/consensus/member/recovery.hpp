// A cluster that is made of what is left of another one, or of its backup: what `blixard recover`
// and `blixard restore` do to a data directory.
//
//   recover   log and snapshot ─► replay ─► first snapshot of the new cluster ─► node.json
//   restore   backup ─────────────────────► the same, in an empty directory ───► node.json
//
// node.json comes last. A recovery that ends before it leaves a snapshot of another cluster than
// node.json names, with which no node starts; the next one finishes it.
#pragma once

#include <cstdint>
#include <string>

#include "runtime/consensus/member/surviving_state.hpp"
#include "runtime/consensus/storage/store.hpp"
#include "runtime/state/tables/machine.hpp"

namespace blixard::consensus {

struct recovery_info {
  std::uint64_t random = 0;     // bits that nobody can guess: for the new cluster's id
  std::uint64_t salt = 0;       // as storage::store_options
  std::int64_t unix_ms = 0;     // now
  bool others_are_off = false;  // as state::founding
};

/// Makes a cluster of its own of what a stopped node has in `dir`; `owner` is whose that is now.
/// Returns whose it is from here on.
[[nodiscard]] storage::result<storage::identity> recover(storage::file_system& fs,
                                                         const std::string& dir,
                                                         const storage::identity& owner,
                                                         const recovery_info& info);

/// Whether a recovery was interrupted, and what it has left to do.
[[nodiscard]] bool is_half_recovered(const remains& r) noexcept;
[[nodiscard]] storage::result<storage::identity> finish_recovery(storage::file_system& fs,
                                                                 const std::string& dir,
                                                                 const remains& r);

struct backup {
  state::machine machine;
  cluster_id cluster;  // that it is of
};
/// Also takes a file from `snap` of a data directory. Errors: as storage::read_snapshot.
[[nodiscard]] storage::result<backup> read_backup(storage::file_system& fs,
                                                  const std::string& file);

/// Makes a cluster of it on the disk of `self`, its only member. `disk` is a new directory, of no
/// cluster yet; one that this fails on is of no use.
[[nodiscard]] storage::result<cluster_id> restore(storage::store& disk, node_id self, backup from,
                                                  const recovery_info& info);

}  // namespace blixard::consensus
