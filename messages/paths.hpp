// What a node has found out about its network paths. A path leads from one node to another, on the
// first or the second network. runtime/net/routing/path_meter.hpp has the criteria.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <string_view>
#include <vector>

#include "messages/ids.hpp"

namespace blixard {

/// From best to worst, as pb::PathVerdict.
enum class path_verdict : std::uint8_t {
  sound,
  lossy,
  flapping,
  failing,      // it loses so many packets that it is hardly usable
  drops_large,  // only small packets pass
  unreachable,
};
/// These are JSON values.
inline constexpr std::array<std::string_view, 6> path_verdict_names{"ok",      "lossy", "flapping",
                                                                    "failing", "mtu",   "down"};

struct path_fault {
  node_id peer;
  bool is_second = false;
  path_verdict verdict = path_verdict::sound;
  bool has_detour = false;  // the other network has a better path to that peer
  friend auto operator<=>(const path_fault&, const path_fault&) = default;
};

/// The part of a host_report that is about the network.
struct path_report {
  std::vector<path_fault> faults = {};
  std::uint32_t peers = 0;  // the nodes to which it measures; 0 for earlier releases
  bool has_second = false;
  /// It has recently missed the leader's answers, or none of its paths works well.
  bool is_unsteady = false;
  /// The nodes that have just told this voter that the leader does not answer them.
  std::vector<node_id> stranded = {};

  /// Returns the verdict on the better path to the peer.
  [[nodiscard]] path_verdict verdict_on(node_id peer) const noexcept {
    const auto found = std::ranges::find_if(
        faults, [peer](const path_fault& f) { return f.peer == peer && !f.has_detour; });
    return found == faults.end() ? path_verdict::sound : found->verdict;
  }
};

}  // namespace blixard
