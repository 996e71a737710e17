#include "runtime/consensus/controllers/placement_controller.hpp"

#include <algorithm>

#include "messages/schema/cluster.pb.h"
#include "runtime/base/faults/injected_bugs.hpp"
#include "runtime/state/placement/placement.hpp"
#include "runtime/state/tables/machine.hpp"

namespace blixard::consensus {

std::vector<place_vm> placement_controller::due(const state::machine& m, std::int64_t wall_ms,
                                                std::uint64_t now_ns) {
  std::vector<place_vm> out;
  const auto version = m.inventory()->version;
  auto waiting = m.pending_vms(scan_position_.get(), per_tick);
  scan_position_ = waiting.size() < per_tick ? nullptr : waiting.back();
  if (injected(bug::placed_by_id))
    std::ranges::sort(waiting, {}, [](const auto& vm) { return vm->id(); });
  for (auto& vm : waiting) {
    auto& before = requests_[vm_id{vm->id()}];
    if (before.seen_ns == 0) before.seen_ns = now_ns;
    const auto waited_ms = static_cast<std::int64_t>((now_ns - before.seen_ns) / 1'000'000);
    const auto now_ms = state::back_off_clock_ms(*vm, wall_ms, waited_ms);
    const bool back_off_over = before.at_ms < vm->retry_ms() && vm->retry_ms() <= now_ms;
    if (before.version == version && !back_off_over) continue;
    before = {version, now_ms, before.seen_ns};
    out.push_back({std::move(vm), now_ms});
  }
  return out;
}

}  // namespace blixard::consensus
