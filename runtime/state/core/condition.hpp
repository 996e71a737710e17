// What a node is by now, in one word: lists, the cluster's status, its sums and the metrics all ask
// here, so that no two of them say different things of one node.
//
// The replicated state learns that a node is gone when its lease has ended, and without a majority
// never. Whoever answers a question has seen more of it: that it does not answer, that its log is
// being repaired. That comes in as `node_sight`.
#pragma once

#include <array>
#include <cstdint>
#include <functional>
#include <string_view>

#include "messages/ids.hpp"
#include "runtime/state/core/inventory.hpp"

namespace blixard::pb {
class Answer;
}

namespace blixard::state {

/// The first ones are those of pb::NodeState.
enum class condition : std::uint8_t {
  joining,
  ready,
  cordoned,
  draining,
  left,
  down,
  disk_full,
  read_only,    // its data directory cannot be written, though there is space
  stopping,     // for a moment, as it said itself
  leaving,      // it was removed, and its lease may not have ended
  recovering,   // its log is damaged or an old copy, and is being repaired
  unreachable,  // it does not answer, and its lease may not have ended
  cut_off,      // of the node that answers: it has no lease
};
inline constexpr std::size_t condition_count = 13;

/// "disk_full"; as metrics and programs know it.
[[nodiscard]] std::string_view to_string(condition c) noexcept;

/// What whoever answers sees of a node, beside the state.
struct node_sight {
  bool answers = true;
  bool linked = false;   // its program is there, whether its log goes on or not
  bool witness = false;  // it votes and has no data: it does not register
  bool recovering = false;
  bool disk_full = false;  // as it says itself, maybe without a disk that takes it
  bool cut_off = false;
  bool votes = false;
};
/// Null: nobody looks.
using eyes = std::function<node_sight(node_id)>;

/// One whose disk is full may be behind with all that its log has to take, and runs its VMs.
[[nodiscard]] bool does_answer(const pb::Node& node, const node_sight& seen);

[[nodiscard]] condition condition_of(const pb::Node& node, const node_sight& seen);

/// It does all that it is there for.
[[nodiscard]] bool is_healthy(condition c) noexcept;

/// All nodes by what they are, and what those have that are there. O(nodes).
struct census {
  std::array<std::uint64_t, condition_count> nodes{};
  std::uint64_t healthy = 0;  // members
  resources capacity;         // without the free space of a disk that cannot be written
  resources allocated;
};
[[nodiscard]] census count_nodes(const inventory& in, const eyes& see);

/// Says of each node in the answer what it is.
void show_conditions(const eyes& see, pb::Answer& answer);

}  // namespace blixard::state
