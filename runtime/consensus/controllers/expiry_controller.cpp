#include "runtime/consensus/controllers/expiry_controller.hpp"

#include "messages/schema/cluster.pb.h"
#include "runtime/consensus/controllers/stamped.hpp"
#include "runtime/state/tables/machine.hpp"

namespace blixard::consensus {

void expiry_controller::update(vm_id id, const pb::Vm* vm) {
  if (const auto known = ends_ms_.extract(id)) by_end_.erase({known.mapped(), id});
  if (vm == nullptr || vm->lifetime().since_index() == 0 || vm->desired() == pb::DESIRED_DELETED ||
      vm->workflow() != 0)
    return;
  ends_ms_[id] = vm->lifetime().ends_ms();
  by_end_.emplace(vm->lifetime().ends_ms(), id);
}

void expiry_controller::update(const state::machine& m) {
  for (const auto id : std::exchange(changed_, {})) update(id, m.vm(id).get());
  if (!scan_position_) return;
  const auto batch = m.vms_after(*scan_position_, scan_batch_size);
  for (const auto& vm : batch) update(vm_id{vm->id()}, vm.get());
  if (batch.size() < scan_batch_size)
    scan_position_.reset();
  else
    scan_position_ = vm_id{batch.back()->id()};
}

std::vector<slice> expiry_controller::due(const state::machine& m, std::int64_t unix_ms) const {
  std::vector<pb::Command> out;
  for (const auto& [ends_ms, id] : by_end_) {
    if (ends_ms > unix_ms || out.size() == proposals_per_tick) break;
    const auto vm = m.vm(id);
    if (!vm) continue;
    auto& expire = *out.emplace_back().mutable_vm_expire();
    expire.set_vm(id.value());
    expire.set_since_index(vm->lifetime().since_index());
  }
  return stamped(std::move(out), unix_ms);
}

}  // namespace blixard::consensus
