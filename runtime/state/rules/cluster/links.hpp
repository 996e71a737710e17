// Finds out which hosts and paths are to blame for the faults that the nodes report, and records
// that in pb::Node.link_faults. Placement and the list of problems use the record.
//
// A node whose paths to all others are faulty, or to at least four, has a bad link of its own. The
// faults that this does not explain are those of single paths. So are paths that are down, while
// their node has one that works. A node that nobody reaches is simply down.
#pragma once

#include <set>
#include <utility>

#include "messages/paths.hpp"
#include "runtime/state/core/condition.hpp"

namespace blixard::state {

/// The faults with the nodes whose records should hold them. A path belongs to its lower end.
using link_diagnosis = std::set<std::pair<node_id, path_fault>>;

/// Needs the leader's observer. O(nodes + faults) for each node that is blamed.
[[nodiscard]] link_diagnosis diagnose_links(const inventory& in, const node_observer& observer);
[[nodiscard]] link_diagnosis recorded_link_faults(const inventory& in);

}  // namespace blixard::state
