// The condition of a node: its status as a single value. Node lists, `cluster status`, totals and
// metrics all compute it here, so that they never disagree.
//
// The replicated state records that a node is down only after its lease has expired, and never
// without a majority. The node that answers a query has more recent information, for example that a
// peer is unreachable or that its log is being repaired. That information is passed in as a
// `node_observation`.
#pragma once

#include <array>
#include <cstdint>
#include <functional>
#include <string_view>

#include "messages/host_report.hpp"
#include "messages/ids.hpp"
#include "runtime/state/core/inventory.hpp"

namespace blixard::pb {
class Answer;
}

namespace blixard::state {

/// The first values match pb::NodeState.
enum class condition : std::uint8_t {
  joining,
  ready,
  cordoned,
  draining,
  left,
  down,
  disk_full,
  read_only,    // the data directory has free space but cannot be written
  stopping,     // the node has announced a short stop
  leaving,      // removed, but its lease may still be valid
  recovering,   // its log is damaged or out of date, and is being repaired
  unreachable,  // not responding, but its lease may still be valid
  cut_off,      // the node that answers the query has no lease
};
inline constexpr std::size_t condition_count = 13;

/// Returns the name used in metrics and JSON, such as "disk_full".
[[nodiscard]] std::string_view to_string(condition c) noexcept;

/// What the answering node has observed about a node, in addition to the replicated state.
struct node_observation {
  bool answers = true;
  bool linked = false;   // its process is connected, even if its log is not advancing
  bool witness = false;  // it votes but stores no data, and never registers
  bool recovering = false;
  bool disk_full = false;  // reported by the node itself, possibly not yet in the log
  bool cut_off = false;
  bool votes = false;
  std::int64_t certificate_ends = 0;  // of a witness, in Unix seconds; 0 if it is unknown
  host_report host = {};  // a leader knows all of it; another node knows only its own drive
};
/// Returns the observation for a node. May be null if no observations are available.
using node_observer = std::function<node_observation(node_id)>;

/// Returns true if the node is responsive. A connected node with a full disk counts as responsive:
/// its log may lag, but it still runs its VMs.
[[nodiscard]] bool is_responsive(const pb::Node& node, const node_observation& seen);

[[nodiscard]] condition condition_of(const pb::Node& node, const node_observation& seen);

/// Returns true if the node is fully functional.
[[nodiscard]] bool is_healthy(condition c) noexcept;

/// The number of nodes in each condition, and the resources of the nodes that can run VMs.
/// Computing it is O(nodes).
struct node_counts {
  std::array<std::uint64_t, condition_count> nodes{};
  std::uint64_t healthy = 0;  // healthy members
  resources capacity;         // excludes free space on disks that cannot be written
  resources allocated;
};
[[nodiscard]] node_counts count_nodes(const inventory& in, const node_observer& observer);

/// Sets the condition of every node in the answer.
void show_conditions(const node_observer& observer, pb::Answer& answer);

}  // namespace blixard::state
