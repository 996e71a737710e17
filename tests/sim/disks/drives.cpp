// Failing drives (--drives): the faults, the product's placement of replicas, and the checks.
#include <algorithm>
#include <string>

#include "messages/domain/pools.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/limits.hpp"
#include "runtime/state/placement/replica_placement.hpp"
#include "tests/sim/disks/guard.hpp"
#include "tests/sim/disks/host.hpp"
#include "tests/sim/disks/world.hpp"
#include "tests/sim/failure.hpp"

namespace blixard::sim::disks {
namespace {

constexpr const char* pool_name = "drive";
constexpr const char* keeps_last_copy = "the last good copy stays";

pb::Node node_of(const host& h, bool is_up, std::int64_t failed_ms) {
  pb::Node node;
  node.set_id(h.id.value());
  node.set_state(is_up ? pb::NODE_READY : pb::NODE_DOWN);
  node.add_backends(pb::BACKEND_QEMU);
  auto& pool = *node.add_pools();
  pool.set_name(pool_name);
  pool.set_size_bytes(limits::GiB);
  pool.set_problem_ms(failed_ms);
  if (failed_ms != 0) pool.set_problem("its drive has failed");
  return node;
}

}  // namespace

// --- faults

void world::strike_drive(fault what, host& where, us lasts) {
  if (what == fault::bad_block)
    for (auto left = chance.between(1, 4); left > 0; --left) {
      const auto cell = chance.below(cells);
      where.file.bad[cell] = where.file.cached[cell];
    }
  if (what == fault::write_lost) lose_a_write(where);
  if (what == fault::sync_fails) where.fails_once = true;
  if (what == fault::drive_full) where.broken_until = now_ + 4 * lasts;
  if (what == fault::truncated) {
    where.kill_all();
    after(lasts, [this, &where] {
      if (where.daemon == 0 && !where.vm && has_other_proven_replica(where)) where.shorten_file();
      restart_host(where, false);
    });
  }
  if ((what != fault::drive_dies && what != fault::drive_hangs) || where.drive_failed) return;
  where.fail_drive(what == fault::drive_hangs);
  after(what == fault::drive_hangs ? 8 * lasts : 2 * lasts, [this, &where] {
    if (!is_healed) mend_drive(where);
  });
}

/// The host is rebooted, with the same drive or a new one.
void world::mend_drive(host& where) {
  if (!where.drive_failed) return;
  where.kill_all();
  where.drive_failed = false;
  const bool is_new = chance.one_in(2) && has_other_proven_replica(where);
  note("host %d: its drive is %s", int(where.id.value()), is_new ? "replaced" : "back");
  if (is_new) where.file = replica_file(cells);
  restart_host(where, false);
}

/// The drive returns what a cell held at the last verification, although it was written since.
void world::lose_a_write(host& where) {
  const auto cell = chance.below(cells);
  if (at_last_mark.empty() || where.file.cached[cell] == at_last_mark[cell]) return;
  where.file.flaws[cell] = {.of = where.file.cached[cell], .noise = ++last_noise_};
  looks_like_[last_noise_] = at_last_mark[cell];
  rotted_.insert(cell / cells_per_range);
}

/// A source that has lost a write looks equal to a replica that has missed it, so a
/// resynchronisation skips the cell. Returns true if the replica has got that damage, which
/// verification must find.
bool world::inherits_lost_write(node_id id, std::size_t cell, record written) {
  auto& file = at(id).file;
  for (const auto& h : hosts) {
    const auto flaw = h->file.flaws.find(cell);
    if (h->id == id || flaw == h->file.flaws.end() || flaw->second.of != written) continue;
    const auto old = looks_like_.find(flaw->second.noise);
    if (old == looks_like_.end() || old->second != file.cached[cell]) continue;
    file.cached[cell] = file.durable[cell] = written;
    file.flaws[cell] = flaw->second;
    return true;
  }
  return false;
}

replication::block_sum world::sum_of(const std::vector<record>& range) const {
  std::uint64_t sum = 0;
  for (const auto r : std::span{range}.first(cells_per_range)) {
    const auto old = looks_like_.find(r >> noise_shift);
    sum = (sum ^ (old == looks_like_.end() ? r : old->second)) * 0x9E3779B97F4A7C15ULL;
    sum ^= sum >> 29;
    ++sum;
  }
  return sum | 1;
}

void host::fail_drive(bool does_hang) {
  drive_failed = true;
  hangs = does_hang;
  reported_failed_at = world_.now() + world_.chance.between(100, 5'000) * ms;
  power_lost = world_.now();
  file.lose_power(world_.chance);
}

void host::shorten_file() {
  world_.note("host %d: its file has lost its end", int(id.value()));
  auto mark = file.stamp;
  auto content = file.cached;
  std::fill(content.begin() + std::ssize(content) / 2, content.end(), 0);
  file = replica_file(world_.cells);
  file.cached = file.durable = content;
  if (mark.status != replication::stamp::condition::none)
    mark.status = replication::stamp::condition::shortened;
  file.stamp = mark;
}

// --- placement

void world::migrate_from_failed_drive(pb::Vm& vm) {
  if (is_in_sync_on(vm, node_id{vm.move_to()})) return;
  vm.clear_move_to();
  for (const auto& c : vm.disks(0).copies()) {
    if (!o.moves || !is_in_sync(c) || !at(node_id{c.node()}).is_up()) continue;
    vm.set_move_to(c.node());
    vm.mutable_moving()->Clear();
    vm.mutable_moving()->set_live(true);
    vm.mutable_moving()->set_else_cold(true);
  }
}

bool host::has_unavailable_pool() const {
  return drive_failed && world_.now() >= reported_failed_at;
}

void cluster::use_pools(pb::Vm& vm) {
  vm.mutable_spec()->set_backend(pb::BACKEND_QEMU);
  vm.mutable_spec()->set_disk_bytes(limits::MiB);
  vm.mutable_disks(0)->set_bytes(limits::MiB);
  vm.mutable_disks(0)->set_pool(pool_name);
  update_pools_in_spec(vm);
}

void cluster::update_inventory() {
  nodes_.level = limits::level;
  for (const auto& h : world_.hosts) {
    const bool is_up = lease_ends_[h->id.value() - 1] > world_.now();
    const auto failed_ms = h->has_unavailable_pool() ? std::int64_t(h->reported_failed_at / ms) : 0;
    const auto* known = nodes_.find(h->id);
    if (known != nullptr && state::is_healthy(*known->info) == is_up &&
        known->info->pools(0).problem_ms() == failed_ms)
      continue;
    state::node_usage usage;
    usage.id = h->id;
    usage.info = std::make_shared<const pb::Node>(node_of(*h, is_up, failed_ms));
    usage.capacity = state::resources::of_disk(pool_name, limits::GiB);
    nodes_.nodes.put(std::move(usage));
  }
}

std::optional<pb::CopyPlace> cluster::wanted_by_product(us replaced_after) {
  update_inventory();
  const auto is_long_down = [&](node_id node) {
    return world_.now() - away_since_[node.value() - 1] > replaced_after;
  };
  const auto wanted = state::replicas_wanted(
      nodes_, latest().vm,
      {std::int64_t(world_.now() / ms), std::int64_t(replaced_after / ms), is_long_down});
  if (wanted && wanted->drop() != 0) world_.check_drop(world_.at(node_id{wanted->drop()}));
  return wanted;
}

// --- checks

/// The cluster may only rely on what it has been told.
void world::check_drop(const host& dropped) const {
  const auto& vm = state.latest().vm;
  const auto& own = *replica_on(vm, dropped.id);
  if (!is_in_sync(own) && own.stamp() == 0) return;  // it was never complete
  std::vector<const host*> left;
  for (const auto& c : vm.disks(0).copies())
    if (const auto& h = at(node_id{c.node()});
        &h != &dropped && is_in_sync(c) && !h.has_unavailable_pool())
      left.push_back(&h);
  const bool makes_room = vm.disks(0).copies_size() > 3 && !left.empty();
  if (left.size() < vm.spec().copies() && !makes_room)
    throw failure(keeps_last_copy,
                  "the replica on host " + std::to_string(dropped.id.value()) +
                      " goes before its replacement is usable: " + describe_state());
  for (const auto& d : vm.disks(0).differences()) {
    const auto is_intact = [&](const host* h) { return !h->file.has_flaw_in(d.block()); };
    if (d.damaged() != dropped.id.value() && is_intact(&dropped) &&
        std::ranges::none_of(left, is_intact))
      throw failure(keeps_last_copy, "host " + std::to_string(dropped.id.value()) +
                                         " has the only intact range " + std::to_string(d.block()));
  }
}

/// Repairs until nothing differs. Damage that the checksums do not explain takes the user's choice.
void world::repair_everything() {
  for (int round = 0; round == 0 || state.latest().vm.disks(0).differs(); ++round) {
    if (round == 8) throw failure("a repair makes replicas equal", describe_state());
    chooses_source = round > 1;
    verify_to_end(true);
  }
  chooses_source = false;
}

void world::check_damage_is_repaired() {
  repair_everything();
  verify_to_end(true);  // the stored checksums are now those of equal replicas
  guest_writes = false;
  pass(lag + 3 * second);
  verify_to_end(true);
  const auto replicas = proven_replicas();
  std::vector<std::vector<record>> before;
  for (const auto* h : replicas) before.push_back(h->file.read(0, cells));
  // Each replica is damaged in a range of its own, and cannot read another.
  for (std::size_t i = 0; i < replicas.size(); ++i) {
    auto& file = at(replicas[i]->id).file;
    const auto cell = cells - 1 - 2 * i * cells_per_range;
    file.flaws[cell] = {.of = file.cached[cell], .noise = ++last_noise_};
    file.bad[cell - cells_per_range] = file.cached[cell - cells_per_range];
    rotted_.insert(cell / cells_per_range);
  }
  verify_to_end(false);
  if (!std::ranges::all_of(state.latest().vm.disks(0).copies(), &pb::Disk::Copy::damaged))
    throw failure("verification names the damaged replica", describe_state());
  const auto outs = counts.outs;
  ask_to_verify(false, true);
  until([this] { return !state.latest().vm.has_verifying(); }, 600 * second, "verification ends");
  for (std::size_t i = 0; i < replicas.size(); ++i)
    if (const auto& file = replicas[i]->file;
        file.read(0, cells) != before[i] || !file.can_read(0, cells) || counts.outs != outs)
      throw failure("known damage is repaired",
                    "on host " + std::to_string(replicas[i]->id.value()));
  verify_to_end(false);
  guest_writes = true;
}

/// The other replica has the only readable copy of a block when the guest crashes.
void world::check_bad_block_after_crash() {
  auto& writer = at(node_id{state.latest().vm.node()});
  guest_writes = false;
  pass(3 * second);
  const auto cell = chance.below(cells);
  writer.file.bad[cell] = writer.file.cached[cell];
  writer.file.periods.clear();  // so that everything is compared
  const auto starts = counts.starts;
  writer.vm->kill_guest();
  until([&] { return counts.starts > starts && is_healthy_and_in_sync(); }, 300 * second,
        "an unreadable block is rewritten");
  repair_everything();  // a change map may have spared the comparison of that block
  guest_writes = true;
}

void world::check_drives() {
  const auto is_settled = [this] {
    const auto& vm = state.latest().vm;
    return is_healthy_and_in_sync() && vm.disks(0).copies_size() == int(vm.spec().copies());
  };
  repair_everything();
  until(is_settled, 300 * second, "the VM and its replicas recover");
  pass(10 * second);  // let delayed proposals arrive
  until(is_settled, 300 * second, "the VM and its replicas recover");
  if (lag == 0) check_damage_is_repaired();
  if (lag == 0) check_bad_block_after_crash();
  if (hosts.size() == state.latest().vm.spec().copies() || lag != 0) return;
  const auto replicas = proven_replicas();
  auto& victim = at(replicas[chance.below(replicas.size())]->id);
  const bool runs_the_vm = victim.vm != nullptr;
  const auto starts = counts.starts + counts.arrivals;
  if (runs_the_vm || chance.one_in(2))
    victim.fail_drive(false);
  else
    victim.broken_until = UINT64_MAX;
  const auto is_elsewhere = [&] { return counts.starts + counts.arrivals > starts; };
  if (runs_the_vm) until(is_elsewhere, (o.moves ? 120 : 15) * second, "the VM outlives its drive");
  until([&] { return is_settled() && replica_on(state.latest().vm, victim.id) == nullptr; },
        300 * second, "an unusable replica is replaced");
}

}  // namespace blixard::sim::disks
