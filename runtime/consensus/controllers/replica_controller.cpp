#include "runtime/consensus/controllers/replica_controller.hpp"

#include <algorithm>
#include <iterator>
#include <utility>

#include "messages/domain/newest_replica.hpp"
#include "messages/domain/pools.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/consensus/controllers/stamped.hpp"
#include "runtime/state/core/in_place_move.hpp"
#include "runtime/state/core/replicas.hpp"
#include "runtime/state/placement/live_move.hpp"
#include "runtime/state/placement/replica_placement.hpp"
#include "runtime/state/rules/data/survey.hpp"
#include "runtime/state/rules/data/trash.hpp"
#include "runtime/state/tables/machine.hpp"

namespace blixard::consensus {
namespace {

constexpr std::uint64_t replica_retry_ns = 2'000'000'000;

/// Returns true if the survey of the VM's disks can end, or waits for something new.
bool is_survey_due(const state::machine& m, const pb::Vm& vm, std::int64_t unix_ms) {
  const auto why = state::survey_waits_for(*m.inventory(), vm, {unix_ms, m.former_nodes_may_run()});
  return vm.desired() != pb::DESIRED_DELETED &&
         (why.code() == pb::Why::NOTHING || !state::is_same(why, vm.why()));
}

/// Without a target, the command cancels the VM's migration.
pb::Command migration_command(const pb::Vm& vm, node_id to) {
  pb::Command out;
  out.mutable_vm_move()->set_tenant(vm.spec().tenant());
  out.mutable_vm_move()->set_name(vm.spec().name());
  out.mutable_vm_move()->set_to(to.value());
  return out;
}

/// Returns true while a relocation or a step of a live move is under way.
bool is_relocating(const pb::Vm& vm) {
  return state::has_extra_replica(vm) || vm.moving().for_pool() ||
         (state::moves_in_place(vm) && (vm.has_verifying() || vm.disks(0).is_read() ||
                                        state::lacks_redundancy(vm, vm.disks(0))));
}

}  // namespace

/// During a planned reboot, the other nodes are full only for a while.
bool replica_controller::may_relocate() const {
  return relocating_.size() < relocations_max && !outages_.is_any_planned();
}

std::optional<pb::CopyPlace> replica_controller::change_for(const state::inventory& in,
                                                            const pb::Vm& vm,
                                                            std::int64_t unix_ms) const {
  const auto is_long_down = [this](node_id node) { return outages_.is_long_down(node); };
  return state::with_check_first(
      in, vm, state::replicas_wanted(in, vm, {unix_ms, timeout_ms_, is_long_down}));
}

std::optional<pb::CopyPlace> replica_controller::relocation_for(const state::inventory& in,
                                                                const pb::Vm& vm,
                                                                std::uint64_t now_ns) {
  if (!may_relocate()) return std::nullopt;
  const vm_id id{vm.id()};
  auto request = state::replica_relocation(in, vm);
  if (!request) {
    misplaced_.erase(id);
    return std::nullopt;
  }
  const auto since_ns = misplaced_.try_emplace(id, now_ns).first->second;
  const bool may_pass = vm.node() != 0 && !state::node_without_failover(in, vm);
  if (may_pass &&
      std::cmp_less((now_ns - since_ns) / 1'000'000, std::min(timeout_ms_, misplaced_ms)))
    return std::nullopt;
  relocating_[id] = now_ns;
  return request;
}

std::optional<pb::Command> replica_controller::live_move_for(const state::inventory& in,
                                                             const pb::Vm& vm,
                                                             std::uint64_t now_ns) {
  // A move in place keeps its turn, because its verification is valid only for a while.
  const bool has_turn = relocating_.contains(vm_id{vm.id()}) && !outages_.is_any_planned();
  if (!has_live_move(vm) || !(has_turn || may_relocate())) return std::nullopt;
  const auto step = state::next_live_move_step(in, vm);
  pb::Command out;
  if (step.migration_target) {
    out = migration_command(vm, step.migration_target);
    out.mutable_vm_move()->set_only_live(true);
    out.mutable_vm_move()->set_for_pool(true);
  } else if (step.new_replica || step.rebuilt_replica) {
    pb::CopyPlace wanted;
    wanted.set_vm(vm.id());
    wanted.set_generation(vm.copies_generation());
    wanted.set_add(step.new_replica.value());
    wanted.set_drop(step.rebuilt_replica.value());
    const auto request = state::with_check_first(in, vm, std::move(wanted));
    if (!request) return std::nullopt;
    *out.mutable_copy_place() = *request;
  } else {
    return std::nullopt;
  }
  proposed_[vm_id{vm.id()}] = relocating_[vm_id{vm.id()}] = now_ns;
  return out;
}

/// A relocation that takes longer than the timeout continues, but stops holding up the others.
void replica_controller::forget_finished(const state::machine& m, std::uint64_t now_ns) {
  std::erase_if(proposed_,
                [now_ns](const auto& asked) { return now_ns - asked.second >= replica_retry_ns; });
  std::erase_if(misplaced_, [&](const auto& one) { return !m.vm(one.first); });
  std::erase_if(relocating_, [&](const auto& began) {
    const auto vm = m.vm(began.first);
    return !proposed_.contains(began.first) &&
           (!vm || !is_relocating(*vm) ||
            std::cmp_greater_equal((now_ns - began.second) / 1'000'000, timeout_ms_));
  });
}

std::vector<slice> replica_controller::due(const state::machine& m, std::int64_t unix_ms,
                                           std::uint64_t now_ns) {
  std::vector<slice> out;
  const auto inventory = m.inventory();
  const auto vms = m.vms_after(scan_position_, per_tick);
  scan_position_ = vms.size() < per_tick ? vm_id{} : vm_id{vms.back()->id()};
  outages_.update(inventory, unix_ms, now_ns);
  forget_finished(m, now_ns);
  const auto propose = [&](const pb::CopyPlace& request) {
    proposed_[vm_id{request.vm()}] = now_ns;
    pb::Command c;
    *c.mutable_copy_place() = request;
    out.push_back(stamped(std::move(c), unix_ms));
  };
  for (const auto& vm : vms) {
    const vm_id id{vm->id()};
    if (proposed_.contains(id)) continue;
    if (is_surveyed(*vm)) {
      if (!is_survey_due(m, *vm, unix_ms)) continue;
      pb::Command end;
      end.mutable_survey_end()->set_vm(vm->id());
      out.push_back(stamped(std::move(end), unix_ms));
      continue;
    }
    const auto* target = inventory->find(node_id{vm->move_to()});
    if ((target != nullptr && !state::is_healthy(*target->info)) ||
        (vm->moving().for_pool() &&
         state::has_stuck_target(*inventory, *vm, {unix_ms, timeout_ms_}))) {
      proposed_[id] = now_ns;
      out.push_back(stamped(migration_command(*vm, {}), unix_ms));
      continue;
    }
    auto wanted = change_for(*inventory, *vm, unix_ms);
    if (!wanted) wanted = relocation_for(*inventory, *vm, now_ns);
    if (wanted)
      propose(*wanted);
    else if (auto step = live_move_for(*inventory, *vm, now_ns))
      out.push_back(stamped(std::move(*step), unix_ms));
  }
  const auto trash = m.trash_after(trash_position_, per_tick);
  trash_position_ = trash.size() < per_tick ? std::string{} : trash.back()->key();
  for (const auto& deleted : trash) {
    if (deleted->vm().disks().empty() || proposed_.contains(vm_id{deleted->vm().id()})) continue;
    auto wanted = change_for(*inventory, state::as_stopped_vm(*deleted), unix_ms);
    if (!wanted) continue;
    wanted->set_deleted(deleted->key());
    propose(*wanted);
  }
  std::ranges::move(drains_.due(m, unix_ms, now_ns), std::back_inserter(out));
  return out;
}

}  // namespace blixard::consensus
