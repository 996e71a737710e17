// The VM actor: between the replicated state and the supervisor of this node's VMs.
//
//   node-state ─► vm_update, vm_sync ─► supervisor.set_desired / forget / retain
//   supervisor ─► vm_observed ─► VmReport command ─► router ─► leader ─► log ─► every node
//   supervisor ─► copies_wished ─► CopiesChange command ─► ... ─► vm_update ─► supervisor
//   leader ─► lease_granted ─► lease page ─► guards
//
// Files that are to be removed here (pb::Node.removals) go to the supervisor; what it keeps and
// what it has removed goes back the same way as reports, every few seconds at most.
//
// A report is kept until a command with it was answered `ok`; a newer one about the same VM
// replaces it.
//
// Lease: consensus::local_lease says when to ask the leader and what a grant is worth; the page
// tells the guards.
#pragma once

#include <map>
#include <memory>
#include <set>
#include <string>

#include "actors/host/consoles.hpp"
#include "actors/host/detached_disks.hpp"
#include "actors/host/trash_monitor.hpp"
#include "actors/host/vm_operations.hpp"
#include "actors/links.hpp"
#include "metrics/registry.hpp"
#include "runtime/consensus/controllers/proposal_throttle.hpp"
#include "runtime/consensus/member/local_lease.hpp"
#include "runtime/guard/shared/lease.hpp"
#include "runtime/vm/supervisor.hpp"

namespace blixard::actors {

class vm_manager final : public vm_actor::base {
 public:
  /// The supervisor has been started; its reports come as `vm_observed`.
  vm_manager(caf::actor_config& config, const links& to, shared_info& info,
             vm::supervisor& supervisor, vm::lease_page lease);

  behavior_type make_behavior() override;

 private:
  void update(const vm_update& u);
  void sync(const vm_sync& all);
  void observe(const vm_observed& o);
  void carry(const copies_wished& w);
  void want(const std::shared_ptr<const pb::Vm>& vm);
  void learn_addresses(std::shared_ptr<const state::inventory> nodes);
  [[nodiscard]] std::set<std::string> copies_of(const pb::Vm* vm) const;
  void logs(const logs_request& r);
  void look_at_consoles();
  void granted(const lease_granted& g);
  void hold_longer();
  void acknowledged(const local_answer& a);
  void tick();
  void report();
  void take_removals(const pb::Node& node);
  void report_files();
  void look_at_host();
  request_id propose(const pb::Command& c);
  void say(const pb::Command& c);
  void ask(node_id leader, std::uint64_t now);
  void show_lease();
  void account(const std::shared_ptr<const pb::VmReport_One>& seen);
  void bind(metrics::registry& r);

  const links& to_;
  shared_info& info_;
  vm::supervisor& supervisor_;
  vm::lease_page lease_;
  consensus::local_lease own_;
  std::set<vm_id> assigned_;
  std::map<vm_id, std::shared_ptr<const pb::Vm>>
      copied_;  // of these and of those that come: who needs addresses
  std::shared_ptr<const state::inventory> nodes_;  // null: not heard of yet
  std::map<vm_id, std::shared_ptr<const pb::VmReport_One>> unacknowledged_;
  std::map<vm_id, std::shared_ptr<const pb::VmReport_One>> in_flight_;
  consensus::proposal_throttle pace_;  // of what this node says of its VMs
  request_id in_flight_request_;       // 0: none; the router answers by its deadline at the latest
  request_id last_request_;
  std::shared_ptr<const pb::Node> node_;         // this one, as the cluster knows it
  std::map<std::string, std::string> removals_;  // as the cluster names them, by id of the files
  std::uint64_t files_sent_ns_ = 0;
  std::uint64_t host_seen_ns_ = 0;
  bool had_lease_ = false;

  consoles consoles_;
  bool looks_again_ = false;

  detached_disks detached_;
  trash_monitor kept_;
  vm_operations operations_;
  std::map<vm_id, std::shared_ptr<const pb::VmReport_One>> last_reports_;
  std::uint32_t level_ = 0;  // of the cluster, at the last tick
  std::vector<metrics::gauge> by_phase_;
  std::set<vm_id> unhealthy_;
  std::map<vm_id, std::uint64_t> suspended_;  // bytes of saved memory
  std::vector<metrics::histogram> durations_;
  std::vector<metrics::counter> failures_;
  metrics::counter encodes_;
  metrics::gauge lease_remaining_;
  metrics::gauge unhealthy_count_;
  metrics::gauge suspended_count_;
  metrics::gauge suspended_bytes_;
  std::vector<metrics::registry::binding> bindings_;
};

}  // namespace blixard::actors
