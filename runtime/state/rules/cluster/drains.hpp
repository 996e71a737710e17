// Drains: a node is emptied, and may get its VMs back (apps/manual/how-to/maintenance.md).
//
//   node drain           `draining`    all VMs leave, and copies of disks
//   its host shuts down  `evacuating`  VMs leave that can do so live; copies stay
//   node undrain --back  `returning`   the VMs of the last of these two come back
//
// The state only says what is wanted. The leader asks for one move after the other
// (runtime/consensus/controllers/drain_controller.hpp). It, `task show` and `cluster plan` all ask
// the functions below where a VM goes or why it stays, so they agree.
//
// A node remembers which VMs it had (pb::Node.drained). Its drain is done when it is empty and
// these run.
#pragma once

#include <cstdint>

#include "messages/ids.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/describe/reasons.hpp"
#include "runtime/state/core/inventory.hpp"

namespace blixard::state {

class machine;
struct at_work;

inline constexpr std::uint32_t usual_moves_at_once = 2;
inline constexpr std::uint32_t moves_at_once_max = 32;
inline constexpr std::uint32_t usual_shutdown_drain_seconds = 120;
/// systemd cuts off a shutdown after 30 minutes, and the VMs that stay want their time, too.
inline constexpr std::uint32_t shutdown_drain_max_seconds = 1200;

[[nodiscard]] std::uint32_t moves_at_once(const pb::ClusterSettings& settings) noexcept;
[[nodiscard]] std::uint32_t shutdown_drain_seconds(const pb::ClusterSettings& settings) noexcept;

/// Where a VM goes, or why it cannot.
struct way_off {
  node_id to;              // 0: nowhere
  describe::reason stays;  // of nowhere
  pb::Decision plan;       // what the planner has said, if it was asked
};
/// Of a VM on a node that drains.
[[nodiscard]] way_off way_of_drain(const inventory& in, const pb::Vm& vm);
/// Of a VM whose host shuts down. 0: it stays.
[[nodiscard]] node_id way_of_evacuation(const inventory& in, const pb::Vm& vm);
/// Why a VM that is on another node cannot come back to `home`; no reason: it can.
[[nodiscard]] describe::reason why_not_back(const inventory& in, const pb::Vm& vm, node_id home);

/// Whether the drain of that node, which has moved the VM, still waits for it to run.
[[nodiscard]] bool is_awaited(const pb::Node& node, const pb::Vm& vm);
/// The reason that says so.
[[nodiscard]] describe::reason not_up_yet(const pb::Vm& vm);

/// Whether a VM of that node is on its way to another one, or could go there live.
[[nodiscard]] bool can_evacuate(const machine& m, node_id node);

// ---------------------------------------------------------------- rules

/// `node drain`, `node undrain`.
void drain_node(const at_work& w, const pb::NodeDrain& request, pb::Answer& answer);
/// Of a move that the leader asks for (pb::VmMove.for_node), maybe from an older state or twice.
/// False: the answer says why not.
[[nodiscard]] bool has_its_turn(const at_work& w, const pb::Vm& vm, const pb::VmMove& request,
                                pb::Answer& answer);
/// The node's host shuts down; with `on` its VMs may still leave.
void evacuate(const at_work& w, node_id id, bool on);
/// A node registers anew: `old` is what was known of it, or null.
void keep_drain(const pb::Node* old, pb::Node& now);
/// After an entry that has changed VMs or nodes: ends the drains and returns that are over.
void follow_drains(const at_work& w);

}  // namespace blixard::state
