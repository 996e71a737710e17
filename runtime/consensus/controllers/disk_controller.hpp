// Disks that no VM has, on the leader: which need another copy, since a node that has one stays
// away or drains, and which can go to the VM that waits for them.
//
// All are looked at in turns, so many at a time, as VMs are (replica_controller.hpp).
#pragma once

#include <cstdint>
#include <string>
#include <unordered_map>
#include <vector>

#include "messages/buffer.hpp"
#include "messages/ids.hpp"

namespace blixard::pb {
class NamedDisk;
}
namespace blixard::state {
class machine;
}

namespace blixard::consensus {

class disk_controller {
 public:
  static constexpr std::size_t per_tick = 64;  // disks that are looked at

  /// `timeout_ms`: for so long a node may be away before others get copies of what it has.
  explicit disk_controller(std::int64_t timeout_ms)
      : timeout_ns_(static_cast<std::uint64_t>(timeout_ms) * 1'000'000) {}

  /// Encoded commands. To be called while this node leads.
  [[nodiscard]] std::vector<slice> due(const state::machine& m, std::int64_t unix_ms,
                                       std::uint64_t now_ns);

 private:
  void look_at_nodes(const state::machine& m, std::uint64_t now_ns);
  [[nodiscard]] slice due_of(const state::machine& m, const pb::NamedDisk& disk,
                             std::int64_t unix_ms, std::uint64_t now_ns) const;

  const std::uint64_t timeout_ns_;
  std::string last_;                                      // where the next tick goes on
  std::unordered_map<node_id, std::uint64_t> away_;       // since when, as far as this node knows
  std::unordered_map<std::string, std::uint64_t> asked_;  // when
};

}  // namespace blixard::consensus
