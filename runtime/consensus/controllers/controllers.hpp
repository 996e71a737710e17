// What a node does by itself as time goes on: it registers and says when its disk is full; the one
// that leads raises the cluster's level, has VMs placed that wait for a node, and looks after the
// copies of their disks. Written once for the node-state actor (actors/node_state/node_state.hpp)
// and the simulator. Pure: commands come out, encoded; what became of them shows in the state.
#pragma once

#include <cstdint>
#include <span>
#include <vector>

#include "messages/buffer.hpp"
#include "messages/ids.hpp"
#include "runtime/consensus/controllers/disk_controller.hpp"
#include "runtime/consensus/controllers/expiry_controller.hpp"
#include "runtime/consensus/controllers/maintenance_controller.hpp"
#include "runtime/consensus/controllers/placement_controller.hpp"
#include "runtime/consensus/controllers/policy_controller.hpp"
#include "runtime/consensus/controllers/proposal_throttle.hpp"
#include "runtime/consensus/controllers/replica_controller.hpp"
#include "runtime/consensus/member/envelopes.hpp"
#include "runtime/consensus/member/registration.hpp"
#include "runtime/consensus/member/state_replica.hpp"

namespace blixard::consensus {

enum class duty : std::uint8_t { registers = 1, tells_disk, raises_level, places_copies };

class controllers {
 public:
  class listener {
   public:
    /// For the leader's log.
    virtual void propose(duty why, slice command) = 0;
    /// The planner is to find nodes for them, in this order.
    virtual void place(std::vector<place_vm>&& vms) = 0;

   protected:
    ~listener() = default;
  };

  /// What this node is at the moment.
  struct role {
    node_id leader;        // 0: nobody is known to lead
    bool leads = false;    // it does
    bool witness = false;  // no node of the inventory: it does not register
    /// With `leads`: witnesses whose programs know this one's level.
    std::span<const std::uint64_t> vouched;
  };

  /// `copy_timeout_ms`: for so long a copy may be out before another node gets one.
  controllers(listener& to, replica& of, std::int64_t copy_timeout_ms)
      : to_(to), replica_(of), copies_(copy_timeout_ms), disks_(copy_timeout_ms) {}

  void tick(const role& r, const registration::moment& at);
  /// What was asked for a VM's place before it changed does not count.
  void changed(const vm_update& vms);
  /// By a snapshot.
  void state_replaced() {
    places_.clear();
    expiries_.state_replaced();
  }

 private:
  void say(duty why, slice command, const registration::moment& at);

  listener& to_;
  replica& replica_;
  placement_controller places_;
  replica_controller copies_;
  disk_controller disks_;
  maintenance_controller upkeep_;
  expiry_controller expiries_;
  policy_controller policies_;
  proposal_throttle pace_;
  std::uint64_t ticks_ = 0;
};

}  // namespace blixard::consensus
