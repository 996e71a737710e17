#include "runtime/state/placement/replica_placement.hpp"

#include <algorithm>
#include <array>
#include <cmath>
#include <string_view>
#include <tuple>
#include <utility>
#include <vector>

#include "messages/check.hpp"
#include "messages/domain/drains.hpp"
#include "messages/domain/idle_disks.hpp"
#include "messages/domain/labels.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/link_faults.hpp"
#include "messages/domain/newest_replica.hpp"
#include "messages/domain/pools.hpp"
#include "messages/domain/rebuild_turns.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/limits.hpp"
#include "runtime/base/faults/injected_replication_bugs.hpp"
#include "runtime/state/core/in_place_move.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/replica_gate.hpp"
#include "runtime/state/core/replicas.hpp"
#include "runtime/state/core/usability.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/placement/feasibility.hpp"
#include "runtime/state/placement/mobility.hpp"
#include "runtime/state/placement/scoring.hpp"

namespace blixard::state {
namespace {

/// The maximum number of candidates to compare. This code runs inside `apply`, and a cluster may
/// have thousands of nodes.
constexpr std::size_t candidates_max = 64;

/// Calls `f(node)` for each node until it returns false. Starts at `begin` and wraps around.
template <class F>
void for_each_in_turn(const inventory& in, node_id begin, F&& f) {
  bool more = true;
  in.nodes.for_each_from(begin, [&](const node_usage& n) { return more = f(n); });
  if (more)
    in.nodes.for_each_from(node_id{}, [&](const node_usage& n) { return n.id < begin && f(n); });
}

/// Returns the requirements for a node to get a replica. Below replica_repair_level they include
/// some of those for running the VM.
pb::VmSpec replica_requirements(const pb::VmSpec& spec, std::uint32_t level) {
  pb::VmSpec out;
  out.set_tenant(spec.tenant());
  out.set_backend(pb::BACKEND_QEMU);
  out.set_disk_bytes(disk_bytes_of(spec));
  *out.mutable_pool_bytes() = spec.pool_bytes();
  if (level >= replica_repair_level) {
    // A VM that accepts any backend would start as a process on a node without QEMU.
    if (spec.backend() == pb::BACKEND_QEMU) out.set_backend(pb::BACKEND_AUTO);
    return out;
  }
  out.set_tpm(spec.tpm());
  *out.mutable_qemu() = spec.qemu();
  out.set_cpu(spec.cpu());
  out.set_firmware(spec.firmware());
  *out.mutable_placement()->mutable_constraints() = spec.placement().constraints();
  return out;
}

std::uint32_t configured_replicas(const pb::Vm& vm) noexcept {
  return std::max(vm.spec().copies(), 1U);
}

/// True for a detached disk that is wrapped in a VM.
bool is_only_a_disk(const pb::Vm& vm) noexcept { return vm.spec().name().empty(); }

bool has_left(const inventory& in, const pb::Disk::Copy& copy) {
  const auto* n = in.find(node_id{copy.node()});
  return n == nullptr || n->info->state() == pb::NODE_LEFT;
}

bool is_on_healthy_node(const inventory& in, const pb::Disk::Copy& copy) {
  const auto* n = in.find(node_id{copy.node()});
  return n != nullptr && is_healthy(*n->info);
}

bool is_removed_node(const inventory& in, std::uint64_t id) {
  const auto* node = in.find(node_id{id});
  return node == nullptr || node->info->removed();
}

bool is_on_removed_node(const inventory& in, const pb::Disk::Copy& copy) {
  return has_left(in, copy) || is_removed_node(in, copy.node());
}

/// Returns true if the VM's guard maintains its replicas.
bool has_guard(const pb::Vm& vm, std::uint32_t level) noexcept {
  return vm.phase() == pb::PHASE_RUNNING ||
         (vm.phase() == pb::PHASE_PAUSED && level >= drains_level);
}

/// Returns true if the VM's node, or else its first in-sync replica, cannot send data to the node.
bool is_beyond_reach(const inventory& in, const pb::Vm& vm, const pb::Node& node) {
  const auto* source = in.find(node_id{vm.node()});
  for (const auto& disk : vm.disks())
    for (const auto& c : disk.copies())
      if (source == nullptr && is_in_sync(c) && is_on_healthy_node(in, c))
        source = in.find(node_id{c.node()});
  return source != nullptr && are_apart(*source->info, node);
}

/// Returns true if the replica's pool has been unavailable for too long, or if its
/// resynchronisation has failed for that long.
bool is_stuck(const inventory& in, const pb::Vm& vm, const pb::Disk::Copy& c,
              const patience& limits) {
  const auto* n = in.find(node_id{c.node()});
  if (n == nullptr || is_expected_back(*n->info, limits.now_ms) ||
      injected(replication_bug::failing_is_kept))
    return false;
  const auto is_overdue = [&limits](std::int64_t since_ms) {
    return since_ms != 0 && limits.now_ms - since_ms >= limits.timeout_ms;
  };
  // The guards of earlier releases do not report failures.
  const bool is_left_out =
      has_guard(vm, in.level) && c.state() == pb::Disk::COPY_OUT && is_overdue(c.since_ms());
  if (in.level < damage_level) return is_left_out;
  // Shorter than the usual timeout, which allows for a reboot: this replica's node is running.
  constexpr std::int64_t unreachable_ms = 30'000;
  if (!is_in_sync(c) && is_healthy(*n->info) && limits.now_ms - c.since_ms() >= unreachable_ms &&
      is_beyond_reach(in, vm, *n->info))
    return true;
  return (is_left_out && c.percent() == 0 && c.seconds_left() == 0 && !c.has_turn()) ||
         (is_overdue(c.failing_ms()) && !waits_for_turn(c)) ||
         std::ranges::any_of(vm.disks(), [&](const pb::Disk& disk) {
           const auto* own = replica_on(disk.copies(), n->id);
           const auto* pool = own == nullptr ? nullptr : failed_pool_of(*n->info, disk, *own);
           return pool != nullptr && is_overdue(pool->problem_ms());
         });
}

/// The replicas on the VM's node and on its migration target are never removed here.
bool is_in_use(const pb::Vm& vm, const pb::Disk::Copy& c) noexcept {
  return c.node() == vm.node() || c.node() == vm.move_to();
}

bool is_in_old_pool(const pb::Disk& disk, node_id node) noexcept {
  const auto* c = replica_on(disk.copies(), node);
  return c != nullptr && c->has_move();
}

/// Whether a VM could start on a node that has its disk, from worst to best.
enum class fitness : std::uint8_t {
  never,    // the VM's settings exclude the node, or the node is too small
  not_now,  // other VMs are in the way
  fits,
};

/// Checks whether a VM could fail over to a node. The result ignores disk space and the state of
/// the node, so moving a replica never changes it. That is why repairs cannot oscillate.
class failover_check {
 public:
  failover_check(const inventory& in, const pb::Vm& vm)
      : vm_(vm), request_(make_request(in, vm.spec(), {})) {
    request_.needs.disk_bytes = 0;
    request_.needs.pools.clear();
  }

  [[nodiscard]] fitness of(const node_usage& n) const {
    const auto against = objections(n);
    if (against.empty()) return fitness::fits;
    return std::ranges::any_of(against, [&](const objection& o) { return is_lasting(n, o); })
               ? fitness::never
               : fitness::not_now;
  }
  /// Returns true if the replica is on a node that is up and that the VM could not fail over to.
  [[nodiscard]] bool is_misplaced(const pb::Disk::Copy& c) const {
    return !is_in_use(vm_, c) && is_on_healthy_node(request_.in, c) &&
           of(*request_.in.find(node_id{c.node()})) != fitness::fits;
  }
  void explain(const node_usage& n, pb::NodeReason& out) const {
    describe(request_, n, objections(n), out);
  }

 private:
  [[nodiscard]] bool is_lasting(const node_usage& n, const objection& o) const {
    using enum objection_kind;
    if (o.kind == vcpus || o.kind == memory) return o.need > o.total;
    if (o.kind != device) return o.kind != group && o.kind != port;
    const auto& has = n.info->devices();
    return std::ranges::find(has, vm_.spec().devices(o.constraint), &pb::HostDevice::name) ==
           has.end();
  }
  [[nodiscard]] std::vector<objection> objections(const node_usage& n) const {
    std::vector<objection> out;
    if (request_.in.level < replica_repair_level || is_only_a_disk(vm_)) return out;
    find_objections(request_, n, &out);
    // The VM is counted on one node, where it would be in its own way. That reservation moves with
    // the replica, so other VMs must not displace the replica either.
    const bool is_reserved = n.id == reserved_node_of(vm_);
    std::erase_if(out, [&](const objection& o) {
      return o.kind == objection_kind::state || (is_reserved && !is_lasting(n, o));
    });
    return out;
  }

  const pb::Vm& vm_;
  request request_;
};

/// Determines whether a VM has too few or too many replicas, and which one to remove.
class replica_plan {
 public:
  replica_plan(const inventory& in, const pb::Vm& vm, const patience& limits)
      : in_(in), vm_(vm), wanted_(configured_replicas(vm) + (vm.move_to() != 0 ? 1 : 0)) {
    for (const auto& c : vm.disks(0).copies()) {
      const auto* n = in.find(node_id{c.node()});
      const bool is_evicted = is_on_removed_node(in, c) || evicts_replicas(*n->info) || c.leaving();
      const node_id node{c.node()};
      const auto now = usability_of(in, vm, node);
      const bool is_lost =
          (limits.is_long_down && limits.is_long_down(node)) || is_stuck(in, vm, c, limits);
      const bool is_pinned = c.node() == vm.spec().placement().node() && !is_evicted;
      const bool is_abandoned =
          is_lost && now == pb::Disk::POOL_UNAVAILABLE && can_leave_node(vm, in.level);
      all_.push_back({.copy = &c,
                      .stays = !is_lost && (is_in_use(vm, c) || !is_evicted),
                      .is_needed = (is_in_use(vm, c) && !is_abandoned) || is_pinned ||
                                   hindrance_to_drop(in, vm, node) == hindrance::last_good_block,
                      .is_up = now < pb::Disk::POOL_UNAVAILABLE,
                      .is_usable = now == pb::Disk::USABLE});
    }
    staying_ = count([](const replica&) { return true; });
    available_ = count([](const replica& r) { return r.is_usable; });
    if (staying_ <= wanted_) return;
    const failover_check check{in, vm};
    for (auto& r : all_) r.is_misplaced = check.is_misplaced(*r.copy) || is_replaced_live(r);
    well_placed_ = count([](const replica& r) { return !r.is_misplaced; });
  }

  [[nodiscard]] bool needs_another_replica() const noexcept {
    return staying_ < configured_replicas(vm_);
  }
  /// Returns the node of a replica that can be removed without leaving too few in sync, or 0.
  [[nodiscard]] std::uint64_t surplus() const {
    return worst([this](const replica& r) { return can_remove(r); });
  }
  /// Returns the node of a replica that is being replaced and can be removed early, or 0. Used when
  /// there is no room for its replacement.
  [[nodiscard]] std::uint64_t replaceable() const {
    return worst(
        [this](const replica& r) { return !r.stays && available_ == staying_ && available_ != 0; });
  }

 private:
  struct replica {
    const pb::Disk::Copy* copy;
    bool stays;      // counts towards the wanted number
    bool is_needed;  // is never removed
    bool is_up;      // its node and its pool are
    bool is_usable;
    bool is_misplaced = false;  // set only if there are too many replicas
  };

  template <class Test>
  [[nodiscard]] std::uint32_t count(const Test& test) const {
    return static_cast<std::uint32_t>(
        std::ranges::count_if(all_, [&](const replica& r) { return r.stays && test(r); }));
  }
  template <class Test>
  [[nodiscard]] std::uint64_t worst(const Test& test) const {
    const replica* out = nullptr;
    for (const auto& r : all_)
      if (!r.is_needed && test(r) && (out == nullptr || rank(r) > rank(*out))) out = &r;
    return out == nullptr ? 0 : out->copy->node();
  }
  /// The only replica of a VM is replaced by a migration, and not by a copy that one has left.
  [[nodiscard]] bool is_replaced_live(const replica& r) const {
    return has_guard(vm_, in_.level) && awaits_live_move(vm_, node_id{r.copy->node()}) &&
           (configured_replicas(vm_) > 1 || !is_in_use(vm_, *r.copy));
  }
  [[nodiscard]] bool can_remove(const replica& r) const {
    if (has_left(in_, *r.copy)) return !is_in_sync(*r.copy) || has_readable_replica(in_, vm_);
    if (!r.stays) return available_ >= configured_replicas(vm_);
    if (staying_ <= wanted_) return false;
    if (is_in_sync(*r.copy)) return available_ - (r.is_usable ? 1 : 0) >= wanted_;
    if (available_ < (was_complete(*r.copy) ? configured_replicas(vm_) : 1)) return false;
    // Keep the replica that is being created to replace a misplaced one.
    return !r.is_up || r.is_misplaced || well_placed_ > wanted_;
  }
  /// The last criterion prefers a node that the VM has migrated from.
  [[nodiscard]] std::pair<std::array<bool, 7>, std::ptrdiff_t> rank(const replica& r) const {
    const auto& traces = vm_.traces();
    const auto left = std::find(traces.begin(), traces.end(), r.copy->node());
    const bool is_unmoved =
        in_.level >= live_move_level && std::ranges::any_of(vm_.disks(), [&](const auto& disk) {
          return is_in_old_pool(disk, node_id{r.copy->node()});
        });
    return {{!r.stays, !is_in_sync(*r.copy), !r.is_up, r.copy->damaged(), r.is_misplaced,
             is_unmoved, !was_complete(*r.copy)},
            left == traces.end() ? -1 : left - traces.begin()};
  }

  const inventory& in_;
  const pb::Vm& vm_;
  const std::uint32_t wanted_;
  std::vector<replica> all_;
  std::uint32_t staying_ = 0;
  std::uint32_t available_ = 0;    // the staying replicas that are usable
  std::uint32_t well_placed_ = 0;  // the staying replicas that are not misplaced
};

pb::CopyPlace replica_request(const pb::Vm& vm, node_id add, node_id drop) {
  pb::CopyPlace out;
  out.set_vm(vm.id());
  out.set_generation(vm.copies_generation());
  out.set_add(add.value());
  out.set_drop(drop.value());
  return out;
}

/// Returns true if some node could resynchronise a new replica now.
bool can_resync(const inventory& in, const pb::Vm& vm) {
  if (!replicas_can_change(vm, in.level)) return false;
  if (!has_guard(vm, in.level)) return has_readable_replica(in, vm);
  return vm.move_to() != 0 ? can_be_replicated(vm) : is_replicated(vm);
}

pb::Vm with_running_spec(const pb::Vm& vm) {
  auto out = with_effective_spec(vm);
  out.clear_outgrown();
  return out;
}

bool may_receive_disks(const inventory& in, const pb::Vm& vm, std::uint64_t node) {
  const auto* n = in.find(node_id{node});
  return (n == nullptr || !is_beyond_reach(in, vm, *n->info)) &&
         check_gate(in, vm, replica_request(vm, node_id{node}, {})).has_value();
}

/// Chooses the best node on which the VM's disks would overwrite nothing. If there is none, the
/// choice stays, so that the refusal names the copy that is in the way.
void avoid_kept_copies(const inventory& in, const pb::Vm& vm, plan_options options,
                       pb::Decision& out) {
  if (may_receive_disks(in, vm, out.node())) return;
  options.listed_max = SIZE_MAX;
  const auto all = plan(in, vm.spec(), options);
  for (const auto& c : all.candidates())
    if (may_receive_disks(in, vm, c.node())) return out.set_node(c.node());
}

/// Moves the best candidate that allows live migration to the front. It is not moved ahead of a
/// node with a smaller anti-affinity penalty; each penalty lowers the score by at least 1.
void prefer_live(const inventory& in, const pb::Vm& vm, plan_options options, pb::Decision& out) {
  options.listed_max = SIZE_MAX;
  options.rejected_max = 0;
  const auto all = plan(in, vm.spec(), options);
  const auto live = std::ranges::find_if(all.candidates(), [&](const pb::NodeScore& c) {
    return can_migrate_live(in, vm, node_id{c.node()}) && may_receive_disks(in, vm, c.node());
  });
  if (live == all.candidates().end() ||
      std::floor(live->score()) < std::min(std::floor(all.candidates(0).score()), 0.0))
    return;
  out.set_node(live->node());
  auto& listed = *out.mutable_candidates();
  if (listed.empty()) return;
  const auto place = std::min<std::ptrdiff_t>(live - all.candidates().begin(), listed.size() - 1);
  listed[static_cast<int>(place)] = *live;
  std::rotate(listed.pointer_begin(), listed.pointer_begin() + place,
              listed.pointer_begin() + place + 1);
}

std::vector<std::uint64_t> nodes_with_worse_replicas(const inventory& in, const pb::Vm& vm) {
  std::vector<std::uint64_t> out;
  if (vm.disks().empty()) return out;
  for (const auto& c : vm.disks(0).copies())
    if (has_worse_replica(in, vm, node_id{c.node()})) out.push_back(c.node());
  return out;
}

/// Those nodes rank last, so if one of them was chosen, there is no other.
void reject_damaged_targets(const inventory& in, const pb::Vm& vm, pb::Decision& out) {
  auto& listed = *out.mutable_candidates();
  for (auto c = listed.begin(); c != listed.end();) {
    if (!would_migrate_to_damage(in, vm, node_id{c->node()})) {
      ++c;
      continue;
    }
    auto& rejected = *out.add_rejected();
    rejected.set_node(c->node());
    *rejected.add_why() = make_reason(reason::HAS_DAMAGED_REPLICA, {c->node()});
    out.set_fitting(out.fitting() - 1);
    c = listed.erase(c);
  }
  if (would_migrate_to_damage(in, vm, node_id{out.node()})) out.clear_node();
}

}  // namespace

node_id node_for_replica(const inventory& in, const pb::Vm& vm, const node_test& is_excluded) {
  const auto spec = replica_requirements(vm.spec(), in.level);
  request wanted = make_request(in, spec, {});
  if (in.level >= replica_repair_level ||
      (in.level >= boot_own_image_level && (is_only_a_disk(vm) || !boots_default_guest(vm.spec()))))
    wanted.needs_guest = false;
  const auto pool = main_pool_of(wanted.needs);
  const failover_check check{in, vm};
  std::vector<std::string_view> zones;
  for (const auto& copy : vm.disks(0).copies())
    if (const auto* n = in.find(node_id{copy.node()}))
      zones.push_back(zone_of(*n->info, zone_label));
  const auto& traces = vm.traces();
  const bool is_in_trash = in.level >= replica_repair_level && vm.has_trashing();
  const node_id pinned{in.level >= replica_repair_level ? vm.spec().placement().node() : 0};
  // Each VM starts at a different node.
  const node_id begin{1 + vm.created_index() % std::max<std::uint64_t>(1, in.nodes.size())};
  node_id best;
  std::tuple<fitness, std::int64_t, bool, bool, bool, std::int64_t> best_score;
  std::size_t candidates = 0;
  const bool is_rebuilt = moves_in_place(vm) && lacks_redundancy(vm, vm.disks(0));
  for_each_in_turn(in, pinned ? pinned : begin, [&](const node_usage& n) {
    if (replica_on(vm, n.id) != nullptr || hindrance_to_add(in, vm, n.id) != hindrance::none ||
        (is_in_trash && n.info->trash_size() >= node_trash_max) ||
        (is_rebuilt && has_old_files(*n.info, vm)) || is_beyond_reach(in, vm, *n.info) ||
        !find_objections(wanted, n, nullptr) || (is_excluded && is_excluded(n.id)))
      return true;
    const auto size = n.capacity.in_pool(pool);
    const auto free = size - std::min(size, n.allocated.in_pool(pool));
    const auto fit = check.of(n);
    const std::tuple score{
        fit, -handicap_of(in, vm.spec(), *n.info),
        std::ranges::find(zones, zone_of(*n.info, zone_label)) == zones.end(),
        // Avoid nodes with old files of the VM, which may be the last copy of some data.
        std::find(traces.begin(), traces.end(), n.id.value()) == traces.end(),
        !trash_objection(in, n, wanted.needs), size == 0 ? 0 : share(free, size)};
    if (!best || score > best_score) {
      best = n.id;
      best_score = score;
    }
    // The few nodes that the VM's settings allow must not be missed.
    return (fit == fitness::never && !pinned) || ++candidates < candidates_max;
  });
  return best;
}

void add_replicas(const inventory& in, pb::Vm& vm, std::int64_t now_ms) {
  if (!is_replicated(vm)) return;
  while (static_cast<std::uint32_t>(vm.disks(0).copies_size()) < vm.spec().copies()) {
    pb::CopyPlace request;
    request.set_generation(vm.copies_generation());
    request.set_add(node_for_replica(in, vm).value());
    if (request.add() == 0) break;
    CHECK(place_replica(vm, request, now_ms, in));
  }
}

std::vector<std::uint64_t> preferred_locations(const inventory& in, const pb::Vm& vm,
                                               plan_options options) {
  auto all = locations_of(vm, in);
  if (in.level >= rescue_level && has_readable_replica(in, vm) && !is_newest_replica_unknown(vm))
    std::erase_if(all, [&](std::uint64_t node) {  // their files are lost
      return usability_of(in, vm, node_id{node}) == pb::Disk::OUT_OF_DATE;
    });
  auto undamaged = all;
  std::erase_if(undamaged, [&](std::uint64_t node) {
    return usability_of(in, vm, node_id{node}) == pb::Disk::DAMAGED;
  });
  if (undamaged.empty() || undamaged.size() == all.size()) return all;
  options.locations = undamaged;
  const bool fits_undamaged = plan(in, vm.spec(), options).node() != 0 ||
                              (in.level >= early_repair_level && vm.outgrown() &&
                               plan(in, with_effective_spec(vm).spec(), options).node() != 0);
  return fits_undamaged ? undamaged : all;
}

bool replicas_can_change(const pb::Vm& vm, std::uint32_t level) noexcept {
  return has_guard(vm, level) || (level >= replica_repair_level && has_idle_disks(vm, level));
}

bool has_stuck_target(const inventory& in, const pb::Vm& vm, const patience& limits) {
  const auto* target = replica_on(vm, node_id{vm.move_to()});
  return target != nullptr && is_stuck(in, vm, *target, limits);
}

std::optional<pb::CopyPlace> replica_count_change(const inventory& in, const pb::Vm& vm,
                                                  const patience& limits) {
  const replica_plan plan{in, vm, limits};
  if (const node_id surplus{plan.surplus()}) return replica_request(vm, {}, surplus);
  // The target had a replica when the migration began, but an entry already in flight removed it.
  if (const auto* target = in.find(node_id{vm.move_to()});
      target != nullptr && is_healthy(*target->info) && replica_on(vm, target->id) == nullptr)
    return replica_request(vm, target->id, {});
  const node_id next = plan.needs_another_replica() ? node_for_replica(in, vm) : node_id{};
  if (!next) return std::nullopt;
  if (static_cast<std::uint32_t>(vm.disks(0).copies_size()) <= replicas_max)
    return replica_request(vm, next, {});
  if (const node_id replaced{plan.replaceable()}) return replica_request(vm, {}, replaced);
  return std::nullopt;
}

std::optional<pb::CopyPlace> replicas_wanted(const inventory& in, const pb::Vm& vm,
                                             const patience& limits) {
  return can_resync(in, vm) ? replica_count_change(in, vm, limits) : std::nullopt;
}

std::optional<pb::CopyPlace> with_check_first(const inventory& in, const pb::Vm& vm,
                                              std::optional<pb::CopyPlace> wanted) {
  if (wanted && hindrance_to_drop(in, vm, node_id{wanted->drop()}) == hindrance::not_replaced) {
    wanted->set_verify(true);
    wanted->clear_drop();
    return vm.verifying().may_be_alone() ? std::nullopt : wanted;
  }
  if (!wanted || in.level < damage_level || has_guard(vm, in.level)) return wanted;
  const auto* dropped = replica_on(vm, node_id{wanted->drop()});
  if (dropped == nullptr || has_left(in, *dropped) || !was_complete(*dropped)) return wanted;
  if (vm.disks(0).check() != wanted->generation() || wanted->generation() == 0) {
    wanted->set_check(true);
    wanted->clear_drop();
    return wanted;
  }
  const bool is_confirmed = std::ranges::any_of(vm.disks(0).copies(), [&](const auto& c) {
    return &c != dropped && c.checked() == wanted->generation() &&
           is_readable(usability_of(in, vm, node_id{c.node()}));
  });
  return is_confirmed ? wanted : std::nullopt;
}

std::optional<pb::CopyPlace> replica_relocation(const inventory& in, const pb::Vm& vm) {
  if (in.level < replica_repair_level || vm.move_to() != 0 || !can_resync(in, vm) ||
      has_extra_replica(vm))
    return std::nullopt;
  const failover_check check{in, vm};
  if (std::ranges::none_of(vm.disks(0).copies(),
                           [&](const auto& c) { return check.is_misplaced(c); }) ||
      (vm.desired() == pb::DESIRED_STOPPED && !node_without_failover(in, vm)))
    return std::nullopt;
  const node_id next = node_for_replica(in, vm);
  if (!next || check.of(*in.find(next)) != fitness::fits) return std::nullopt;
  return replica_request(vm, next, {});
}

bool has_room_for_replica(const inventory& in, const pb::Vm& vm, node_id node) {
  const auto* n = in.find(node);
  if (n == nullptr || replica_on(vm, node) != nullptr ||
      hindrance_to_add(in, vm, node) != hindrance::none)
    return false;
  const auto spec = replica_requirements(vm.spec(), in.level);
  request wanted = make_request(in, spec, {});
  wanted.needs_guest = false;
  return find_objections(wanted, *n, nullptr);
}

bool could_fail_over_to(const inventory& in, const pb::Vm& vm, node_id node) {
  return failover_check{in, vm}.of(*in.find(node)) == fitness::fits;
}

bool suits_replica(const inventory& in, const pb::Vm& vm, node_id node) {
  return has_room_for_replica(in, vm, node) && could_fail_over_to(in, vm, node);
}

node_id node_for_first_replica(const inventory& in, const pb::Vm& vm, node_id preferred,
                               bool counts_trash) {
  if (!is_only_a_disk(vm)) {
    const plan_options options{.listed_max = 1, .rejected_max = 0, .counts_trash = counts_trash};
    if (fits(in, vm.spec(), preferred, options)) return preferred;
    if (const node_id best{plan(in, vm.spec(), options).node()}) return best;
  }
  return has_room_for_replica(in, vm, preferred) ? preferred : node_for_replica(in, vm);
}

bool begin_replica_move(const inventory& in, pb::Vm& vm, node_id from, node_id to,
                        std::int64_t now_ms) {
  if (!place_replica(vm, replica_request(vm, to, {}), now_ms, in)) return false;
  for (auto& disk : *vm.mutable_disks())
    for (auto& copy : *disk.mutable_copies())
      if (copy.node() == from.value()) copy.set_leaving(true);
  return true;
}

bool has_settled_replicas(const inventory& in, const pb::Vm& vm) {
  const bool is_only_stored =
      in.level >= workflows_level && vm.node() == 0 && can_be_replicated(vm);
  return (is_replicated(vm) || is_only_stored) && vm.move_to() == 0 && can_resync(in, vm) &&
         std::cmp_equal(vm.disks(0).copies_size(), configured_replicas(vm)) &&
         std::ranges::all_of(vm.disks(0).copies(), [&](const auto& c) {
           return usability_of(in, vm, node_id{c.node()}) == pb::Disk::USABLE && !c.leaving();
         });
}

bool awaits_live_move(const pb::Vm& vm, node_id node) noexcept {
  return std::ranges::any_of(vm.disks(), [node](const pb::Disk& disk) {
    return moves_live(disk) && is_in_old_pool(disk, node);
  });
}

bool has_old_files(const pb::Node& node, const pb::Vm& vm) {
  return std::ranges::any_of(vm.disks(), [&](auto& d) { return awaits_removal(node, d.id()); });
}

bool has_extra_replica(const pb::Vm& vm) noexcept {
  return !vm.disks().empty() &&
         static_cast<std::uint32_t>(vm.disks(0).copies_size()) > configured_replicas(vm);
}

void show_misplaced_replicas(const inventory& in, pb::Vm& vm) {
  if (!is_replicated(vm) || vm.desired() == pb::DESIRED_DELETED) return;
  const failover_check check{in, vm};
  for (const auto& c : vm.disks(0).copies())
    if (check.is_misplaced(c)) check.explain(*in.find(node_id{c.node()}), *vm.add_misplaced());
}

node_id node_without_failover(const inventory& in, const pb::Vm& vm) {
  if (!is_replicated(vm)) return {};
  const failover_check check{in, vm};
  for (const auto& c : vm.disks(0).copies())
    if (check.is_misplaced(c) && check.of(*in.find(node_id{c.node()})) == fitness::never)
      return node_id{c.node()};
  return {};
}

bool has_replica_to_explain(const inventory& in, const pb::Vm& vm) {
  if (std::ranges::any_of(vm.traces(), [&](auto id) { return is_removed_node(in, id); }))
    return true;
  return std::ranges::any_of(vm.disks(), [&](const pb::Disk& disk) {
    return std::ranges::any_of(disk.copies(), [&](const auto& c) {
      return c.has_move() || is_on_removed_node(in, c) ||
             usability_of(in, disk, c) != pb::Disk::USABLE;
    });
  });
}

void show_removed_replicas(const inventory& in, pb::Disk& disk) {
  for (auto& c : *disk.mutable_copies()) {
    c.set_removed(is_on_removed_node(in, c));
    if (in.level >= damage_level) c.set_usability(usability_of(in, disk, c));
  }
}

void show_removed_replicas(const inventory& in, pb::Vm& vm) {
  for (auto& disk : *vm.mutable_disks()) show_removed_replicas(in, disk);
  // Nobody can list or delete the leftover files of a removed node, unless it joins again.
  auto& traces = *vm.mutable_traces();
  traces.erase(std::remove_if(traces.begin(), traces.end(),
                              [&](auto id) { return is_removed_node(in, id); }),
               traces.end());
}

bool explains_migration(const inventory& in, const pb::Vm& vm, const pb::VmExplain& q) {
  const auto* node = in.find(node_id{vm.node()});
  return node != nullptr && (q.elsewhere() || node->info->draining());
}

pb::Decision choose_migration_target(const inventory& in, const pb::Vm& vm, plan_options options) {
  options.leaves = node_id{vm.node()};
  auto locations = locations_of(vm, in);
  std::erase_if(locations, [&](std::uint64_t home) {  // skip cordoned nodes
    const auto* n = in.find(node_id{home});
    return home == vm.node() || n == nullptr || n->info->cordoned() ||
           (in.level >= drains_level && n->info->state() == pb::NODE_CORDONED) ||
           has_worse_replica(in, vm, node_id{home});
  });
  const auto damaged = nodes_with_worse_replicas(in, vm);
  if (!damaged.empty()) options.avoid = damaged;
  const auto* from = in.find(node_id{vm.node()});
  const bool may_be_live = from != nullptr && can_ever_migrate_live(vm, *from->info, in.level);
  const auto is_cold = [&](const pb::Decision& d) {
    return may_be_live && !can_migrate_live(in, vm, node_id{d.node()});
  };
  const auto among = [&](std::span<const std::uint64_t> nodes) {
    options.locations = nodes;
    auto best = plan(in, vm.spec(), options);
    avoid_kept_copies(in, vm, options, best);
    if (best.node() != 0 && is_cold(best)) prefer_live(in, vm, options, best);
    reject_damaged_targets(in, vm, best);
    return best;
  };
  if (from != nullptr && is_draining_only_vms(*from->info) && !vm.disks().empty()) {
    locations.insert(std::ranges::lower_bound(locations, vm.node()), vm.node());  // never empty
    auto only = among(locations);
    if (only.node() != 0 || !vm.outgrown()) return only;
    return choose_migration_target(in, with_running_spec(vm), options);
  }
  auto with_replica = locations.empty() ? pb::Decision{} : among(locations);
  if (with_replica.node() != 0 && !is_cold(with_replica)) return with_replica;
  auto out = among({});
  // Copying a whole disk is preferable to restarting the guest.
  if (with_replica.node() != 0)
    return out.node() != 0 && !is_cold(out) && may_receive_disks(in, vm, out.node()) ? out
                                                                                     : with_replica;
  if (out.node() != 0 || !vm.outgrown()) return out;
  return choose_migration_target(in, with_running_spec(vm), options);
}

}  // namespace blixard::state
