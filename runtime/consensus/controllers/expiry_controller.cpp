#include "runtime/consensus/controllers/expiry_controller.hpp"

#include <algorithm>

#include "messages/schema/cluster.pb.h"
#include "runtime/base/faults/injected_bugs.hpp"
#include "runtime/consensus/controllers/stamped.hpp"
#include "runtime/state/tables/machine.hpp"

namespace blixard::consensus {
namespace {

/// Returns the index at which the VM's TTL started. Returns 0 if the VM does not exist, has no TTL
/// or is being deleted.
std::uint64_t ttl_start_index(const pb::Vm* vm) {
  return vm == nullptr || vm->desired() == pb::DESIRED_DELETED ? 0 : vm->lifetime().since_index();
}

}  // namespace

void expiry_controller::state_replaced() {
  scan_position_ = vm_id{};
  caught_up_ns_.reset();
  last_old_index_ = UINT64_MAX;
  for (const auto& known : timers_) changed_.insert(known.first);
}

void expiry_controller::remove_timer(vm_id id) {
  const auto known = timers_.find(id);
  if (known == timers_.end()) return;
  by_due_.erase({known->second.due_ns, id});
  timers_.erase(known);
}

void expiry_controller::update_timer(vm_id id, const pb::Vm* vm, moment at) {
  const auto since = ttl_start_index(vm);
  const auto known = timers_.find(id);
  if (known != timers_.end() && known->second.since_index == since) return;
  remove_timer(id);
  if (since == 0) return;
  const auto ttl_ns = std::uint64_t{vm->spec().ttl_seconds()} * 1'000'000'000;
  auto wait_ns = since > last_old_index_ ? ttl_ns : std::min(ttl_ns, clock_sync_ns);
  if (injected(bug::expires_by_calendar)) wait_ns = 0;
  set_timer(id, {since, at.now_ns + wait_ns, at.now_ns + ttl_ns});
}

void expiry_controller::set_timer(vm_id id, ttl_timer c) {
  timers_[id] = c;
  by_due_.emplace(c.due_ns, id);
}

void expiry_controller::update_timers(const state::machine& m, bool has_leader, moment at) {
  for (const auto id : std::exchange(changed_, {})) update_timer(id, m.vm(id).get(), at);
  if (scan_position_) {
    const auto batch = m.vms_after(*scan_position_, scan_batch_size);
    for (const auto& vm : batch) update_timer(vm_id{vm->id()}, vm.get(), at);
    if (batch.size() < scan_batch_size)
      scan_position_.reset();
    else
      scan_position_ = vm_id{batch.back()->id()};
  }
  if (has_leader && !caught_up_ns_) caught_up_ns_ = at.now_ns + catch_up_ns;
  if (caught_up_ns_ && at.now_ns >= *caught_up_ns_ && last_old_index_ == UINT64_MAX)
    last_old_index_ = m.applied_index().value();
}

std::vector<slice> expiry_controller::due(const state::machine& m, moment at) {
  std::vector<pb::Command> out;
  while (!by_due_.empty() && by_due_.begin()->first <= at.now_ns &&
         out.size() < proposals_per_tick) {
    const auto id = by_due_.begin()->second;
    const auto known = timers_.at(id);
    const auto vm = m.vm(id);
    remove_timer(id);
    if (ttl_start_index(vm.get()) != known.since_index) continue;
    const auto left_ms = vm->lifetime().ends_ms() - at.unix_ms;
    if (at.now_ns < known.latest_ns && left_ms > 0) {
      const auto end_ns =
          std::min(at.now_ns + static_cast<std::uint64_t>(left_ms) * 1'000'000, known.latest_ns);
      set_timer(id, {known.since_index, end_ns, end_ns});
      continue;
    }
    auto& expire = *out.emplace_back().mutable_vm_expire();
    expire.set_vm(id.value());
    expire.set_since_index(known.since_index);
    set_timer(id, {known.since_index, at.now_ns + retry_ns, known.latest_ns});  // retry if lost
  }
  return stamped(std::move(out), at.unix_ms);
}

}  // namespace blixard::consensus
