// The leader's controller for pending VMs. It selects the VMs that the planner should try to place
// now.
//
// A VM is not retried until something has changed or its back-off after a failure has ended. VMs
// are processed round-robin in batches, highest priority first, so that VMs that fit nowhere do not
// block those that do.
#pragma once

#include <cstdint>
#include <memory>
#include <unordered_map>
#include <vector>

#include "runtime/consensus/member/envelopes.hpp"

namespace blixard::state {
class machine;
}

namespace blixard::consensus {

class placement_controller {
 public:
  static constexpr std::size_t per_tick = 256;

  [[nodiscard]] std::vector<place_vm> due(const state::machine& m, std::int64_t wall_ms,
                                          std::uint64_t now_ns);
  void changed(vm_id id) { requests_.erase(id); }
  /// Retries all pending VMs even if nothing has changed, in case a plan was rejected or lost.
  void retry_all() {
    for (auto& [id, r] : requests_) r.version = {};
  }
  /// Restarts the scan with the first VM. Call when a node has been added or removed.
  void restart_scan() noexcept { scan_position_ = nullptr; }
  void clear() { requests_.clear(); }

 private:
  struct request {
    log_index version;  // inventory version at the last attempt
    std::int64_t at_ms = 0;
    std::uint64_t seen_ns = 0;  // monotonic time when the VM was first seen
  };
  std::unordered_map<vm_id, request> requests_;
  std::shared_ptr<const pb::Vm> scan_position_;  // the next tick continues after this VM
};

}  // namespace blixard::consensus
