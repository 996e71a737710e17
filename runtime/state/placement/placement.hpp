// Placement: which node a VM is to run on, and, in plain words, why not on the others.
//
// A pure function of (inventory at a log index, request, options). The leader's planner, the apply
// of the entry and `vm explain` call the same code, so that they never disagree. Feasibility first
// (every reason against a node is collected, not only the first), then a score per feasible node in
// integers, so that every build computes the same:
//
//   most_available    mean free share of the resources after placement: spreads
//   least_available   largest used share after placement: packs
//   round_robin       the first feasible node after the one chosen last
//   manual            the named node or none
//
// A VM with a disk runs where that is (vm_files.hpp): only nodes that have it are candidates.
//
// A soft anti-affinity group that is full there puts a node behind all others that fit, having
// given the VM up puts it behind those.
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
  /// Ids of nodes that gave the VM up, the last one last: chosen only if no other one fits, the
  /// first of them first. Must outlive the call.
  std::span<const std::uint64_t> avoid;
  /// Ids of the nodes that have the VM's disk, ascending; none: any may take it. Must outlive the
  /// call.
  std::span<const std::uint64_t> locations;
  /// The node that the VM is counted on already: its own needs are not held against it. 0: none.
  node_id resident;
  /// A node that the VM is to leave, which is no candidate. 0: none.
  node_id leaves;
  /// Order among equal scores: 0 is by node id, anything else a permutation made from it.
  std::uint64_t seed = 0;
  /// How many candidates and how many rejected nodes are listed; the choice is not affected, nor
  /// the fix where nothing fits.
  std::size_t listed_max = std::numeric_limits<std::size_t>::max();
  std::size_t rejected_max = std::numeric_limits<std::size_t>::max();
};

/// Where the VM should run. `node` is 0 if it fits nowhere; then `rejected` and `fix` say why and
/// what would help with the least effort. Candidates are best first, rejected nodes by id,
/// those that have the VM's disk before the others.
/// Expects a spec with its defaults filled in.
[[nodiscard]] pb::Decision plan(const inventory& in, const pb::VmSpec& spec,
                                const plan_options& options = {});

/// The best of the candidates that a decision lists, as `plan` would order them by now; those that
/// do not fit any more are left out. `node` is 0 where none fits. O(candidates), whatever the
/// inventory's size. How many nodes fit is as of the decision.
[[nodiscard]] pb::Decision choose_again(const inventory& in, const pb::VmSpec& spec,
                                        const pb::Decision& planned,
                                        const plan_options& options = {});

/// What to avoid for a VM; refers to it.
[[nodiscard]] std::span<const std::uint64_t> gave_up(const pb::Vm& vm) noexcept;

/// Whether a pending VM may go to the node that was planned for it, or has to wait: nodes that gave
/// it up get it back only after its back-off. `now_ms`: see `time_of_back_off`.
[[nodiscard]] bool may_place(const pb::Vm& vm, node_id planned, std::int64_t now_ms) noexcept;

/// The time by which a pending VM's back-off is measured. Its times are of the clock of the node
/// that gave it up: where the planner's, `wall_ms`, is behind that one or has gone back, it is at
/// least as late as the planner itself has seen the VM wait.
[[nodiscard]] std::int64_t time_of_back_off(const pb::Vm& vm, std::int64_t wall_ms,
                                            std::int64_t waited_ms) noexcept;

/// Whether `node` could take the VM: exactly if `plan` would list it as a candidate.
[[nodiscard]] bool fits(const inventory& in, const pb::VmSpec& spec, node_id node,
                        const plan_options& options = {});

/// What of a request decides its placement, as bytes: two requests with equal shapes get equal
/// decisions from equal inventories (the seed included). Key of the placement cache.
[[nodiscard]] std::string shape_of(const pb::VmSpec& spec, const plan_options& options);

/// Fills in the defaults of a VM where the spec says nothing: those of that level
/// (level.hpp). Idempotent.
void fill_defaults(pb::VmSpec& spec, std::uint32_t level = 0);

/// Checks names and ranges of a spec with its defaults by the rules of that level;
/// errc::invalid_argument or too_large says what is wrong.
[[nodiscard]] tl::expected<void, error> validate(const pb::VmSpec& spec, std::uint32_t level);

}  // namespace blixard::state
