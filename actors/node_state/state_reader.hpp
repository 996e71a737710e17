// Answers queries for the node-state actor. The state machine answers most queries alone; the
// others involve another actor, such as the cache actor (summaries, placement decisions) or the VM
// actor (consoles). This class also owns the pending work: reads that wait for their turn, digests
// that wait for their index, and backups that wait for their client.
//
// Only the first few chunks of a list, which are often the whole list, are built on the I/O loop.
// The rest is built by a list worker (list_worker.hpp), so heavy listing delays writes only
// briefly.
#pragma once

#include <caf/actor_system.hpp>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "actors/links.hpp"
#include "actors/node_state/cluster_backup.hpp"
#include "actors/node_state/dry_runs.hpp"
#include "actors/node_state/failover_reserve.hpp"
#include "actors/node_state/problem_monitor.hpp"
#include "actors/node_state/read_scheduler.hpp"
#include "actors/node_state/state_metrics.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/os/worker.hpp"
#include "runtime/state/tables/key_requests.hpp"
#include "runtime/state/tables/machine.hpp"

namespace blixard::actors {

class state_reader {
 public:
  /// `accepts_answers` returns whether a connection or peer can accept more answers; null means
  /// always.
  state_reader(caf::actor_system& system, const links& to, const shared_info& info,
               const state_metrics& metrics, const state::machine& machine,
               std::function<bool(const caller&)> accepts_answers)
      : system_(system),
        to_(to),
        info_(info),
        metrics_(metrics),
        machine_(machine),
        reads_(std::move(accepts_answers)) {}

  /// Ends the work on other threads. It sends messages, so it must not outlive the actor.
  void stop() {
    dry_runs_.stop();
    port_probes_.stop();
    sign_ins_.stop();
  }

  /// Serves linearizable reads whose index has been applied.
  void read(const ready_reads& r);
  void local(const local_query& q);
  void cluster_status(const status_query& question);
  /// Called after each entry, because a digest describes the state at one exact index.
  void entry_applied();
  /// Called when the state is replaced. Lists of the old state are restarted.
  void drop_lists() { reads_.drop_lists(); }
  /// Serves waiting reads at the end of a loop iteration, when sockets may accept data again.
  void end_turn();
  /// If VMs or nodes have changed, asks the planner to check again whether the cluster can tolerate
  /// a node failure (failover_reserve.hpp).
  void request_survey();
  /// Returns the list of problems, which is updated when that is due. May return null.
  [[nodiscard]] const state::problem_list* watch_problems();
  /// Drops requests whose deadline has passed.
  void expire(std::uint64_t now_ns);

 private:
  static constexpr std::size_t digests_max = 256;
  struct waiting_digest {
    log_index index;
    origin from;
  };

  static constexpr std::size_t event_waiters_max = 1024;
  struct event_waiter {
    origin from;
    frame_ptr query;  // the query with its wait_ms cleared
    log_index after;
    std::uint64_t until_ns = 0;
  };

  // --- state_reader_events.cpp
  /// Returns true if the query was queued to wait for an event, or was rejected.
  [[nodiscard]] bool queue_for_events(const origin& from, const pb::Query& q,
                                      const frame_ptr& frame);
  void serve_event_waiters(std::uint64_t now_ns);
  void audit_read(const origin& from, const pb::Query& q, const frame_ptr& frame, errc refusal);

  // The fixed cost of a read, charged to the turn's budget in addition to its answer. A key lookup
  // takes only one or two microseconds, so it is not worth reading the clock for; other queries are
  // also timed.
  static constexpr std::size_t per_read_bytes = 256;

  void serve(const origin& from, const frame_ptr& query, answers& out);
  [[nodiscard]] bool answer_gets(const origin& from, const frame& query, answers& out);
  void evaluate(const origin& from, const frame_ptr& query, answers& out);
  void begin_list(list_read r, answers& out);
  void wait(const origin& from, const frame_ptr& query, bool is_list);
  /// The types below describe the queries that the state machine cannot answer alone.
  enum class uses : std::uint8_t { nothing, data };  // a witness has no data
  struct rule {
    pb::Query::QCase what;
    uses data_use;
    state::query_authorizer needs;
    void (state_reader::*answer)(const origin&, const pb::Query&, const frame_ptr&);
  };
  [[nodiscard]] static const rule* find_rule(pb::Query::QCase what);
  [[nodiscard]] std::optional<error> refusal_of(const pb::Query& q, const rule* special) const;
  void answer_query(const origin& from, const pb::Query& q, const frame_ptr& frame, answers& out);
  void ask_state(const origin& from, const pb::Query& q, const frame_ptr& frame, answers& out);
  void ask_raft(const origin& from, const pb::Query& q, const frame_ptr& frame);
  void ask_enrollment(const origin& from, const pb::Query& q, const frame_ptr& frame);
  void whoami(const origin& from, const pb::Query& q, const frame_ptr& frame);
  void sign_in(const origin& from, const pb::Query& q, const frame_ptr& frame);  // sign_in.cpp
  void check_sso(const origin& from, const pb::Query& q, const frame_ptr& frame);
  void ask_provider(const origin& from, const pb::Sso& settings, const pb::Query& q);
  void dry_run(const origin& from, const pb::Query& q, const frame_ptr& frame);
  void ask_cache(const origin& from, const pb::Query& q, const frame_ptr& frame);
  [[nodiscard]] static frame_ptr delegate_to_peer(const origin& from, const pb::Answer& head);
  void backup(const origin& from, const pb::Query& q, node_id forwarding_peer, answers& out);
  [[nodiscard]] state::list_options list_options_for(const pb::Query& q) const;
  [[nodiscard]] std::optional<std::int64_t> lease_expired_at_ms() const;
  /// Adds information that the VM's node could not report: that it is unreachable or has lost its
  /// lease.
  void add_node_condition(pb::Answer& a, bool stale) const;
  [[nodiscard]] error witness_has_no_data() const;
  void complete_header(pb::Answer& a) const;
  void digest(const origin& from, const pb::Query& q, const frame_ptr& frame);
  void send_digest(const origin& to);
  void explain(const origin& from, const pb::Query& q, const frame_ptr& frame);
  [[nodiscard]] bool is_reachable(node_id node) const;
  void explain_reach(const origin& from, const pb::Query& q, const frame_ptr& frame);
  void logs(const origin& from, const pb::Query& q, const frame_ptr& frame);
  void leftover_logs(const origin& from, const pb::Query& q, const frame_ptr& frame);
  void logs_of_unplaced_vm(const origin& from, const pb::Query& asked, const frame_ptr& frame,
                           node_id last);
  void logs_with_previous_node(logs_request here, const pb::VmLogs& wanted, node_id former);
  void console(const origin& from, const pb::Query& q, const frame_ptr& frame);
  [[nodiscard]] vm_ptr local_vm_or_forward(const origin& from, const pb::VmRef& vm,
                                           const char* consequence, const frame_ptr& frame);
  void forward_to_node(const origin& from, const pb::Vm& vm, const frame_ptr& frame, node_id where);
  void start_job_near_disks(const origin& from, const std::string& tenant, const std::string& name,
                            const frame_ptr& frame);
  void answer_image_query(const origin& from, const pb::Query& q, const frame_ptr& frame);
  void answer_store_query(const origin& from, const pb::Query& q, const frame_ptr& frame);
  void list_paths(const origin& from, const pb::Query& q, const frame_ptr& frame);
  void node_report(const origin& from, const pb::Query& q, const frame_ptr& frame);
  void metrics_text(const origin& from, const pb::Query& q, const frame_ptr& frame);
  void answer_stats(const origin& from, const pb::Query& q, const frame_ptr& frame);
  [[nodiscard]] static std::string read_os_name();
  void answer(const origin& to, const pb::Answer& a);
  void refuse(const origin& to, const error& e);
  [[nodiscard]] pb::Answer vm_not_found_answer(const std::string& tenant, const std::string& name,
                                               const frame& asked) const;

  caf::actor_system& system_;
  const links& to_;
  const shared_info& info_;
  const state_metrics& metrics_;
  const state::machine& machine_;
  const std::string os_name_ = read_os_name();  // at startup, because the drive may hang later
  read_scheduler reads_;
  std::vector<batches::operation> gets_;  // reused, like found_
  state::found_keys found_;
  std::vector<waiting_digest> digests_;  // waiting for an index that is not applied yet; bounded
  std::vector<event_waiter> event_waiters_;
  log_index checked_event_index_;  // the last event index when the waiters were last checked
  backups backups_{to_, info_};
  dry_runs dry_runs_{to_, info_};
  const std::shared_ptr<latest_survey> survey_ = std::make_shared<latest_survey>();
  problem_monitor problems_{to_, info_, machine_};
  worker port_probes_{"blixard-port", {.threads = 16}};
  worker sign_ins_{"blixard-sign-in", {.threads = 8}};  // they need no credentials
};

}  // namespace blixard::actors
