#include "runtime/consensus/controllers/replica_controller.hpp"

#include <algorithm>
#include <iterator>

#include "messages/schema/cluster.pb.h"
#include "runtime/consensus/controllers/stamped.hpp"
#include "runtime/state/core/replicas.hpp"
#include "runtime/state/placement/replica_placement.hpp"
#include "runtime/state/tables/machine.hpp"

namespace blixard::consensus {
namespace {

constexpr std::uint64_t replica_retry_ns = 2'000'000'000;

}  // namespace

std::vector<slice> replica_controller::due(const state::machine& m, std::int64_t unix_ms,
                                           std::uint64_t now_ns) {
  std::vector<slice> out;
  const auto inventory = m.inventory();
  if (inventory->level == 0) return out;
  const auto vms = m.vms_after(scan_position_, per_tick);
  scan_position_ = vms.size() < per_tick ? vm_id{} : vm_id{vms.back()->id()};
  std::erase_if(proposed_,
                [now_ns](const auto& asked) { return now_ns - asked.second >= replica_retry_ns; });
  for (const auto& vm : vms) {
    const vm_id id{vm->id()};
    if (proposed_.contains(id)) continue;
    const auto* target = inventory->find(node_id{vm->move_to()});
    if (target != nullptr && !state::is_healthy(*target->info)) {
      proposed_[id] = now_ns;
      pb::Command stay;
      stay.mutable_vm_move()->set_tenant(vm->spec().tenant());
      stay.mutable_vm_move()->set_name(vm->spec().name());
      out.push_back(stamped(std::move(stay), unix_ms));
      continue;
    }
    const auto wanted = state::replicas_wanted(*inventory, *vm, unix_ms, timeout_ms_);
    if (!wanted) continue;
    proposed_[id] = now_ns;
    pb::Command c;
    *c.mutable_copy_place() = *wanted;
    out.push_back(stamped(std::move(c), unix_ms));
  }
  std::ranges::move(drains_.due(m, unix_ms, now_ns), std::back_inserter(out));
  return out;
}

}  // namespace blixard::consensus
