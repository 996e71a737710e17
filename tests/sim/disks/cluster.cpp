#include "tests/sim/disks/cluster.hpp"

#include <algorithm>
#include <functional>
#include <string>

#include "messages/domain/newest_replica.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "runtime/disks/replication/entries.hpp"
#include "runtime/state/core/damage.hpp"
#include "runtime/state/core/migration_state.hpp"
#include "runtime/state/core/replicas.hpp"
#include "tests/sim/disks/host.hpp"
#include "tests/sim/failure.hpp"

namespace blixard::sim::disks {
namespace {

constexpr us lease = 6 * second;
constexpr us lease_margin = 2 * second;
constexpr us replaced_after = 15 * second;

void leaves_host(view& v) {
  v.vm.set_node(0);
  v.vm.clear_move_to();
  v.vm.set_generation(v.vm.generation() + 1);
  v.leaving = false;
}

}  // namespace

void cluster::begin(std::uint32_t copies) {
  copies_ = copies;
  const auto count = world_.hosts.size();
  lease_ends_.assign(count, 0);
  down_at_.assign(count, 0);
  away_since_.assign(count, 0);
  auto first = std::make_shared<view>();
  first->vm.mutable_spec()->set_copies(copies);
  auto& disk = *first->vm.add_disks();
  for (std::uint32_t n = 1; n <= copies; ++n) disk.add_copies()->set_node(n);
  if (!world_.has_disk) first->vm.clear_disks();
  if (world_.o.drives) use_pools(first->vm);
  first->vm.set_phase(pb::PHASE_RUNNING);
  views_.push_back(std::move(first));
  run_leader_work();
}

void cluster::follow(view& next) const {
  const auto& old = latest().vm;
  auto& vm = next.vm;
  if (vm.node() == 0)
    vm.clear_placed_index();
  else if (vm.node() != old.node() && vm.placed_index() == old.placed_index())
    vm.set_placed_index(views_.size());
  state::update_migration_state(&old, vm);
  vm.set_phase(pb::PHASE_RUNNING);
  if (is_leaving(vm) && !is_leaving(old)) vm.set_generation(vm.generation() + 1);
}

// --- agreement

host* cluster::leader() {
  const auto leads = [&](const host& h) {
    return h.is_up() && 2 * std::ranges::count_if(world_.hosts, [&](const auto& other) {
                          return other->is_up() && world_.reach(h, *other);
                        }) > std::ssize(world_.hosts);
  };
  if (leader_ != nullptr && leads(*leader_)) return leader_;
  leader_ = nullptr;
  for (const auto& h : world_.hosts)
    if (leader_ == nullptr && leads(*h)) leader_ = h.get();
  return leader_;
}

bool cluster::reaches_leader(const host& h) {
  const auto* const to = leader();
  return to != nullptr && h.is_up() && world_.reach(h, *to);
}

void cluster::propose(host& from, std::function<bool(view&)> change, std::uint64_t late_one_in) {
  const bool late = world_.chance.one_in(late_one_in);
  const auto delay = late ? world_.chance.between(50 * ms, 8 * second) : world_.takes(2 * ms);
  // The proposal has been sent, so it can arrive even if its sender has died.
  world_.after(delay, [this, &from, late, change = std::move(change)] {
    if (leader() == nullptr || (!late && !reaches_leader(from))) {
      if (world_.chance.one_in(2)) propose(from, change);
      return;
    }
    (void)commit(change);
    if (world_.chance.one_in(30)) propose(from, change);
  });
}

void cluster::propose(host& from, const replication::proposal& proposal) {
  world_.check_found(proposal);
  if (proposal.what == replication::change::hand_over) world_.contradict_hand_over();
  world_.maybe_strike(proposal.replica ? world_.at(proposal.replica) : from);
  propose(
      from, [this, entry = change_of(proposal, {}, from.id)](view& v) { return execute(v, entry); },
      // Delay these more often: by the time they arrive, the replica may be a different one.
      proposal.what == replication::change::in_sync     ? 8
      : proposal.what == replication::change::hand_over ? 3
                                                        : 40);
}

bool cluster::hand_over(view& v, const pb::CopiesChange& change) {
  const auto may = state::may_hand_over(v.vm, change);
  world_.note("  cluster: host %d hands the VM over to %d at %d: %s", int(change.node()),
              int(change.copy()), int(change.vm_generation()),
              may ? "done" : may.error().message.c_str());
  if (!may) return false;
  if (world_.has_disk && !is_in_sync_on(v.vm, node_id{change.copy()}))
    throw failure("a guest arrives on an in-sync replica", "host " + std::to_string(change.copy()));
  state::hand_over(v.vm, change);
  world_.follow_hand_over(world_.at(node_id{change.node()}), world_.at(node_id{change.copy()}));
  return true;
}

bool cluster::execute(view& v, const pb::CopiesChange& change) {
  if (change.what() == pb::CopiesChange::HAND_OVER) return hand_over(v, change);
  const auto name = pb::CopiesChange::What_Name(change.what());
  const bool was_in_sync = is_in_sync_on(v.vm, node_id{change.node()});
  const auto* target = replica_on(v.vm, node_id{change.copy()});
  const auto before = target != nullptr ? *target : pb::Disk::Copy{};
  const auto done = state::change_replicas(v.vm, change, std::int64_t(world_.now() / ms));
  if (change.what() != pb::CopiesChange::PROGRESS)
    world_.note("  cluster: host %d: %s %d at %d: %s", int(change.node()), name.c_str(),
                int(change.copy()), int(change.generation()),
                done ? "done" : done.error().message.c_str());
  if (!done) return false;
  ++world_.counts.decisions;
  if (change.what() == pb::CopiesChange::PROGRESS && change.verified().rewritten() != 0)
    for (auto& disk : *v.vm.mutable_disks()) state::record_repair_from_others(disk, change.node());
  if (change.what() == pb::CopiesChange::IN_SYNC && world_.o.drives)
    for (auto& disk : *v.vm.mutable_disks()) state::record_resynchronisation(disk, before, change);
  if (change.what() == pb::CopiesChange::CLOSE) world_.acknowledged.closed();
  if (change.what() == pb::CopiesChange::OUT) ++world_.counts.outs;
  if (change.what() == pb::CopiesChange::IN_SYNC) ++world_.counts.caught_up;
  if (change.what() != pb::CopiesChange::OUT || change.copy() != change.node()) return true;
  // A VM that fails over from its drive loses no write, even if replicas may lag.
  if (!change.failure().empty() && !change.diskless() && was_in_sync) world_.acknowledged.closed();
  // A guest that continues without its drive reads from the other replicas.
  for (const auto* h : world_.proven_replicas())
    if (change.diskless() && was_in_sync && h->id.value() != change.node() && h->power_lost == 0 &&
        !std::ranges::equal(h->file.cached, world_.acknowledged.all_done(), std::greater_equal{}))
      throw failure("no replica lags without the drive", "host " + std::to_string(h->id.value()));
  change.diskless() ? world_.migrate_from_failed_drive(v.vm) : leaves_host(v);
  return true;
}

bool cluster::restore_older_state() {
  const auto good = world_.proven_replicas();
  const auto from = world_.chance.below(views_.size());
  auto next = std::make_shared<view>(at(from));
  const bool any = std::ranges::any_of(
      good, [&](const host* h) { return replica_on(next->vm, h->id) != nullptr; });
  if (!any || is_newest_replica_unknown(latest().vm)) return false;
  world_.note("  cluster: restored from the state of %d entries ago", int(index() - from));
  state::mark_replicas_uncertain(next->vm, latest().vm.copies_generation() + 1'000);
  next->vm.set_generation(latest().vm.generation());
  leaves_host(*next);
  next->left_on = 0;
  next->vm.clear_verifying();
  follow(*next);
  views_.push_back(std::move(next));
  std::ranges::fill(lease_ends_, 0);
  return true;
}

// --- the leader's periodic work

void cluster::run_leader_work() {
  world_.after(100 * ms, [this] { run_leader_work(); });
  if (leader() == nullptr) return;
  renew_leases();
  declare_down();
  start_somewhere();
  cancel_migration_to_down_host();
  if (world_.has_disk) place_replicas();
}

void cluster::cancel_migration_to_down_host() {
  const auto to = latest().vm.move_to();
  if (to == 0 || lease_ends_[to - 1] > world_.now()) return;
  world_.note("  cluster: host %d is down, the VM stays", int(to));
  (void)commit([](view& v) {
    v.vm.clear_move_to();
    return true;
  });
}

void cluster::renew_leases() {
  for (std::size_t i = 0; i < world_.hosts.size(); ++i) {
    auto& h = *world_.hosts[i];
    if (!reaches_leader(h)) continue;
    away_since_[i] = world_.now();
    // A host that was declared down gets a lease only after it has applied that entry.
    if (h.applied < down_at_[i] || h.lease_until > world_.now() + lease - second) continue;
    h.lease_until = world_.now() + lease;
    lease_ends_[i] = world_.now() + lease + lease_margin;
  }
}

void cluster::declare_down() {
  const auto node = latest().vm.node();
  if (node == 0 || lease_ends_[node - 1] > world_.now()) return;
  world_.note("  cluster: host %d is down", int(node));
  (void)commit([](view& v) {
    if (!v.leaving) {
      v.left_on = v.vm.node();
      v.left_as = v.vm.placed_index();
    }
    leaves_host(v);
    return true;
  });
  down_at_[node - 1] = index();
}

void cluster::start_somewhere() {
  if (latest().vm.node() != 0 || is_stopped_) return;
  std::vector<std::uint64_t> able;
  const auto offer = [&](std::uint64_t node) {
    const auto& h = world_.at(node_id{node});
    if (reaches_leader(h) && !h.has_unavailable_pool() && lease_ends_[node - 1] > world_.now())
      able.push_back(node);
  };
  if (world_.has_disk) {
    for (const auto& c : latest().vm.disks(0).copies())
      if (is_in_sync(c)) offer(c.node());
  } else {
    for (const auto& h : world_.hosts) offer(h->id.value());
  }
  if (able.empty()) return;
  const auto node = able[world_.chance.below(able.size())];
  world_.note("  cluster: the VM is placed on host %d", int(node));
  (void)commit([node](view& v) {
    v.vm.set_node(node);
    v.vm.set_generation(v.vm.generation() + 1);
    v.left_on = 0;
    return true;
  });
}

bool cluster::give_back(const host& h, std::uint64_t stay) {
  const auto& now = latest();
  const bool is_as_it_was = now.left_on == h.id.value() && now.left_as == stay &&
                            (!world_.has_disk || is_in_sync_on(now.vm, h.id));
  if (now.vm.node() != 0 || is_stopped_ || !h.is_stalled() ||
      (!is_as_it_was && world_.o.environment_bug != mutant::back_after_use))
    return false;
  world_.note("  cluster: host %d gets the VM back", int(h.id.value()));
  lease_ends_[h.id.value() - 1] = world_.now() + lease + lease_margin;
  return commit([&](view& v) {
    v.vm.set_node(h.id.value());
    v.vm.set_generation(v.vm.generation() + 1);
    v.vm.set_placed_index(stay);
    v.left_on = 0;
    return true;
  });
}

/// Keeps the requested number of replicas on live hosts. A replica on a lost host is dropped once
/// it has a replacement.
pb::CopyPlace cluster::wanted_by_model() {
  const auto& vm = latest().vm;
  const auto& all = vm.disks(0).copies();
  const auto is_gone = [&](const pb::Disk::Copy& c) {
    return world_.now() - away_since_[c.node() - 1] > replaced_after;
  };
  const auto gone = std::ranges::count_if(all, is_gone);
  const auto surplus = all.size() - int(copies_) - (vm.move_to() != 0 ? 1 : 0);
  pb::CopyPlace place;
  place.set_generation(vm.copies_generation());
  for (const auto& c : all)
    if (c.node() != vm.node() && c.node() != vm.move_to() && surplus > 0 &&
        (gone == 0 || is_gone(c)))
      place.set_drop(c.node());
  if (place.drop() == 0 && all.size() - int(copies_) < gone)
    for (const auto& h : world_.hosts)
      if (replica_on(vm, h->id) == nullptr && reaches_leader(*h)) place.set_add(h->id.value());
  return place;
}

void cluster::place_replicas() {
  if (is_newest_replica_unknown(latest().vm)) return;
  const auto place = world_.o.drives ? wanted_by_product(replaced_after).value_or(pb::CopyPlace{})
                                     : wanted_by_model();
  if (place.drop() == 0 && place.add() == 0) return;
  (void)commit([&](view& v) {
    const auto done = state::place_replica(v.vm, place, 1);
    world_.note("  cluster: add a replica on host %d, drop the one on %d: %s", int(place.add()),
                int(place.drop()), done ? "done" : done.error().message.c_str());
    return done.has_value();
  });
}

}  // namespace blixard::sim::disks
