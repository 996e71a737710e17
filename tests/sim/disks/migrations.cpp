// Live migrations: the operator's commands, the nodes' work on behalf of their guards, and the
// checks after all faults are healed.
#include <functional>
#include <memory>
#include <string>
#include <utility>

#include "messages/domain/newest_replica.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "runtime/state/core/migration_state.hpp"
#include "runtime/state/core/replicas.hpp"
#include "tests/sim/disks/guard.hpp"
#include "tests/sim/disks/host.hpp"
#include "tests/sim/disks/world.hpp"
#include "tests/sim/failure.hpp"

namespace blixard::sim::disks {

// --- operator commands

bool world::move_to(const host& target) {
  const bool verifies = chance.one_in(4);
  const bool else_cold = chance.one_in(2);
  const bool urgent = else_cold && chance.one_in(3);
  // The final migration must succeed, even if the simulated host is slow at the wrong moment.
  const std::uint32_t max_downtime_ms = verifies ? 0 : is_healed ? 50'000 : 1000;
  return state.commit([&](view& v) {
    auto& vm = v.vm;
    if (vm.node() == 0 || vm.node() == target.id.value() || v.leaving || is_leaving(vm) ||
        is_newest_replica_unknown(vm))
      return false;
    if (has_disk && !is_in_sync_on(vm, node_id{vm.node()}) && !is_in_sync_on(vm, target.id))
      return false;  // a VM that has lost its drive cannot copy its disks
    pb::CopyPlace place;
    place.set_generation(vm.copies_generation());
    place.set_add(target.id.value());
    if (has_disk && replica_on(vm, target.id) == nullptr && !state::place_replica(vm, place, 1))
      return false;
    note("  cluster: the VM is to migrate to host %d", int(target.id.value()));
    vm.set_move_to(target.id.value());
    vm.mutable_moving()->set_live(true);
    vm.mutable_moving()->set_verify(verifies);
    vm.mutable_moving()->set_else_cold(else_cold);
    vm.mutable_moving()->set_urgent(urgent);
    vm.mutable_moving()->set_max_downtime_ms(max_downtime_ms);
    return true;
  });
}

void world::interrupt_migration() {
  const auto how = chance.below(3);
  (void)state.commit([how](view& v) {
    if (!may_be_handed_over(v.vm)) return false;
    if (how == 0) v.vm.clear_move_to();
    if (how == 1) v.vm.mutable_moving()->set_live(false);
    if (how == 2) v.vm.set_generation(v.vm.generation() + 1);
    return true;
  });
}

void world::contradict_hand_over() {
  if (!is_healed && chance.one_in(4)) interrupt_migration();
}

void world::follow_hand_over(host& source, host& target) {
  // Delay the source, because the target must succeed even if the source misses the handover.
  if (is_healed || chance.one_in(4)) source.lags_until = now_ + 3 * second;
  maybe_strike(source, 6);
  maybe_strike(target, 6);
  if (is_healed || !chance.one_in(4)) return;
  // The VM may return to the source before the source has learned that it left.
  after(chance.between(1, 1'000) * ms, [this, &target] { strike(fault::moved, target); });
}

// --- nodes

bool host::receive(std::uint64_t generation) {
  const auto& known = world_.state.at(applied).vm;
  if (!is_up() || vm || starting_ || registered_ == 0 || applied < registered_ ||
      world_.now() >= lease_until || known.generation() != generation || !is_migrating_live(known))
    return false;
  vm = std::make_shared<guard>(world_, *this, 0, generation);
  return true;
}

void host::report(const pb::Vm& known, std::function<bool(pb::Vm&)> change) {
  if (world_.now() < reported_at_ + 100 * ms) return;
  reported_at_ = world_.now();
  world_.state.propose(
      *this, [of = known.generation(), node = id.value(), change = std::move(change)](view& v) {
        return v.vm.generation() == of && v.vm.node() == node && change(v.vm);
      });
}

void host::supervise_migration(const pb::Vm& known) {
  if (vm->wants_locks())
    claim_disk([this, number = vm->number()] {
      if (lives(number) && !vm->is_frozen()) vm->got_locks();
    });
  if (known.node() != id.value()) return;
  if (known.has_arrival() && !vm->is_arriving())
    return report(known, [outcome = vm->has_arrived() ? pb::Moved::ARRIVED
                                                      : pb::Moved::STARTED_ANEW](pb::Vm& now) {
      if (now.has_arrival()) state::end_arrival(now, outcome);
      return true;
    });
  const auto has_failed = [](pb::Vm& now) {
    if (!may_be_handed_over(now)) return false;
    if (!state::end_attempt(now)) return true;
    now.moving().else_cold() ? now.mutable_moving()->set_live(false) : now.clear_move_to();
    return true;
  };
  if (const auto& f = vm->source().failure(); f && f->generation == known.generation())
    return report(known, has_failed);
  if (!is_migrating_live(known) || !vm->may_leave()) return;
  if (std::exchange(dialled_for_, known.generation()) != known.generation())
    dials_until_ = world_.now() + 5 * second;
  if (world_.now() >= dials_until_) return report(known, has_failed);
  auto& target = world_.at(node_id{known.move_to()});
  if (world_.reach(*this, target) && target.receive(known.generation()))
    vm->leave_for(target, known.generation());
}

/// Models how the state machine applies VM reports (runtime/state/rules/vm/vm_reports.cpp).
void host::report_without_guest(const pb::Vm& known) {
  if (may_be_handed_over(known))
    return report(known, [](pb::Vm& now) {
      now.set_phase(pb::PHASE_STARTING);
      return true;
    });
  if (is_leaving(known))
    report(known, [](pb::Vm& now) {
      if (!is_leaving(now)) return false;
      now.set_node(now.move_to());
      now.set_generation(now.generation() + 1);
      now.clear_move_to();
      return true;
    });
}

// --- final checks

void world::check_migrations() {
  const auto steps = last_step;
  until([&] { return last_step > steps || needs_operator(); }, 90 * second, "a guest runs again");
  const auto is_settled = [this] {
    const auto& vm = state.latest().vm;
    const auto* const on = vm.node() == 0 ? nullptr : at(node_id{vm.node()}).vm.get();
    return vm.move_to() == 0 && !vm.has_arrival() && !state.latest().leaving && on != nullptr &&
           on->may_leave() && (!has_disk || is_healthy_and_in_sync());
  };
  until([&] { return is_settled() || needs_operator(); }, 300 * second, "migrations end");
  pass(10 * second);  // let delayed proposals arrive
  until([&] { return is_settled() || needs_operator(); }, 300 * second, "migrations end");
  if (needs_operator()) return;
  const auto before = counts;
  const auto& target = *hosts[state.latest().vm.node() % hosts.size()];
  if (!move_to(target))
    throw failure("a live migration succeeds", "the migration is rejected: " + describe_state());
  until(is_settled, 300 * second, "a live migration succeeds");
  if (counts.arrivals != before.arrivals + 1 || counts.starts != before.starts)
    throw failure("a live migration succeeds",
                  "the guest did not keep its memory: " + describe_state());
  // With a lag, a replica can also go out of sync because the guest writes too fast for it.
  if (lag == 0 && counts.outs != before.outs)
    throw failure("migration keeps replicas in sync", describe_state());
}

}  // namespace blixard::sim::disks
