// The leader's controller for disks that are not attached to a VM. It replaces replicas whose node
// is draining or has been unavailable for too long, and attaches a disk to the VM that waits for
// it.
//
// It scans all such disks round-robin, in batches, as replica_controller.hpp does for VMs.
#pragma once

#include <cstdint>
#include <string>
#include <unordered_map>
#include <vector>

#include "messages/buffer.hpp"
#include "messages/ids.hpp"
#include "runtime/consensus/controllers/node_outages.hpp"

namespace blixard::pb {
class NamedDisk;
}
namespace blixard::state {
class machine;
}

namespace blixard::consensus {

class disk_controller {
 public:
  static constexpr std::size_t per_tick = 64;  // disks checked per tick

  /// `timeout_ms` is how long a node may be unavailable before its replicas are replaced on other
  /// nodes.
  explicit disk_controller(std::int64_t timeout_ms)
      : timeout_ms_(timeout_ms), outages_(timeout_ms) {}

  /// Returns the encoded commands to propose. Call only on the leader.
  [[nodiscard]] std::vector<slice> due(const state::machine& m, std::int64_t unix_ms,
                                       std::uint64_t now_ns);

 private:
  [[nodiscard]] slice command_for(const state::machine& m, const pb::NamedDisk& disk,
                                  std::int64_t unix_ms) const;

  std::int64_t timeout_ms_;
  node_outages outages_;
  std::string scan_position_;  // the next tick continues after this key
  std::unordered_map<std::string, std::uint64_t> proposed_;  // time of the last proposal per disk
};

}  // namespace blixard::consensus
