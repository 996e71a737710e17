// VMs that have no node yet, on the leader: for which of them a place is looked for now.
//
// One that was asked for is not asked for again before something has changed, or its pause after a
// failure is over. So many at a time, the highest priority first, in turns: VMs that fit nowhere do
// not stand before those that do.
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
  void changed(vm_id id) { asked_.erase(id); }
  /// A plan that was refused or lost on the way is asked for again, even if nothing changed.
  void ask_again() {
    for (auto& [id, r] : asked_) r.version = {};
  }
  /// A node has come or gone: the turns begin with the first one again.
  void from_the_top() noexcept { last_ = nullptr; }
  void clear() { asked_.clear(); }

 private:
  struct request {
    log_index version;  // of the inventory
    std::int64_t at_ms = 0;
    std::uint64_t seen_ns = 0;  // first here, by the monotonic clock
  };
  std::unordered_map<vm_id, request> asked_;
  std::shared_ptr<const pb::Vm> last_;  // behind which the next tick goes on
};

}  // namespace blixard::consensus
