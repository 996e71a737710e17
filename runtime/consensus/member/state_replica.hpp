// This node's replica of the cluster state. It applies committed entries in order, responds to
// waiting callers, and notifies the rest of the node of changes. The node-state actor
// (actors/node_state/node_state.hpp) and the simulator both use it.
//
//   committed ──► entries ──► responses ──► changes: inventory, nodes, local VMs ──► applied
//   snapshot  ──► loaded in the background; entries committed meanwhile wait for it
//   reads     ──► evaluated now, or once the state reaches their index
//
// Plain puts that cannot fail are answered as soon as they are committed, because their versions
// are known by then. They are applied later, while the clients' next puts are being synced. No
// request can miss them: they are applied before any other entry, and before a read that needs
// them. Only the published counts of applied entries and keys lag. The owner calls apply_answered()
// before it uses the keys in any other way, and otherwise soon.
#pragma once

#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "messages/key_batches.hpp"
#include "runtime/consensus/member/envelopes.hpp"
#include "runtime/consensus/member/registration.hpp"
#include "runtime/consensus/member/voter_set.hpp"
#include "runtime/state/core/lease_table.hpp"
#include "runtime/state/tables/machine.hpp"

namespace blixard::consensus {

class start_order;

class state_replica {
 public:
  /// The interface to the rest of the node. For each batch, the functions are called in the order
  /// listed.
  class listener {
   public:
    /// Called after each entry. The state is exactly at that entry's index.
    virtual void entry_applied(const entry& e) = 0;
    /// Called for an entry that a caller is waiting for.
    virtual void answer(const origin& to, const entry& e, pb::Answer& result) = 0;
    /// The same for a caller's plain puts. `result` is an encoded pb::Answer.
    virtual void answer_puts(const origin& to, slice result) = 0;
    virtual void refuse(const origin& to, const error& why) = 0;
    /// Called at the end of the batch, or after a snapshot has replaced the state.
    virtual void new_state() = 0;
    virtual void on_inventory_changed() = 0;
    /// Called when nodes changed, and also when the feature level or cluster-wide settings changed.
    virtual void on_nodes_changed(std::vector<state::leaseholder>&& holders,
                                  voter_set&& voters) = 0;
    virtual void all_vms(vm_sync&& all) = 0;
    virtual void vms_changed(vm_update&& changed) = 0;
    /// Called after on_nodes_changed(), so that Raft already has the leaseholders for this index.
    virtual void state_applied(log_index index) = 0;

    /// The listener must build a state machine from the snapshot and then call loaded().
    virtual void load(const snapshot& s) = 0;
    /// Called when the state has reached the reads' index.
    virtual void evaluate(const ready_reads& r) = 0;
    /// Called if the state does not reach the read's index in time, so another node should serve
    /// it.
    virtual void forward_read(read_request& r) = 0;

   protected:
    ~listener() = default;
  };

  /// `self` is the record with which this node registers: ID, name, address, capacity, backends,
  /// labels, version and disk.
  state_replica(listener& to, state::machine m, std::shared_ptr<const pb::Node> self,
                registration::pace p);
  ~state_replica();

  [[nodiscard]] const state::machine& state() const noexcept { return machine_; }
  /// Returns the result of the last applied entry.
  [[nodiscard]] const state::applied_result& result() const noexcept { return result_; }
  [[nodiscard]] consensus::registration& registration() noexcept { return registration_; }
  [[nodiscard]] const consensus::registration& registration() const noexcept {
    return registration_;
  }

  void apply(committed&& batch);
  /// Returns the last entry that is answered but not yet applied, or 0 if there is none.
  [[nodiscard]] log_index last_answered() const noexcept {
    return answered_.empty() ? log_index{} : answered_.back().index;
  }
  void apply_answered();
  /// Installs a snapshot. The old state serves stale reads until the snapshot is loaded.
  void install(const snapshot& s);
  /// Swaps in the loaded state. Afterwards, `m` holds the old state.
  void loaded(state::machine& m);
  void read(const ready_reads& r);
  void tick();
  /// Moves the state out when the process is exiting.
  [[nodiscard]] state::machine take_state() noexcept { return std::move(machine_); }

 private:
  using callers = std::span<const std::pair<log_index, origin>>;

  void apply_one(const entry& e);
  void apply_answered_entries();
  void answer(const origin& to, const entry& e);
  void answer_puts(callers all, const entry& e, std::uint64_t first_version,
                   std::span<const std::pair<std::size_t, std::string>> refused);
  void report_changes();
  void report_nodes();
  void report_vms(bool nodes_changed);
  void serve_pending_reads();
  void end_batch();

  listener& listener_;
  state::machine machine_;
  const node_id self_;
  const std::uint64_t longest_lease_ns_;
  consensus::registration registration_;
  const std::unique_ptr<start_order> start_order_;
  state::applied_result result_;
  entry_batch answered_;                        // the entries that follow the applied index
  std::uint64_t answered_bytes_ = 0;            // the most that they add to the state
  std::uint64_t answered_version_ = 0;          // the last version that they issue
  std::vector<batches::operation> puts_;        // of the current entry
  std::vector<batches::key_outcome> outcomes_;  // reused
  /// Batches and snapshots that arrived while a snapshot was being loaded, in order.
  std::vector<std::variant<committed, snapshot>> queued_;
  bool loading_ = false;
  std::vector<vm_id> changed_vms_;
  std::vector<std::string> changed_disks_;
  bool nodes_changed_ = true;
  /// The cluster-wide settings, as last reported to the listener.
  struct shared_settings {
    std::uint32_t level = 0;
    std::uint32_t voters = 0;
    bool former_nodes_may_run = false;
    std::uint32_t lease_s = 0;
    friend bool operator==(const shared_settings&, const shared_settings&) = default;
  };
  shared_settings shared_settings_;
  bool inventory_changed_ = true;
  std::shared_ptr<const pb::Node> reported_node_;  // this node, as last reported with the VMs
  std::uint64_t reported_bandwidth_ = 0;
  struct pending_reads {
    ready_reads reads;
    std::uint64_t last_tick = 0;
  };
  std::vector<pending_reads> pending_reads_;
  std::uint64_t ticks_ = 0;
};

}  // namespace blixard::consensus
