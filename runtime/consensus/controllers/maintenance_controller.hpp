// The leader's controller for periodic maintenance: it purges VMs from the trash and schedules the
// verification of disk replicas.
//
// A VM is purged when its retention time is over. VMs are also purged, oldest first, when a node
// has allocated the space of their files to other VMs. A scheduled verification starts only if no
// other one is running on any node that it reads from, to limit its impact on guests.
//
// The controller scans round-robin, in batches (see replica_controller.hpp). The state machine
// validates each proposal when it applies it. The controller repeats a proposal until it takes
// effect.
#pragma once

#include <cstdint>
#include <string>
#include <unordered_map>
#include <vector>

#include "messages/buffer.hpp"
#include "messages/ids.hpp"

namespace blixard::pb {
class Command;
}
namespace blixard::state {
class machine;
}

namespace blixard::consensus {

class maintenance_controller {
 public:
  static constexpr std::size_t scan_batch_size = 256;  // VMs, and trash entries, per scan step
  static constexpr std::uint64_t scan_interval_ns = 500'000'000;

  /// Returns the encoded commands to propose. Call only on the leader.
  [[nodiscard]] std::vector<slice> due(const state::machine& m, std::int64_t unix_ms,
                                       std::uint64_t now_ns);

 private:
  void empty_trash(const state::machine& m, std::int64_t unix_ms, std::vector<pb::Command>& out);
  void verify_replicas(const state::machine& m, std::int64_t unix_ms,
                       std::vector<pb::Command>& out);

  std::uint64_t next_ns_ = 0;
  std::string last_deleted_;  // the next scan step continues after this key
  vm_id last_vm_;
  std::uint64_t pass_ = 0;                           // number of completed passes over all VMs
  std::unordered_map<node_id, std::uint64_t> busy_;  // last pass in which each node was verifying
};

}  // namespace blixard::consensus
