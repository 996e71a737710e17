// Drains: emptying a node, and optionally returning its VMs afterwards
// (apps/manual/how-to/maintenance.md).
//
//   trigger              node flag         effect
//   node drain           `draining`        all VMs and disk replicas leave the node
//     --keep-replicas    `keeps_replicas`  running VMs leave for a node that has their disks
//   host shutdown        `shuts_down`      nothing starts on the node or migrates to it
//                        `evacuating`      VMs that can migrate live leave; replicas stay
//   node undrain --back  `returning`       the VMs of the last drain or evacuation return
//
// The state stores only the intent. The leader proposes the migrations one by one
// (runtime/consensus/controllers/drain_controller.hpp). The leader, `task show` and `cluster plan`
// all use the functions below to find a VM's target or the reason why it cannot leave, so they
// always agree.
//
// A node records which VMs it had (pb::Node.drained). The drain is complete when the node is empty
// and those VMs are running.
#pragma once

#include <cstdint>
#include <optional>

#include "messages/ids.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/describe/reasons.hpp"
#include "runtime/state/core/condition.hpp"
#include "runtime/state/core/inventory.hpp"
#include "runtime/state/tables/machine.hpp"

namespace blixard::state {

struct command_context;

inline constexpr std::uint32_t default_max_migrations = 2;
inline constexpr std::uint32_t max_migrations_limit = 32;
inline constexpr std::uint32_t default_shutdown_drain_seconds = 120;
/// systemd aborts a shutdown after 30 minutes, and the remaining VMs also need time to shut down.
inline constexpr std::uint32_t shutdown_drain_max_seconds = 1200;

[[nodiscard]] std::uint32_t moves_at_once(const pb::ClusterSettings& settings) noexcept;
[[nodiscard]] std::uint32_t shutdown_drain_seconds(const pb::ClusterSettings& settings) noexcept;

/// The migration target of a VM, or the reason why it has none.
struct drain_target {
  node_id to;              // 0 if there is no target
  describe::reason stays;  // why the VM cannot leave; set if `to` is 0
  pb::Decision plan;       // the planner's result, if the planner was consulted
};
/// Chooses the target for a VM on a draining node.
[[nodiscard]] drain_target drain_target_of(const inventory& in, const pb::Vm& vm);
/// Like drain_target_of(), but a VM that would restart has no target.
[[nodiscard]] drain_target live_drain_target_of(const inventory& in, const pb::Vm& vm);
/// Chooses the target for a VM whose host is shutting down. Returns 0 if the VM stays.
[[nodiscard]] node_id evacuation_target_of(const inventory& in, const pb::Vm& vm);
/// Returns why a VM on another node cannot return to `home`, or an empty reason if it can.
[[nodiscard]] describe::reason return_blocker(const inventory& in, const pb::Vm& vm, node_id home);

/// Returns true if the VM's replicas have nothing that it needs, so that a drain gives it new disks
/// instead of copying them.
[[nodiscard]] bool is_released_by_drain(const pb::Vm& vm, std::uint32_t level);

/// Returns true if the drain of `node`, which migrated the VM, is still waiting for the VM to run.
[[nodiscard]] bool is_awaited(const pb::Node& node, const pb::Vm& vm);
/// Returns the reason to report for a VM for which is_awaited() is true.
[[nodiscard]] describe::reason awaited_reason(const pb::Vm& vm);

/// Returns true if any VM of the node is migrating live to another node, or could.
[[nodiscard]] bool can_evacuate(const machine& m, node_id node);

/// Why a node whose host is shutting down, and whose own guests have ended, should not exit yet.
enum class stay_for : std::uint8_t {
  undecided,
  nothing,
  running_guests,   // they would freeze without its vote
  stopping_guests,  // those of hosts that are shutting down too need its vote or its replicas
};
[[nodiscard]] stay_for reason_to_stay(const machine& m, node_id self,
                                      const node_observer& observer);

// ---------------------------------------------------------------- rules

/// Applies `node drain` and `node undrain`.
void drain_node(const command_context& w, const pb::NodeDrain& request, pb::Answer& answer);
/// Validates a migration that the leader proposed for a drain (pb::VmMove.for_node). The proposal
/// may be a duplicate or based on an older state. On failure, writes the error to `answer` and
/// returns false.
[[nodiscard]] bool validate_drain_migration(const command_context& w, const pb::Vm& vm,
                                            const pb::VmMove& request, pb::Answer& answer);
/// Records that the node's host is shutting down, and cancels the migrations to it.
void begin_host_shutdown(const command_context& w, node_id id);
/// Handles a host shutdown. While `on` is true, the node's VMs may still migrate away.
void evacuate(const command_context& w, node_id id, bool on);
/// Carries the drain state over when a node registers again. `old` is the previous record, or null.
void carry_over_drain(const pb::Node* old, pb::Node& now);
/// Completes the drains and returns that have finished. Called after each entry that changed VMs or
/// nodes.
void update_drains(const command_context& w);

/// Call when a user ends the node's drain: the node is no longer expected to be away.
void return_to_service(const command_context& w, pb::Node& node);

// ---------------------------------------------------------------- drain_guards.cpp

/// Tells the state how the leader sees the voters, if the command takes a node away. Returns false
/// if the command is of a kind that never needs that.
bool add_voters(const inventory& in, const node_observer& observer, pb::Command& c);
void drain_node_if_safe(const command_context& w, const pb::CheckedDrain& request,
                        pb::Answer& answer);
/// Returns what would be lost with the node: a guest, saved memory or a disk's last replica.
[[nodiscard]] std::optional<error> obstacle_to_removal(const machine::tables& t, node_id node);
/// Returns true if a VM in the trash, for which no drain waits, is getting a replica elsewhere.
[[nodiscard]] bool is_moving_last_deleted_replica(const machine::tables& t, node_id node);
/// Cordons the node, unless something prevents its removal.
void retire_node(const command_context& w, const pb::Command& c, applied_result& out);

}  // namespace blixard::state
