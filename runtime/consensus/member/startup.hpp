// Builds a node's initial state from its disk: the state machine from a snapshot, and the log that
// follows it.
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
/// Loads a state machine from snapshot data, in the form in which it is stored and transferred.
[[nodiscard]] tl::expected<loaded_state, error> load_state(const slice& data);

/// Moves the log, hard state and snapshot out of `found`.
[[nodiscard]] raft::disk_state take_log(storage::recovery& found);

/// Initialises the empty disk of a former member. Its earlier votes and acknowledgements are
/// lost, so a leader must repair it before it votes.
[[nodiscard]] storage::result<void> start_over(storage::store& disk, term known, hard_state& hard);

}  // namespace blixard::consensus
