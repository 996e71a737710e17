// The VM actor connects the replicated state to the supervisor of this node's VMs.
//
//   node-state ─► vm_update, vm_sync ─► supervisor.set_desired / forget / retain
//   supervisor ─► vm_observed ─► VmReport command ─► router ─► leader ─► log ─► every node
//   supervisor ─► replica_proposal ─► CopiesChange command ─► ... ─► vm_update ─► supervisor
//
// The actor passes the files to delete (pb::Node.removals) to the supervisor. It reports the files
// that the supervisor keeps or has deleted to the cluster, at most once every few seconds.
//
// A VM report is kept until a command that carries it succeeds, or until a newer report for the
// same VM replaces it.
//
// The actor tells the lease actor (lease.hpp) when this node may ask for a lease.
#pragma once

#include <map>
#include <memory>
#include <set>
#include <string>

#include "actors/host/consoles.hpp"
#include "actors/host/idle_disks.hpp"
#include "actors/host/pools.hpp"
#include "actors/host/trash_monitor.hpp"
#include "actors/host/vm_operations.hpp"
#include "actors/links.hpp"
#include "metrics/registry.hpp"
#include "runtime/consensus/controllers/proposal_throttle.hpp"
#include "runtime/vm/supervisor.hpp"

namespace blixard::actors {

class vm_manager final : public vm_actor::base {
 public:
  /// The supervisor's reports arrive as `vm_observed` messages.
  vm_manager(caf::actor_config& config, const links& to, shared_info& info,
             vm::supervisor& supervisor);

  behavior_type make_behavior() override;

 private:
  void update(const vm_update& u);
  void sync(const vm_sync& all);
  void observe(const vm_observed& o);
  void propose_replica_change(const replica_proposal& w);
  void pass_to_supervisor(const std::shared_ptr<const pb::Vm>& vm);
  void update_nodes(std::shared_ptr<const state::inventory> nodes, std::uint64_t resync_bandwidth);
  void on_idle_task(const disk_replicated& d);
  [[nodiscard]] std::set<std::string> replica_ids_of(const pb::Vm* vm) const;
  void logs(const logs_request& r);
  void poll_consoles();
  void on_report_answer(const local_answer& a);
  void tick();
  void report();
  void apply_removals(const pb::Node& node);
  void report_files();
  void check_host();
  request_id propose(const pb::Command& c);
  void propose_throttled(const pb::Command& c);
  [[nodiscard]] bool has_lease() const;
  void send_lease_terms();
  void update_metrics(const std::shared_ptr<const pb::VmReport_One>& seen);
  void bind(metrics::registry& r);

  const links& to_;
  shared_info& info_;
  vm::supervisor& supervisor_;
  lease_terms terms_;
  lease_terms sent_terms_;
  std::set<vm_id> assigned_;
  std::map<vm_id, std::shared_ptr<const pb::Vm>>
      needs_addresses_;  // replicated or migrating VMs, whose guards need the addresses of other
                         // nodes
  std::shared_ptr<const state::inventory> nodes_;  // null until the first update
  std::map<vm_id, std::shared_ptr<const pb::VmReport_One>> unacknowledged_;
  /// The last reports of processes with files, to be repeated at process_files_level.
  std::map<vm_id, std::shared_ptr<const pb::VmReport_One>> early_reports_;
  std::map<vm_id, std::shared_ptr<const pb::VmReport_One>> in_flight_;
  consensus::proposal_throttle throttle_;  // limits this node's reports about its VMs
  /// 0 if there is none. The router answers by the request's deadline at the latest.
  request_id in_flight_request_;
  request_id last_request_;
  std::shared_ptr<const pb::Node> node_;         // this node's record in the cluster state
  std::map<std::string, std::string> removals_;  // file id -> entry in pb::Node.removals
  std::uint64_t files_sent_ns_ = 0;
  std::uint64_t host_checked_ns_ = 0;

  consoles consoles_;
  bool is_poll_scheduled_ = false;

  std::shared_ptr<const detours> detours_;
  std::uint64_t resync_bandwidth_ = 0;
  idle_disks idle_;
  pools pools_;
  trash_monitor trash_;
  vm_operations operations_;
  std::map<vm_id, std::shared_ptr<const pb::VmReport_One>> last_reports_;
  std::vector<metrics::gauge> by_phase_;
  std::set<vm_id> unhealthy_;
  std::map<vm_id, std::uint64_t> suspended_;  // bytes of saved memory
  std::vector<metrics::histogram> durations_;
  std::vector<metrics::counter> failures_;
  metrics::counter encodes_;
  metrics::gauge unhealthy_count_;
  metrics::gauge suspended_count_;
  metrics::gauge suspended_bytes_;
  std::vector<metrics::registry::binding> bindings_;
};

}  // namespace blixard::actors
