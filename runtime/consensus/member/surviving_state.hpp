// Reads the cluster state that survives in one node's data directory, and predicts what would
// happen to the VMs if that node continued alone. Nothing on disk is changed.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/consensus/storage/store.hpp"
#include "runtime/state/tables/machine.hpp"

namespace blixard::consensus {

struct surviving_state {
  storage::identity owner;  // from node.json
  cluster_id snapshot_of;   // the cluster named in the snapshot; 0 if unknown
  state::machine machine;   // with the whole log applied, committed or not
  conf_state conf;          // also with the whole log applied
  log_index last;           // last index of this node's log
  blixard::term last_term;
  log_index commit;           // later entries may or may not be committed
  std::int64_t last_ms = 0;   // Unix time of the newest command in ms; 0 if unknown
  std::string damage;         // why entries may be missing; empty if the log is intact
  std::uint64_t dropped = 0;  // the entries after the damage, as far as they can be counted
};

/// Applies the snapshot and log that were found on disk. On failure, returns the reason why this
/// version cannot load them.
[[nodiscard]] tl::expected<surviving_state, std::string> replay(storage::recovery found);

/// Returns the other nodes, with their addresses, that are members or may still hold a lease as
/// former members.
[[nodiscard]] std::vector<pb::Node> other_nodes_in(const surviving_state& r);

/// The predicted outcome for a VM that should be running.
struct vm_outcome {
  std::string tenant;
  std::string name;
  std::string why_not;  // why the VM would not run; empty if it would
  std::string fix;
};

/// Predicts the outcomes with the state machine's own rules, assuming that all other nodes are gone
/// and `r.owner.node` is back. The result is sorted by name. Consumes the state machine.
[[nodiscard]] std::vector<vm_outcome> outcomes_of_vms(surviving_state r);

}  // namespace blixard::consensus
