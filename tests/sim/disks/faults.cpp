// Injects the faults, one after another, and heals them.
#include <algorithm>

#include "messages/domain/newest_replica.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "runtime/state/core/replicas.hpp"
#include "tests/sim/disks/guard.hpp"
#include "tests/sim/disks/host.hpp"
#include "tests/sim/disks/world.hpp"

namespace blixard::sim::disks {

void world::inject_next_fault() {
  // Often the next fault starts before the previous one has ended.
  pass(chance.one_in(2) ? chance.between(1, 300) * ms : chance.between(300, 9'000) * ms);
  if (drawn_.empty()) return;
  auto& where = *hosts[chance.below(hosts.size())];
  // Prefer the host that runs the VM, where faults matter most.
  const auto writer = state.latest().vm.node();
  strike(drawn_[chance.below(drawn_.size())],
         writer != 0 && chance.one_in(3) ? at(node_id{writer}) : where);
}

void world::maybe_strike(host& where, std::uint64_t one_in) {
  if (drawn_.empty() || !chance.one_in(one_in)) return;
  after(takes(20 * ms), [this, &where] {
    if (!drawn_.empty()) strike(drawn_[chance.below(drawn_.size())], where);
  });
}

void world::strike(fault what, host& where) {
  note("%s: host %d", std::string{to_string(what)}.c_str(), int(where.id.value()));
  const auto lasts =
      chance.one_in(3) ? chance.between(1, 20) * second : chance.between(50, 3'000) * ms;
  const auto comes_back = [&](bool may_be_older) {
    after(lasts, [this, &where, may_be_older] { restart_host(where, may_be_older); });
  };
  switch (what) {
    case fault::daemon_killed:
      where.kill_daemon();
      return comes_back(false);
    case fault::host_killed:
      where.kill_all();
      return comes_back(false);
    case fault::power_lost:
      if (!where.powered) return;
      where.lose_power();
      return comes_back(false);
    case fault::suspended:
      return where.suspend(lasts);
    case fault::cut_off:
      return cut(where);
    case fault::put_back:
      if (!where.has_backup() || chance.one_in(4)) return where.back_up();
      where.kill_all();
      return comes_back(true);
    case fault::disk_error:
      where.broken_until = now_ + lasts;
      return;
    case fault::slow_disk:
      where.slow_until = now_ + lasts;
      return;
    case fault::guest_killed:
      if (where.vm && !where.is_stalled()) where.vm->kill_guest();
      return;
    case fault::replaced:
      return replace(where);
    case fault::moved:
      (void)state.commit([](view& v) {
        v.vm.clear_move_to();
        return v.vm.node() != 0 && (v.leaving = true);
      });
      return;
    case fault::refitted:
      if (where.vm && !where.is_stalled()) where.vm->refit();
      return;
    case fault::verified:
      return ask_to_verify(chance.one_in(3), o.drives && chance.one_in(2));
    case fault::rotted:
      return rot(where, chance.one_in(4) && !o.drives);
    case fault::moved_live:
      return (void)move_to(*hosts[chance.below(hosts.size())]);
    case fault::told_to_stay:
      return interrupt_migration();
    case fault::lags:
      where.lags_until = now_ + lasts;
      return;
    case fault::cluster_lost:
      return lose_cluster();
    default:
      return strike_drive(what, where, lasts);
  }
}

void world::lose_cluster() {
  if (!state.restore_older_state()) return;
  for (const auto& h : hosts) {
    h->kill_all();
    h->lease_until = 0;
    after(chance.between(0, 5'000) * ms, [this, &h = *h] { restart_host(h, false); });
  }
}

/// Drops the replica on this host, or a random one, and adds it again. The VM's node may apply both
/// entries together.
void world::replace(const host& where) {
  if (!has_disk) return;
  const auto& vm = state.latest().vm;
  const auto& all = vm.disks(0).copies();
  const auto node = replica_on(vm, where.id) != nullptr && vm.node() != where.id.value()
                        ? where.id.value()
                        : all[int(chance.below(std::uint64_t(all.size())))].node();
  const auto place = [this](std::uint64_t add, std::uint64_t drop) {
    return state.commit([&](view& v) {
      pb::CopyPlace p;
      p.set_generation(v.vm.copies_generation());
      p.set_add(add);
      p.set_drop(drop);
      return state::place_replica(v.vm, p, 1).has_value();
    });
  };
  if (vm.node() == 0 || !has_other_proven_replica(at(node_id{node})) || !place(0, node)) return;
  note("  cluster: the replica on host %d is replaced", int(node));
  if (chance.one_in(2)) strike(fault::daemon_killed, at(node_id{vm.node()}));
  after(takes(50 * ms), [place, node] { (void)place(node, 0); });
}

void world::cut(host& where) {
  const auto one = chance.below(2 * hosts.size());  // an index past the last host cuts all links
  for (const auto& h : hosts)
    if (h.get() != &where && (one >= hosts.size() || h == hosts[one])) {
      const std::pair<std::uint64_t, std::uint64_t> pair =
          std::minmax({where.id.value(), h->id.value()});
      cuts_.insert(pair);
      after(chance.between(100, 15'000) * ms, [this, pair] { cuts_.erase(pair); });
    }
}

/// Returns true if another host has a provably in-sync replica, so that this host's replica may be
/// lost or reverted.
bool world::has_other_proven_replica(const host& where) const {
  if (is_newest_replica_unknown(state.latest().vm)) return false;  // this one could be the newest
  return std::ranges::any_of(proven_replicas(), [&](const host* h) { return h != &where; });
}

void world::restart_host(host& where, bool may_be_older) {
  where.powered = true;
  if (where.daemon != 0) return;
  if (may_be_older && has_other_proven_replica(where) && !where.vm) {
    const bool empty = chance.one_in(4);
    note("host %d comes back with %s", int(where.id.value()), empty ? "an empty disk" : "a backup");
    empty ? where.lose_directory() : where.put_back();
  }
  // The node restarts from its persisted state, which may be up to 19 entries older.
  where.start_daemon(where.applied - std::min(where.applied, chance.below(20)));
}

void world::heal() {
  note("all faults are healed");
  drawn_.clear();
  is_healed = true;
  cuts_.clear();
  pass(20 * second);  // let the scheduled restarts happen
  for (const auto& h : hosts) {
    h->resume();
    mend_drive(*h);
    h->fails_once = false;
    h->file.bad.clear();
    h->broken_until = h->slow_until = h->lags_until = 0;
    restart_host(*h, false);
  }
  cuts_.clear();
}

}  // namespace blixard::sim::disks
