// The replicated state on this node: what is committed is applied in order, whoever waits for it is
// answered, and the rest of the node hears what has changed. Written once for the node-state actor
// (actors/node_state/node_state.hpp) and the simulator.
//
//   committed ──► entries ──► answers ──► what changed: inventory, nodes, own VMs ──► applied
//   snapshot  ──► is loaded elsewhere; what is committed meanwhile waits behind it
//   reads     ──► now, or when the state that they have to see is here
#pragma once

#include <cstdint>
#include <memory>
#include <utility>
#include <variant>
#include <vector>

#include "runtime/consensus/member/envelopes.hpp"
#include "runtime/consensus/member/registration.hpp"
#include "runtime/consensus/member/voter_set.hpp"
#include "runtime/state/core/lease_table.hpp"
#include "runtime/state/tables/machine.hpp"

namespace blixard::consensus {

class start_order;

class replica {
 public:
  /// The rest of the node. What is called for one batch, in this order:
  class listener {
   public:
    /// One more entry is applied: the state is that of its index.
    virtual void entry_applied(const entry& e) = 0;
    /// Somebody waits for it.
    virtual void answer(const origin& to, const entry& e, pb::Answer& result) = 0;
    virtual void refuse(const origin& to, const error& why) = 0;
    /// That was all, or a snapshot has taken the place of the state.
    virtual void new_state() = 0;
    virtual void new_inventory() = 0;
    /// Also when something else holds for all of them: another level, other settings.
    virtual void new_nodes(std::vector<state::leaseholder>&& holders, voter_set&& voters) = 0;
    virtual void all_vms(vm_sync&& all) = 0;
    virtual void some_vms(vm_update&& changed) = 0;
    /// Behind what raft has to know of the state for it: who holds a lease.
    virtual void state_applied(log_index index) = 0;

    /// Make a state machine of it, then call loaded().
    virtual void load(const snapshot& s) = 0;
    /// The state that they have to see is here.
    virtual void evaluate(const ready_reads& r) = 0;
    /// It does not come soon.
    virtual void ask_elsewhere(read_request& r) = 0;

   protected:
    ~listener() = default;
  };

  /// `self`: as registration's.
  replica(listener& to, state::machine m, std::shared_ptr<const pb::Node> self,
          registration::pace p);
  ~replica();

  [[nodiscard]] const state::machine& state() const noexcept { return machine_; }
  /// Of the entry that was applied last.
  [[nodiscard]] const state::applied_result& result() const noexcept { return result_; }
  [[nodiscard]] consensus::registration& registration() noexcept { return registration_; }
  [[nodiscard]] const consensus::registration& registration() const noexcept {
    return registration_;
  }

  void apply(committed&& batch);
  /// Until it is loaded the old state answers stale reads.
  void install(const snapshot& s);
  /// Leaves the state that it replaces in `m`.
  void loaded(state::machine& m);
  void read(const ready_reads& r);
  void tick();
  /// The state goes with the process.
  [[nodiscard]] state::machine take_state() noexcept { return std::move(machine_); }

 private:
  void apply_one(const entry& e);
  void answer(const origin& to, const entry& e);
  void tell_changes();
  void tell_nodes();
  void tell_vms(bool nodes_changed);
  void read_early();
  void end_batch();

  listener& to_;
  state::machine machine_;
  const node_id self_;
  const std::uint64_t longest_lease_ns_;
  consensus::registration registration_;
  const std::unique_ptr<start_order> start_order_;
  state::applied_result result_;
  /// What came while a snapshot was being loaded, in order.
  std::vector<std::variant<committed, snapshot>> behind_;
  bool loading_ = false;
  std::vector<vm_id> changed_vms_;
  std::vector<std::string> changed_disks_;
  bool nodes_changed_ = true;
  /// What holds for all nodes, as the others know it.
  struct agreed {
    std::uint32_t level = 0;
    std::uint32_t voters = 0;
    bool former_nodes_may_run = false;
    std::uint32_t lease_s = 0;
    friend bool operator==(const agreed&, const agreed&) = default;
  };
  agreed agreed_;
  bool inventory_changed_ = true;
  std::shared_ptr<const pb::Node> told_node_;  // this one, as was told with the VMs
  struct early {
    ready_reads reads;
    std::uint64_t last_tick = 0;
  };
  std::vector<early> early_;
  std::uint64_t ticks_ = 0;
};

}  // namespace blixard::consensus
