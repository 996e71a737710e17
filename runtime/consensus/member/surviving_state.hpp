// What is left of a cluster in the data directory of one node, and what would become of its VMs if
// that node went on alone. Reads, and changes nothing.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/consensus/storage/store.hpp"
#include "runtime/state/tables/machine.hpp"

namespace blixard::consensus {

struct remains {
  storage::identity owner;  // as node.json says
  cluster_id snapshot_of;   // 0: it does not say, or there is none
  state::machine machine;   // with the whole log applied, whoever else has it
  conf_state conf;          // the same
  log_index last;           // that this node has
  blixard::term last_term;
  log_index commit;          // known to be committed; of what is behind it nobody here can tell
  std::int64_t last_ms = 0;  // when the newest command was proposed, unix ms; 0: no entry says it
  std::string damage;        // why there may once have been more; empty: the log is whole
};

/// Applies what a restart has found. Errors: why this program cannot load it.
[[nodiscard]] tl::expected<remains, std::string> replay(storage::recovery found);

/// The other nodes that are members, or were and may still hold a lease, with their addresses.
[[nodiscard]] std::vector<pb::Node> others_in(const remains& r);

/// What becomes of a VM that should run.
struct vm_outcome {
  std::string tenant;
  std::string name;
  std::string why_not;  // it does not run; empty: it does
  std::string fix;
};

/// By the state machine's own rules: all other nodes are gone, `r.owner.node` is back. In order of
/// names. Uses the machine up.
[[nodiscard]] std::vector<vm_outcome> outcomes_of_vms(remains r);

}  // namespace blixard::consensus
