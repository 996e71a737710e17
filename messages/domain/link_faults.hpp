// Questions about the faulty links that the cluster has recorded (pb::Node.link_faults), and the
// conversion of messages/paths.hpp from and to Protobuf.
#pragma once

#include <algorithm>

#include "messages/paths.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard {

/// The faults that one node's record holds.
inline constexpr int link_faults_max = 16;

static_assert(path_verdict_names.size() == pb::PathVerdict_ARRAYSIZE);

[[nodiscard]] inline path_verdict from_proto(pb::PathVerdict v) noexcept {
  return pb::PathVerdict_IsValid(v) ? static_cast<path_verdict>(v) : path_verdict::lossy;
}
[[nodiscard]] inline path_fault from_proto(const pb::PathFault& f) noexcept {
  return {node_id{f.peer()}, f.is_second(), from_proto(f.verdict()), f.has_detour()};
}
inline void write_fault(const path_fault& f, pb::PathFault& to) {
  to.set_peer(f.peer.value());
  to.set_is_second(f.is_second);
  to.set_verdict(static_cast<pb::PathVerdict>(f.verdict));
  to.set_has_detour(f.has_detour);
}

/// Returns true if the node's own link is faulty, and it has no better one.
[[nodiscard]] inline bool has_bad_link(const pb::Node& node) noexcept {
  return std::ranges::any_of(node.link_faults(),
                             [](const auto& f) { return f.peer() == 0 && !f.has_detour(); });
}

/// Returns true if no disk can be copied between two different nodes.
[[nodiscard]] inline bool are_apart(const pb::Node& a, const pb::Node& b) noexcept {
  const auto blocks = [](const pb::Node& from, const pb::Node& to) {
    return std::ranges::any_of(from.link_faults(), [&to](const auto& f) {
      return (f.peer() == 0 || f.peer() == to.id()) && !f.has_detour() &&
             f.verdict() >= pb::PATH_FAILING;
    });
  };
  return a.id() != b.id() && (blocks(a, b) || blocks(b, a));
}

struct fault_wording {
  const char* what;
  const char* check;
};
/// Indexed by path_verdict.
inline constexpr std::array<fault_wording, path_verdict_names.size()> fault_wordings{{
    {"works", "nothing"},
    {"loses packets", "the cables, the load and the error counters (`ip -s link`)"},
    {"was interrupted three times within 10 minutes",
     "the cables and the switch ports, and `dmesg`"},
    {"loses many packets", "the cables, the load and the error counters (`ip -s link`)"},
    {"drops full-size packets",
     "that the interfaces (`ip link`) and the switch ports have the same MTU"},
    {"is down", "the cables, the switch ports, the addresses and the firewalls"},
}};

[[nodiscard]] inline const fault_wording& wording_of(path_verdict v) noexcept {
  return fault_wordings[std::min(static_cast<std::size_t>(v), fault_wordings.size() - 1)];
}

}  // namespace blixard
