// Placement: chooses the node for a VM, and explains why the other nodes were rejected.
//
// It is a pure function of the inventory at one log index, the request and the options. The
// leader's planner, `apply` and `vm explain` call the same code, so they never disagree. It first
// checks feasibility, collecting every reason against a node. It then scores each feasible node, in
// integers, so that every build computes the same result:
//
//   most_available    mean free share of the resources after placement: spreads VMs
//   least_available   largest used share after placement: packs VMs
//   round_robin       the first feasible node after the one chosen last
//   manual            the named node or none
//
// If the VM has a disk, only nodes that have the disk are candidates (vm_files.hpp).
//
// A node on which a soft anti-affinity group is full ranks below all other candidates. A node that
// has given up on the VM ranks lower still.
#pragma once

#include <cstddef>
#include <cstdint>
#include <limits>
#include <span>
#include <string>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/ids.hpp"
#include "runtime/state/core/inventory.hpp"

namespace blixard::pb {
class Decision;
class Vm;
class VmSpec;
}  // namespace blixard::pb

namespace blixard::state {

struct plan_options {
  /// Ids of the nodes that gave up on the VM, oldest first. They are chosen, in that order, only if
  /// no other node fits. Must outlive the call.
  std::span<const std::uint64_t> avoid;
  /// Ids of the nodes that have the VM's disk, ascending; empty means any node. Must outlive the
  /// call.
  std::span<const std::uint64_t> locations;
  /// The node on which the VM is already counted, so that it is not counted twice; 0 if none.
  node_id resident;
  /// The node that the VM is leaving, which is not a candidate; 0 if none.
  node_id leaves;
  /// Breaks ties between equal scores: 0 orders by node id, and any other value seeds a
  /// permutation.
  std::uint64_t seed = 0;
  /// The maximum numbers of candidates and of rejected nodes to list. They affect neither the
  /// choice nor the suggested fix.
  std::size_t listed_max = std::numeric_limits<std::size_t>::max();
  std::size_t rejected_max = std::numeric_limits<std::size_t>::max();
  /// A user is creating the disks, so the space that the trash takes is not free. Only `apply` sets
  /// this, and the cached rankings do not support it.
  bool counts_trash = false;
};

/// Chooses a node for the VM. If the VM fits nowhere, `node` is 0, `rejected` has the reasons and
/// `fixes` has the cheapest remedy. Candidates are listed best first. Rejected nodes are listed by
/// id, starting with those that have the VM's disk. The spec must have its defaults filled in.
[[nodiscard]] pb::Decision plan(const inventory& in, const pb::VmSpec& spec,
                                const plan_options& options = {});

/// Re-ranks the candidates of an earlier decision against the current inventory, and drops those
/// that no longer fit. `node` is 0 if none fits. O(candidates), regardless of the inventory's size.
/// The count of fitting nodes is copied from `planned`.
[[nodiscard]] pb::Decision rerank_candidates(const inventory& in, const pb::VmSpec& spec,
                                             const pb::Decision& planned,
                                             const plan_options& options = {});

/// Returns the nodes that gave up on the VM, for plan_options::avoid. The span points into `vm`.
[[nodiscard]] std::span<const std::uint64_t> gave_up(const pb::Vm& vm) noexcept;

/// Returns true if a pending VM may be placed on the planned node now. A node that gave up on the
/// VM gets it again only after the back-off. `now_ms` comes from back_off_clock_ms().
[[nodiscard]] bool may_place(const pb::Vm& vm, node_id planned, std::int64_t now_ms) noexcept;

/// Returns the current time for checking a pending VM's back-off. The VM's timestamps come from the
/// clock of the node that gave up on it, and the planner's clock (`wall_ms`) may be behind or may
/// have been set back. The result therefore includes at least `waited_ms`, the waiting time that
/// the planner has measured itself.
[[nodiscard]] std::int64_t back_off_clock_ms(const pb::Vm& vm, std::int64_t wall_ms,
                                             std::int64_t waited_ms) noexcept;

/// Returns true if `plan` would list the node as a candidate.
[[nodiscard]] bool fits(const inventory& in, const pb::VmSpec& spec, node_id node,
                        const plan_options& options = {});

/// Encodes everything in a request that affects its placement, including the seed. Two requests
/// with equal shapes get equal decisions from equal inventories. This is the placement cache's key.
[[nodiscard]] std::string shape_of(const pb::VmSpec& spec, const plan_options& options);

/// Fills in the unset fields of the spec with the defaults of that feature level (level.hpp).
/// Idempotent.
void fill_defaults(pb::VmSpec& spec, std::uint32_t level = 0);

/// Validates the names and ranges in a spec, whose defaults are filled in, by the rules of that
/// feature level. Errors: invalid_argument, too_large.
[[nodiscard]] tl::expected<void, error> validate(const pb::VmSpec& spec, std::uint32_t level);

}  // namespace blixard::state
