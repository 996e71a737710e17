// Runs the controllers: the periodic work that a node does without a client request. Every node
// registers itself and reports a full disk. The leader also raises the cluster's feature level,
// places pending VMs, maintains disk replicas, and handles drains, TTLs, the trash, policies,
// workflows, the maintenance of hosts, and alerts.
//
// The node-state actor (actors/node_state/node_state.hpp) and the simulator both use this class. It
// is pure: it produces encoded commands, and observes their effect in the state.
#pragma once

#include <cstdint>
#include <span>
#include <vector>

#include "messages/buffer.hpp"
#include "messages/ids.hpp"
#include "runtime/consensus/controllers/alert_controller.hpp"
#include "runtime/consensus/controllers/disk_controller.hpp"
#include "runtime/consensus/controllers/expiry_controller.hpp"
#include "runtime/consensus/controllers/housekeeping_controller.hpp"
#include "runtime/consensus/controllers/link_controller.hpp"
#include "runtime/consensus/controllers/maintenance_controller.hpp"
#include "runtime/consensus/controllers/placement_controller.hpp"
#include "runtime/consensus/controllers/policy_controller.hpp"
#include "runtime/consensus/controllers/proposal_throttle.hpp"
#include "runtime/consensus/controllers/replica_controller.hpp"
#include "runtime/consensus/controllers/turn_controller.hpp"
#include "runtime/consensus/controllers/workflow_controller.hpp"
#include "runtime/consensus/member/envelopes.hpp"
#include "runtime/consensus/member/registration.hpp"
#include "runtime/consensus/member/running_clock.hpp"
#include "runtime/consensus/member/state_replica.hpp"

namespace blixard::consensus {

enum class proposal_purpose : std::uint8_t { registers = 1, report_disk, raise_level, reconcile };

class controllers {
 public:
  class listener {
   public:
    /// Proposes a command to the leader.
    virtual void propose(proposal_purpose why, slice command) = 0;
    /// Asks the planner to find nodes for these VMs, in this order.
    virtual void place(std::vector<place_vm>&& vms) = 0;
    /// Sends the request. Its answer, if one comes, is for controllers::answered().
    virtual void ask(step_request request) = 0;
    /// Passes the nodes to member::withhold_leases().
    virtual void withhold_leases(std::vector<node_id> nodes) = 0;

   protected:
    ~listener() = default;
  };

  /// This node's current role.
  struct role {
    node_id leader;        // 0 if no leader is known
    bool leads = false;    // this node is the leader
    bool witness = false;  // a witness has no row in the node table and does not register
    /// On a leader: the witnesses that support this version's feature level.
    std::span<const std::uint64_t> upgraded_witnesses;
    state::node_observer observer = {};             // on a leader: which members vote and respond
    const state::problem_list* problems = nullptr;  // null until the node has searched for them
    clock_view clock = {};                          // on a leader
  };

  /// `replica_timeout_ms` is how long a disk replica may be unavailable before it is replaced on
  /// another node.
  controllers(listener& to, state_replica& of, std::int64_t replica_timeout_ms)
      : listener_(to), replica_(of), replicas_(replica_timeout_ms), disks_(replica_timeout_ms) {}

  void tick(const role& r, const registration::moment& at);
  /// Notifies the controllers of changed VMs. This invalidates earlier placement requests for them.
  void changed(const vm_update& vms);
  void answered(request_id id, const pb::Answer& answer, const registration::moment& at);
  /// Call when a snapshot has replaced the state.
  void state_replaced() {
    placement_.clear();
    turns_.clear();
    expiries_.state_replaced();
  }
  /// Returns the bytes per second that the node may use to copy images; 0 means no limit.
  [[nodiscard]] std::uint64_t image_bandwidth_of(node_id node) const;

 private:
  void submit(proposal_purpose why, slice command, const registration::moment& at);

  listener& listener_;
  state_replica& replica_;
  placement_controller placement_;
  replica_controller replicas_;
  disk_controller disks_;
  turn_controller turns_;
  link_controller links_;
  housekeeping_controller housekeeping_;
  maintenance_controller maintenance_;
  workflow_controller workflows_;
  alert_controller alerts_;
  expiry_controller expiries_;
  policy_controller policies_;
  proposal_throttle throttle_;
  std::uint64_t ticks_ = 0;
  std::vector<node_id> withheld_;
};

}  // namespace blixard::consensus
