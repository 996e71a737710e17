// What a node begins with, of what is on its disk: the state of a snapshot, and the log behind it.
#pragma once

#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "runtime/consensus/raft/types.hpp"
#include "runtime/consensus/storage/store.hpp"
#include "runtime/state/tables/machine.hpp"

namespace blixard::consensus {

struct loaded_state {
  state::machine machine;
  state::snapshot_context context;
};
/// `data`: of a snapshot, as files and leaders have it.
[[nodiscard]] tl::expected<loaded_state, error> load_state(const slice& data);

/// Log, votes and snapshot, taken out of `found`.
[[nodiscard]] raft::disk_state take_log(storage::recovery& found);

/// The disk is empty, and its node was a member that nobody knows the promises of: the others have
/// to bring it up before it votes.
[[nodiscard]] storage::result<void> start_over(storage::store& disk, term known, hard_state& hard);

}  // namespace blixard::consensus
