// The node-state actor: the replicated state of this node and what follows from it. What is
// committed goes through consensus::replica, questions to state_reader; here the others hear what
// has changed: the VM actor its VMs, the cache a new inventory, the router the members' addresses,
// raft who can hold a lease.
//
// It lives on the I/O loop: an entry is applied and its client answered in the turn that committed
// it. What takes long runs on threads of its own (snapshot_worker.hpp).
//
// What a node does by itself as time goes on is in consensus::duties.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "actors/hosted.hpp"
#include "actors/links.hpp"
#include "actors/node_state/state_metrics.hpp"
#include "actors/node_state/state_reader.hpp"
#include "runtime/consensus/controllers/controllers.hpp"
#include "runtime/consensus/member/state_replica.hpp"
#include "runtime/net/io/loop.hpp"

namespace blixard::actors {

class node_state final : public hosted<state_actor::base>,
                         private consensus::replica::listener,
                         private consensus::controllers::listener,
                         private net::turn_hook {
 public:
  /// `self` is what this node registers as: id, name, address, capacity, backends, labels, version.
  /// `takes_answers`: whether more should be made for a connection or peer; it is asked again at
  /// the end of each turn of `loop`. Without these (in tests) everybody always does, and turns end
  /// with ticks. `on_nodes`: the nodes in the state have changed.
  node_state(caf::actor_config& config, host* where, const links& to, shared_info& info,
             state::machine machine, std::shared_ptr<const pb::Node> self,
             net::loop* loop = nullptr, std::function<bool(const caller&)> takes_answers = {},
             std::function<void(const state::inventory&)> on_nodes = {});

  ~node_state() override;

  behavior_type make_behavior() override;

 private:
  // consensus::replica::listener
  void entry_applied(const entry& e) override;
  void answer(const origin& to, const entry& e, pb::Answer& result) override;
  void refuse(const origin& to, const error& why) override;
  void new_state() override;
  void new_inventory() override;
  void new_nodes(std::vector<state::leaseholder>&& holders, consensus::voter_set&& voters) override;
  void all_vms(vm_sync&& all) override;
  void some_vms(vm_update&& changed) override;
  void state_applied(log_index index) override;
  void load(const snapshot& s) override;
  void evaluate(const ready_reads& r) override { reader_.read(r); }
  void ask_elsewhere(read_request& r) override;

  // consensus::duties::listener
  void propose(consensus::duty why, slice command) override;
  void place(std::vector<place_vm>&& vms) override {
    send(to_.planner, places_wanted{std::move(vms), machine_.inventory()});
  }

  void apply(committed& batch);
  void use(machine_loaded& m);
  void add_members(pb::Answer& answer) const;
  void follow_level();
  void publish();
  void publish_permissions();
  void publish_backups();
  void end_of_turn() noexcept override { reader_.end_turn(); }

  void tick();
  void show_own_disk();
  [[nodiscard]] consensus::registration::moment moment() const;
  void ask_for_longer_lease();
  /// An empty command is none.
  void ask(slice command, request_id id);
  void heard(const local_answer& a);

  const links& to_;
  shared_info& info_;
  state_metrics metrics_;
  std::shared_ptr<const pb::Node> self_;
  consensus::replica replica_;
  const state::machine& machine_;  // the replica's
  state_reader reader_;
  answers answers_;            // to those who wait for what is being applied
  std::uint64_t applied_ = 0;  // entries since the metric was told
  std::uint64_t ticks_ = 0;
  state::hash128 permissions_stamp_;  // of what doors were told
  state::hash128 targets_stamp_;      // of what backups were told
  published_state published_;
  std::string refusal_;  // of the last registration; empty: none
  consensus::controllers controllers_;
  net::loop* loop_;
  const std::function<void(const state::inventory&)> on_nodes_;
};

}  // namespace blixard::actors
