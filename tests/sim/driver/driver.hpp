// One simulated node: the product's cluster member (runtime/consensus/member/member.hpp), its store
// on a simulated disk, the lanes to its peers, its state machine and its VMs.
//
// Work that is asynchronous in a real node (disk, state machine) runs here in "turns" that the
// world schedules. The work itself is product code (runtime/consensus/member/disk_writer.hpp,
// state_replica.hpp). The driver reimplements only the logic that the actors add, and the `mutant`
// bugs of options.hpp are injected into that logic.
//
//   receive / request / tick --> member --> disk mail     -(turn::disk)---> persisted
//                                      '--> state mail    -(turn::machine)-> applied, replies
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <set>
#include <variant>
#include <vector>

#include "runtime/consensus/controllers/controllers.hpp"
#include "runtime/consensus/member/disk_writer.hpp"
#include "runtime/consensus/member/lease_codec.hpp"
#include "runtime/consensus/member/local_lease.hpp"
#include "runtime/consensus/member/member.hpp"
#include "runtime/consensus/member/state_replica.hpp"
#include "runtime/net/routing/lanes.hpp"
#include "runtime/net/routing/path_meter.hpp"
#include "runtime/net/routing/peer_keys.hpp"
#include "tests/sim/site.hpp"

namespace blixard::sim {

using link_lanes = routing::lanes<wire>;

class driver final : private consensus::member_environment,
                     private consensus::disk_writer::listener,
                     private consensus::state_replica::listener,
                     private consensus::controllers::listener {
 public:
  /// Starts the node's process from the contents of the site's disk.
  driver(site& where, host& world);

  void tick();
  void receive(const wire& w);
  void request(const client_request& r);
  void on_turn(turn what);
  /// Membership changes that the nemesis makes in the role of an administrator.
  void change_membership(const raft::conf_change& change);
  void remove(node_id id);
  /// Handles the join request of a node with an empty disk. Replies once the node is admitted.
  void admit(const client_request& from, const site& who);
  /// Corrects a member's address in the cluster state.
  void learn_address(const site& who);
  void transfer(node_id target);
  /// Requests a longer lease, so that the node's VMs survive a planned stop.
  void ask_for_longer_lease();
  void set_failover(std::uint32_t seconds);
  /// Reports a node as down, as that node would when its host shuts down.
  void report_down(const pb::Node& node);
  /// Asks to drop the last other replica of a VM, as its relay would. The VM need not exist.
  void ask_to_drop(node_id replica);
  /// Starts a read that no client waits for, only to check the index at which it is confirmed.
  void probe_read();
  /// Flushes the hints that mark entries as durable, as half a second without writes would.
  void flush_hints();

  [[nodiscard]] const raft::core& core() const noexcept { return member_->core(); }
  [[nodiscard]] const state::machine& machine() const noexcept { return state_->state(); }
  [[nodiscard]] link_lanes& lane(node_id to, bool bulk);
  /// Returns this node's view of the members, as actors/node_state/status.cpp derives it.
  [[nodiscard]] state::node_observer observer();
  /// Returns true if the node has learned of its removal and wants to exit.
  [[nodiscard]] bool gone() const noexcept { return gone_; }
  [[nodiscard]] consensus::registration::moment moment() const;

 private:
  struct repaired {};
  /// A message for the disk, as in the WAL actor's mailbox. A `snapshot` is one that this node has
  /// taken, and a `log_index` allows compaction up to that index.
  using disk_mail =
      std::variant<consensus::persist_request, snapshot, consensus::snapshot_write_job,
                   consensus::incoming_chunk, log_index, repaired>;
  /// A message for the state machine, as in the node-state actor's mailbox. A `snapshot` is to be
  /// installed, and a `conf_state` requests a new snapshot.
  using state_mail =
      std::variant<consensus::committed, consensus::ready_reads, snapshot, conf_state>;

  // consensus::member_environment, driver.cpp
  [[nodiscard]] std::uint64_t now_ns() const override { return where_.clock.at(world_.now()); }
  [[nodiscard]] std::uint64_t boottime_ns() const override { return now_ns(); }
  [[nodiscard]] std::int64_t uptime_ms() const override;  // driver_clock.cpp
  [[nodiscard]] std::int64_t unix_ms() const override;
  [[nodiscard]] clock_report host_clock() const override;
  [[nodiscard]] consensus::running_clock known_clock() const override { return granted_clock_; }
  void take_report(consensus::lease_request report);
  void flush_soon() override { flush_wanted_ = true; }  // flush() runs after every input
  void persist(consensus::persist_request&& request) override;
  void compact(log_index through) override { mail_.emplace_back(through); }
  void keep(consensus::incoming_chunk&& chunk) override { mail_.emplace_back(std::move(chunk)); }
  void clear_damage_record() override { mail_.emplace_back(repaired{}); }
  void apply(consensus::committed&& batch) override;
  void install(const snapshot& s) override { put(s); }
  void read(consensus::ready_reads&& r) override { put(std::move(r)); }
  void take_snapshot(const conf_state& conf) override { put(conf); }
  [[nodiscard]] std::string describe(const snapshot& s) const override;
  void send(consensus::to_peers&& frames) override;
  void grant(const consensus::lease_request& asked, std::uint64_t lease_ns) override;
  [[nodiscard]] bool is_present(node_id id) const override { return world_.is_up(id); }
  [[nodiscard]] tl::expected<node_id, error> who_is_at(const std::string& where) const override {
    return world_.who_is_at(*net::address::parse(where));
  }
  [[nodiscard]] std::uint32_t level() const override { return machine().inventory()->level; }
  [[nodiscard]] std::shared_ptr<const state::inventory> inventory() const override {
    return machine().inventory();
  }
  void refuse(const consensus::origin& to, const error& why) override;
  void done(const consensus::origin& to, const std::string& message) override;
  void route(const consensus::origin& from, frame_ptr frame) override;
  void leader_changed(node_id, blixard::term) override {}
  void view_changed() override {}
  void note(consensus::member_event what, node_id who, std::uint64_t a, std::uint64_t b) override;
  void end(int code, const std::string& why) override;

  // driver.cpp
  [[nodiscard]] bool has(mutant m) const noexcept { return common_.driver_bug == m; }
  [[nodiscard]] bool is_leader() const noexcept { return core().is_leader(); }
  void flush();
  void post(node_id to, bool bulk, frame_ptr f);
  void gather_put(const client_request& r, batches::operation put);
  void propose_gathered();
  void answer(const consensus::origin& to, reply_kind kind,
              std::shared_ptr<const pb::Answer> answer = nullptr, bool is_known = false);
  void propose_own(const slice& command) { propose_unchanged(signed_by_this_node(command)); }
  void propose_unchanged(const slice& command, node_id from = {});

  // permissions.cpp
  [[nodiscard]] slice signed_by_this_node(const slice& command) const;
  void note_removals();
  [[nodiscard]] bool ignores(node_id peer) const;

  // driver_disk.cpp
  void recover();
  [[nodiscard]] consensus::options member_options(storage::recovery& found) const;
  void first_start(storage::recovery& found);
  void read_mail();
  void write_when_due();
  void finish_write();
  void plan_ahead();
  void expect_power() const;
  void on_disk(consensus::persist_request& r) { disk_->add(std::move(r)); }
  void on_disk(snapshot& own) { disk_->store(std::move(own)); }
  void on_disk(consensus::snapshot_write_job& write_job) { disk_->place(write_job); }
  void on_disk(const consensus::incoming_chunk& c);
  void on_disk(log_index through) { disk_->compact(through); }
  void on_disk(repaired);

  // driver_paths.cpp
  void measure_paths();
  [[nodiscard]] path_report report_paths() const;

  // driver_drive.cpp
  [[nodiscard]] bool is_drive_busy() const { return syncing_ || now_ns() < drive_busy_until_; }
  /// Keeps the drive busy for the syncs since the last call, and for `more`.
  void wait_for_syncs(std::uint64_t more = 0);
  void finish_sync();
  void probe_drive();

  // consensus::disk_writer::listener, driver_disk.cpp
  void written(const std::vector<consensus::persist_request>& what, persist_seq last,
               bool synced) override;
  void space_changed(const consensus::disk_space& now, const std::string& updates) override;
  void file(consensus::snapshot_write_job&& write_job) override;
  void stored(snapshot&& s) override;
  void on_snapshot_not_stored(log_index index, const storage::storage_error& why) override;
  void failed(const storage::storage_error& why) override;

  // driver_state.cpp
  void put(state_mail m);
  void run_machine();
  void on_state(consensus::committed& batch) { state_->apply(std::move(batch)); }
  void on_state(const consensus::ready_reads& r) { state_->read(r); }
  void on_state(const snapshot& s) { state_->install(s); }
  void on_state(const conf_state& conf);
  void finish_load();
  void answer_read(const consensus::read_request& r);

  // consensus::replica::listener, driver_state.cpp
  void entry_applied(const entry& e) override;
  void answer(const consensus::origin& to, const entry& e, pb::Answer& result) override;
  void answer_puts(const consensus::origin& to, slice result) override;
  void new_state() override {}
  void on_inventory_changed() override {}
  void on_nodes_changed(std::vector<state::leaseholder>&& holders,
                        consensus::voter_set&& voters) override;
  void all_vms(consensus::vm_sync&& all) override;
  void vms_changed(consensus::vm_update&& changed) override;
  void state_applied(log_index index) override;
  void load(const snapshot& s) override;
  void evaluate(const consensus::ready_reads& r) override;
  void forward_read(consensus::read_request& r) override;

  // consensus::controllers::listener, driver_state.cpp
  void propose(consensus::proposal_purpose why, slice command) override;
  void place(std::vector<consensus::place_vm>&& vms) override;
  void ask(consensus::step_request /*request*/) override {}  // see tests/sim/workflows
  void withhold_leases(std::vector<node_id> nodes) override {
    if (!has(mutant::hung_node_keeps_lease)) member_->withhold_leases(std::move(nodes));
  }

  // driver_state.cpp: running VMs, and the node's lease
  void run_vms();
  void find_stale_vms();
  void send_own(const slice& command);
  void renew_lease();
  void send_report(node_id to, std::uint64_t incarnation);
  void granted(node_id from, const slice& body);
  void run_controllers();
  [[nodiscard]] std::uint64_t any_ready_node();
  void create_vms();

  // driver_vms.cpp: VMs with disks
  void send_command(const pb::Command& c);
  [[nodiscard]] bool open_disk(std::uint64_t id);
  void remove_file(const std::string& disk);
  void supervise_vms();
  void carry_out_removals();
  [[nodiscard]] bool use_trash(const std::string& name, pb::Command& c);
  void manage_vms();
  [[nodiscard]] bool is_disk_available(const pb::Vm& vm) const;

  // driver_policies.cpp
  struct run_work;
  void work_on_policies();
  void manage_migrating_vm();
  void supervise_migrating_vm(const pb::Vm& vm);

  // driver_suspends.cpp
  void work_on_suspends();
  void manage_suspendable_vm(const pb::Vm* vm);
  void supervise_suspendable_vm(const pb::Vm& vm);
  [[nodiscard]] pb::MemoryReport::Step save_memory(const pb::Vm& vm);
  void validate_saved_memory(const pb::Vm& vm);
  [[nodiscard]] bool prepare_resume(std::uint64_t id);

  // driver_jobs.cpp
  void work_on_jobs();
  void manage_job(const pb::Vm* vm);
  void supervise_job(const pb::Vm& vm);
  void check_job_deletion(const entry& e);

  // driver_hardware.cpp
  [[nodiscard]] std::shared_ptr<const pb::Node> offered() const;
  void work_on_hardware();
  void manage_pc(const std::string& name);
  void supervise_pc(const pb::Vm& vm);
  [[nodiscard]] bool starts_pc(const pb::Vm& vm);

  // driver_tasks.cpp
  struct task_work;
  void work_on_tasks();
  void deliver_task_answers(const entry& e);

  site& where_;
  host& world_;
  const settings& common_;
  checker& checks_;
  std::unique_ptr<consensus::disk_writer> disk_;
  std::unique_ptr<consensus::state_replica> state_;
  std::unique_ptr<consensus::controllers> controllers_;
  std::unique_ptr<consensus::member> member_;
  /// by read round: the highest commit index at its start
  std::map<std::uint64_t, log_index> needed_;
  raft::decoded_message sent_;         // scratch buffer
  routing::peer_keys keys_{600 * ms};  // two election timeouts
  std::shared_ptr<task_work> tasks_;   // null unless this seed tests tasks
  std::shared_ptr<run_work> run_;      // null until the node gets a backup run
  std::shared_ptr<const pb::Vm> job_;  // the job VM as of job_index_
  log_index job_index_;
  bool gone_ = false;
  std::uint64_t ticks_ = 0;

  bool flush_wanted_ = false;
  std::vector<disk_mail> mail_;
  std::vector<disk_mail> reading_;  // scratch buffer
  std::optional<consensus::snapshot_write_job> filing_;
  bool writing_ = false;
  std::uint64_t disk_due_ns_ = 0;  // when the disk writer must run even without new mail
  bool disk_full_ = false;
  persist_seq newest_write_;
  struct sync {
    persist_seq seq;  // 0 for a probe
    std::uint64_t due_ns;
    std::uint64_t took_ns;
  };
  std::optional<sync> syncing_;
  std::uint64_t counted_syncs_ = where_.disk.syncs();  // the disk outlives the process
  std::uint64_t drive_busy_until_ = 0;
  std::uint64_t synced_ns_ = 0;
  std::vector<state_mail> state_mail_;
  std::optional<snapshot> loading_;
  consensus::proposals gathered_;  // commands that will reach the member together
  bool machine_woken_ = false;

  struct link {
    link();
    link_lanes main;
    link_lanes bulk;
  };
  std::vector<std::unique_ptr<link>> links_;  // by node id

  consensus::local_lease lease_{
      {.usual_ns = common_.times.lease_ns, .renew_ns = common_.times.renew_ns}};
  consensus::leader_contact contact_{common_.times.renew_ns, now_ns()};
  struct path {
    routing::path_meter meter;
    std::uint64_t ping_ns = 0;  // when the unanswered one was sent
    bool is_connected = false;
  };
  std::map<node_id, path> paths_;
  std::set<std::uint64_t> assigned_;   // VMs that are assigned to this node
  std::set<std::uint64_t> stale_vms_;  // VMs frozen here that may have been started elsewhere
  std::uint64_t stale_vms_stop_ns_ = 0;
  consensus::running_clock granted_clock_;
};

/// Returns the node description that a site registers.
[[nodiscard]] std::shared_ptr<const pb::Node> described(const site& where);

/// Loads a snapshot. Returns its state and the cluster that it belongs to.
[[nodiscard]] std::pair<state::machine, cluster_id> state_of(const snapshot& s);

/// Returns the context of a membership change, which gives the state machine the node's address.
[[nodiscard]] slice context_of(node_id id);

/// Returns the command without its operation id, so that a retry counts as a new command.
[[nodiscard]] slice without_session(const slice& command);

}  // namespace blixard::sim
