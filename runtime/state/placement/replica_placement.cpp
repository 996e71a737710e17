#include "runtime/state/placement/replica_placement.hpp"

#include <algorithm>
#include <cmath>
#include <string_view>
#include <tuple>
#include <vector>

#include "messages/check.hpp"
#include "messages/domain/labels.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/limits.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/replicas.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/placement/feasibility.hpp"
#include "runtime/state/placement/mobility.hpp"
#include "runtime/state/placement/scoring.hpp"

namespace blixard::state {
namespace {

/// The maximum number of candidates to compare. This code runs inside `apply`, and a cluster may
/// have thousands of nodes.
constexpr std::size_t candidates_max = 64;

/// Calls `f(node)` for each node until it returns false. Starts at a position derived from `seed`
/// and wraps around, so that each VM starts at a different node.
template <class F>
void for_each_in_turn(const inventory& in, std::uint64_t seed, F&& f) {
  const auto members = std::max<std::uint64_t>(1, in.nodes.size());
  const node_id begin{1 + seed % members};
  bool more = true;
  in.nodes.for_each_from(begin, [&](const node_usage& n) { return more = f(n); });
  if (more)
    in.nodes.for_each_from(node_id{}, [&](const node_usage& n) { return n.id < begin && f(n); });
}

/// A set-aside file of this disk may be newer than the current replicas, so it must never be
/// overwritten. If the node's list is full, the file may be missing from it; any node on which the
/// VM once ran is then assumed to have one.
bool keeps_file_of(const pb::Node& node, const pb::Vm& vm) {
  const auto& traces = vm.traces();
  if (static_cast<std::size_t>(node.kept_size()) >= limits::kept_files_max &&
      std::find(traces.begin(), traces.end(), node.id()) != traces.end())
    return true;
  return std::ranges::any_of(node.kept(), [&](const pb::KeptFiles& files) {
    return std::ranges::any_of(vm.disks(),
                               [&](const pb::Disk& disk) { return disk.id() == files.id(); });
  });
}

/// Returns the requirements for a node to store the disk and to run the VM later. CPUs, memory,
/// ports and pinning are omitted: they are checked when the VM is placed there.
pb::VmSpec replica_requirements(const pb::VmSpec& spec) {
  pb::VmSpec out;
  out.set_tenant(spec.tenant());
  out.set_backend(pb::BACKEND_QEMU);
  out.set_tpm(spec.tpm());
  *out.mutable_qemu() = spec.qemu();
  out.set_cpu(spec.cpu());
  out.set_firmware(spec.firmware());
  out.set_disk_bytes(disk_bytes_of(spec));
  *out.mutable_placement()->mutable_constraints() = spec.placement().constraints();
  return out;
}

bool has_left(const inventory& in, const pb::Disk::Copy& copy) {
  const auto* n = in.find(node_id{copy.node()});
  return n == nullptr || n->info->state() == pb::NODE_LEFT;
}

/// Determines whether a VM has too few or too many replicas, and which one to remove.
class replica_plan {
 public:
  replica_plan(const inventory& in, const pb::Vm& vm)
      : in_(in), vm_(vm), wanted_(vm.spec().copies() + (vm.move_to() != 0 ? 1 : 0)) {
    for (const auto& c : vm.disks(0).copies()) {
      if (!stays(c)) continue;
      ++staying_;
      if (is_in_sync(c)) ++in_sync_;
    }
  }

  [[nodiscard]] bool needs_another_replica() const noexcept {
    return staying_ < vm_.spec().copies();
  }
  /// Returns a replica that can be removed without leaving too few in sync, or null. It prefers a
  /// replica on a draining node, then one that is out of date, then one on a node that the VM has
  /// left.
  [[nodiscard]] const pb::Disk::Copy* removable_replica() const {
    const pb::Disk::Copy* out = nullptr;
    for (const auto& c : vm_.disks(0).copies())
      if (can_remove(c) && (out == nullptr || rank(c) > rank(*out))) out = &c;
    return out;
  }

 private:
  /// The replicas on the VM's node and on its migration target are never removed here.
  [[nodiscard]] bool is_in_use(const pb::Disk::Copy& c) const noexcept {
    return c.node() == vm_.node() || c.node() == vm_.move_to();
  }
  [[nodiscard]] bool stays(const pb::Disk::Copy& c) const {
    const auto* n = in_.find(node_id{c.node()});
    return is_in_use(c) || n == nullptr || !n->info->draining();
  }
  [[nodiscard]] bool can_remove(const pb::Disk::Copy& c) const {
    if (is_in_use(c)) return false;
    if (!stays(c)) return in_sync_ >= vm_.spec().copies();
    return staying_ > wanted_ && (!is_in_sync(c) || in_sync_ > wanted_);
  }
  [[nodiscard]] std::tuple<bool, bool, std::ptrdiff_t> rank(const pb::Disk::Copy& c) const {
    const auto& traces = vm_.traces();
    const auto left = std::find(traces.begin(), traces.end(), c.node());
    return {!stays(c), !is_in_sync(c), left == traces.end() ? -1 : left - traces.begin()};
  }

  const inventory& in_;
  const pb::Vm& vm_;
  const std::uint32_t wanted_;
  std::uint32_t staying_ = 0;
  std::uint32_t in_sync_ = 0;  // the staying replicas that are in sync
};

/// Moves the best candidate that allows live migration to the front. It is not moved ahead of a
/// node with a smaller anti-affinity penalty; each penalty lowers the score by at least 1.
void prefer_live(const inventory& in, const pb::Vm& vm, plan_options options, pb::Decision& out) {
  options.listed_max = SIZE_MAX;
  options.rejected_max = 0;
  const auto all = plan(in, vm.spec(), options);
  const auto live = std::ranges::find_if(all.candidates(), [&](const pb::NodeScore& c) {
    return can_migrate_live(in, vm, node_id{c.node()});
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

}  // namespace

node_id node_for_replica(const inventory& in, const pb::Vm& vm) {
  const auto spec = replica_requirements(vm.spec());
  request wanted = make_request(in, spec, {});
  const bool is_only_a_disk = vm.spec().name().empty();
  if (in.level >= boot_own_image_level && (is_only_a_disk || !boots_default_guest(vm.spec())))
    wanted.needs_guest = false;
  std::vector<std::string_view> zones;
  for (const auto& copy : vm.disks(0).copies())
    if (const auto* n = in.find(node_id{copy.node()}))
      zones.push_back(zone_of(*n->info, zone_label));
  const auto& traces = vm.traces();
  node_id best;
  std::tuple<bool, bool, std::int64_t> best_score;
  std::size_t candidates = 0;
  for_each_in_turn(in, vm.created_index(), [&](const node_usage& n) {
    if (replica_on(vm, n.id) != nullptr || keeps_file_of(*n.info, vm) ||
        !find_objections(wanted, n, nullptr))
      return true;
    const auto free =
        n.capacity.disk_bytes - std::min(n.capacity.disk_bytes, n.allocated.disk_bytes);
    const std::tuple score{
        std::ranges::find(zones, zone_of(*n.info, zone_label)) == zones.end(),
        // Avoid nodes with old files of the VM, which may be the last copy of some data.
        std::find(traces.begin(), traces.end(), n.id.value()) == traces.end(),
        n.capacity.disk_bytes == 0 ? 0 : share(free, n.capacity.disk_bytes)};
    if (!best || score > best_score) {
      best = n.id;
      best_score = score;
    }
    return ++candidates < candidates_max;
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
    CHECK(place_replica(vm, request, now_ms));
  }
}

bool replicas_can_change(const pb::Vm& vm, std::uint32_t level) noexcept {
  return vm.phase() == pb::PHASE_RUNNING ||
         (vm.phase() == pb::PHASE_PAUSED && level >= drains_level);
}

std::optional<pb::CopyPlace> replicas_wanted(const inventory& in, const pb::Vm& vm,
                                             std::int64_t now_ms, std::int64_t timeout_ms) {
  const bool has_copies = vm.move_to() != 0 ? can_be_replicated(vm) : is_replicated(vm);
  if (!replicas_can_change(vm, in.level) || !has_copies) return std::nullopt;
  pb::CopyPlace request;
  request.set_vm(vm.id());
  request.set_generation(vm.copies_generation());
  const replica_plan plan{in, vm};
  if (const auto* removable_replica = plan.removable_replica(); removable_replica != nullptr) {
    request.set_drop(removable_replica->node());
    return request;
  }
  // The target had a replica when the migration began, but an entry already in flight removed it.
  if (const auto* target = in.find(node_id{vm.move_to()});
      target != nullptr && is_healthy(*target->info) && replica_on(vm, target->id) == nullptr) {
    request.set_add(vm.move_to());
    return request;
  }
  const node_id next = node_for_replica(in, vm);
  if (plan.needs_another_replica() && next) {
    request.set_add(next.value());
    return request;
  }
  for (const auto& c : vm.disks(0).copies()) {
    if (c.node() == vm.node() || is_in_sync(c)) continue;
    const bool waited = c.state() == pb::Disk::COPY_OUT && now_ms - c.since_ms() >= timeout_ms;
    if (!has_left(in, c) && !(waited && next)) continue;
    request.set_drop(c.node());
    return request;
  }
  return std::nullopt;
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
           (in.level >= drains_level && n->info->state() == pb::NODE_CORDONED);
  });
  const auto* from = in.find(node_id{vm.node()});
  const bool may_be_live = from != nullptr && can_ever_migrate_live(vm, *from->info, in.level);
  const auto is_cold = [&](const pb::Decision& d) {
    return may_be_live && !can_migrate_live(in, vm, node_id{d.node()});
  };
  const auto among = [&](std::span<const std::uint64_t> nodes) {
    options.locations = nodes;
    auto best = plan(in, vm.spec(), options);
    if (best.node() != 0 && is_cold(best)) prefer_live(in, vm, options, best);
    return best;
  };
  auto with_replica = locations.empty() ? pb::Decision{} : among(locations);
  if (with_replica.node() != 0 && !is_cold(with_replica)) return with_replica;
  auto out = among({});
  // Copying a whole disk is preferable to restarting the guest.
  if (with_replica.node() != 0) return out.node() != 0 && !is_cold(out) ? out : with_replica;
  if (out.node() != 0 || !vm.outgrown()) return out;
  auto with_running_spec = with_effective_spec(vm);
  with_running_spec.clear_outgrown();
  return choose_migration_target(in, with_running_spec, options);
}

}  // namespace blixard::state
