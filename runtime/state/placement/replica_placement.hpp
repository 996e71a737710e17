// Where a VM's disks get their copies.
#pragma once

#include <cstdint>
#include <optional>

#include "messages/ids.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/core/inventory.hpp"
#include "runtime/state/placement/placement.hpp"

namespace blixard::state {

/// The node for one more copy: one on which the VM could run and that has room for its disk; in
/// another zone than the copies that there are (label `zone`), where that is possible; of these the
/// one with the largest share of its disk space free. None that has set files of that disk aside.
/// Looks at some of very many. 0: none.
[[nodiscard]] node_id node_for_copy(const inventory& in, const pb::Vm& vm);

/// Adds copies, which are out until they have been brought up to date, until there are as many as
/// its owner wants or no node is left for one.
void add_copies(const inventory& in, pb::Vm& vm, std::int64_t now_ms);

/// Whether the VM has a guard that makes and drops copies now: it runs, or is paused.
[[nodiscard]] bool copies_can_change(const pb::Vm& vm, std::uint32_t level) noexcept;

/// What the leader asks for, of such a VM: one more copy where there are too few, not counting
/// those on nodes that drain; another one instead of one that has been out for `timeout_ms`, or
/// whose node has left for good; one less where there are too many, as after a move. Nothing: it is
/// as it should be, or no node is left.
[[nodiscard]] std::optional<pb::CopyPlace> copies_wanted(const inventory& in, const pb::Vm& vm,
                                                         std::int64_t now_ms,
                                                         std::int64_t timeout_ms);

/// Whether `vm explain` is about where the VM could go from its node, as of one that drains; else
/// it is about where it would be placed now.
[[nodiscard]] bool is_about_leaving(const inventory& in, const pb::Vm& vm, const pb::VmExplain& q);

/// Where a VM could go from the node that it is on: to one that has a good copy of its disks and
/// takes VMs, or else to any other; but rather to one that can take it live. `options`: what is to
/// be listed.
[[nodiscard]] pb::Decision plan_of_move(const inventory& in, const pb::Vm& vm,
                                        plan_options options);

}  // namespace blixard::state
