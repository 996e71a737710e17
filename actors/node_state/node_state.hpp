// The node-state actor owns this node's copy of the replicated state. It applies committed entries
// through consensus::state_replica and answers queries through state_reader. It also notifies the
// other actors of changes: the VM actor of this node's VMs, the cache actor of a new inventory, the
// router of the members' addresses, and the Raft actor of the nodes that can hold a lease.
//
// The actor runs on the I/O loop, so a client is answered in the loop iteration that committed its
// entry. Slow work runs on separate threads (snapshot_worker.hpp).
//
// The node's periodic background work is in consensus::controllers.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "actors/hosted.hpp"
#include "actors/links.hpp"
#include "actors/node_state/event_log.hpp"
#include "actors/node_state/snapshot_worker.hpp"
#include "actors/node_state/state_metrics.hpp"
#include "actors/node_state/state_reader.hpp"
#include "runtime/consensus/controllers/controllers.hpp"
#include "runtime/consensus/member/state_replica.hpp"
#include "runtime/maintenance/host_agent.hpp"
#include "runtime/net/io/loop.hpp"
#include "runtime/notifications/dispatcher.hpp"

namespace blixard::actors {

class node_state final : public hosted<state_actor::base>,
                         private consensus::state_replica::listener,
                         private consensus::controllers::listener,
                         private net::turn_hook {
 public:
  /// `self` is the record with which this node registers: id, name, address, capacity, backends,
  /// labels and version. `accepts_answers` returns whether a connection or peer can accept more
  /// answers, and is polled again at the end of each iteration of `loop`. Tests may omit both; then
  /// callers always accept answers, and each tick ends an iteration. `on_nodes` is called when the
  /// nodes in the state change.
  node_state(caf::actor_config& config, host* where, const links& to, shared_info& info,
             state::machine machine, std::shared_ptr<const pb::Node> self,
             net::loop* loop = nullptr, std::function<bool(const caller&)> accepts_answers = {},
             std::function<void(const state::inventory&)> on_nodes = {});

  ~node_state() override;

  behavior_type make_behavior() override;
  void on_exit() override;

 private:
  // consensus::state_replica::listener
  void entry_applied(const entry& e) override;
  void answer(const origin& to, const entry& e, pb::Answer& result) override;
  void answer_puts(const origin& to, slice result) override;
  void refuse(const origin& to, const error& why) override;
  void new_state() override;
  void on_inventory_changed() override;
  void on_nodes_changed(std::vector<state::leaseholder>&& holders,
                        consensus::voter_set&& voters) override;
  void all_vms(vm_sync&& all) override;
  void vms_changed(vm_update&& changed) override;
  void state_applied(log_index index) override;
  void load(const snapshot& s) override;
  void evaluate(const ready_reads& r) override { reader_.read(r); }
  void forward_read(read_request& r) override;

  // consensus::controllers::listener
  void propose(consensus::proposal_purpose why, slice command) override;
  void ask(consensus::step_request request) override;
  void withhold_leases(std::vector<node_id> nodes) override;
  void place(std::vector<place_vm>&& vms) override {
    send(to_.planner, placement_request{std::move(vms), machine_.inventory()});
  }

  void apply(committed& batch);
  void apply_answered();
  void switch_machine(machine_loaded& m);
  void add_members(pb::Answer& answer) const;
  void update_level();
  void publish();
  void publish_time();
  void publish_permissions();
  void publish_backups();
  void end_of_turn() noexcept override;

  void tick();
  void publish_registered_disk();
  [[nodiscard]] consensus::registration::moment moment() const;
  void report_released_addresses(std::int64_t unix_ms);
  void serve_maintenance(const consensus::registration::moment& now);
  void send_notifications(const consensus::registration::moment& now);
  void request_longer_lease();
  /// Proposes a command. Does nothing if the command is empty.
  void send_command(slice command, request_id id);
  void on_answer(const local_answer& a);

  const links& to_;
  shared_info& info_;
  state_metrics metrics_;
  std::shared_ptr<const pb::Node> self_;
  consensus::state_replica replica_;
  const state::machine& machine_;  // owned by replica_
  state_reader reader_;
  answers answers_;            // answers for the batch that is being applied
  std::uint64_t applied_ = 0;  // entries applied since the metric was last updated
  std::uint64_t ticks_ = 0;
  bool is_leaving_ = false;           // the host is shutting down, and its guests have ended
  state::hash128 permissions_stamp_;  // stamp of the permissions last published
  state::hash128 targets_stamp_;      // stamp of the targets last sent to the backup service
  state_status published_;
  std::string refusal_;  // why the last registration was rejected; empty if it was not
  consensus::controllers controllers_;
  maintenance::host_agent host_agent_;
  notifications::dispatcher dispatcher_;
  event_log event_log_{info_.self, {}};
  net::loop* loop_;
  net::timer_id apply_timer_;
  const std::function<void(const state::inventory&)> on_nodes_;
  worker snapshots_{"blixard-state", snapshot_threads};
};

}  // namespace blixard::actors
