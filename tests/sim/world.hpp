// The simulated world: sites, network, clients, the nemesis that injects faults, and virtual time.
// It runs one event at a time.
//
// The options determine everything: run() gives the same outcome, including the hash, on every
// machine and in every build type. A violated invariant throws `failure`, which ends the run.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "runtime/consensus/member/recovery.hpp"
#include "runtime/net/transport/peer_address.hpp"
#include "tests/sim/action.hpp"
#include "tests/sim/clients.hpp"
#include "tests/sim/driver/driver.hpp"
#include "tests/sim/options.hpp"
#include "tests/sim/roster.hpp"
#include "tests/sim/site.hpp"

namespace blixard::sim {

struct outcome {
  std::uint64_t hash = 0;  // hash of the whole history
  bool failed = false;
  std::string check;  // the invariant that failed
  std::string what;
  std::vector<std::string> last_events;
  // Activity counters. A simulation in which nothing happens finds no bugs.
  std::uint64_t events = 0;
  std::uint64_t virtual_ms = 0;
  std::uint64_t answered = 0;  // client operations
  std::uint64_t commits = 0;
  std::uint64_t elections = 0;
  std::uint64_t crashes = 0;
  std::uint64_t installs = 0;
  std::uint64_t transfers = 0;  // snapshot transfers started
  std::uint64_t resumed = 0;    // snapshot transfers resumed after a gap or a restart
  std::uint64_t vm_starts = 0;
  std::uint64_t downs = 0;  // nodes declared down
  std::uint64_t members_changed = 0;
  std::uint64_t disks_lost = 0;
  std::uint64_t recoveries = 0;  // clusters created by recovery or restore
  std::uint64_t undecided = 0;   // keys whose linearizability search hit the step limit
};

class world final : public host {
 public:
  explicit world(const options& o);
  outcome run();

  // Implementation of `host`
  [[nodiscard]] std::uint64_t now() const noexcept override { return now_; }
  [[nodiscard]] const settings& common() const noexcept override { return settings_; }
  dice& chance() noexcept override { return dice_; }
  [[nodiscard]] bool is_healing() const noexcept override { return healing_; }
  checker& checks(const site& where) noexcept override {
    return clusters_[where.generation].checks;
  }
  void wake(node_id id, turn what) override;
  void transmit(node_id from, node_id to, bool bulk) override;
  void reply(client_reply r) override;
  [[nodiscard]] bool is_up(node_id id) const override;
  [[nodiscard]] bool can_connect(node_id from, node_id to) const override {
    return is_up(to) && !is_cut(from, to) && !is_cut(to, from);
  }
  void applied(const site& where, const entry& e, const pb::Answer& answer,
               const state::machine& after) override;
  void on_peers_changed(const site& where, const state::machine& machine) override;
  void on_feature_level(const site& where, std::uint32_t level) override;
  [[nodiscard]] node_id who_is_at(const net::address& where) const override;
  void removed(node_id id) override { removed_.insert(id); }
  void exits_as_removed(node_id id) override;
  void leads(node_id id) override;
  void on_vm_changed(const site& where, const pb::Vm& vm) override;
  std::uint64_t vm_starts(const site& where, std::uint64_t vm) override;
  void vm_resumes(const site& where, std::uint64_t vm) override;
  void registers(const site& where) override;
  vm_data& data() noexcept override { return vm_data_; }
  void misses_disk(const site& where, std::uint64_t vm, std::string_view disk) override;
  void trace(const char* what, node_id id, std::uint64_t a, std::uint64_t b) override;

 private:
  struct link {
    net::peer_address at;
    std::uint64_t incarnation = 0;  // the connected peer's incarnation; 0 if not connected
    std::uint64_t next_dial = 0;
  };
  struct member {
    explicit member(node_id id, std::uint64_t seed) : where(id, seed) {}
    site where;
    std::unique_ptr<driver> process;  // null while the node is down
    std::uint64_t incarnation = 0;    // events for an earlier incarnation are dropped
    std::uint64_t paused_until = 0;
    std::uint64_t stalled_until = 0;  // its state machine is stalled until then
    // It is deposed as soon as it commits beyond this index as leader.
    log_index depose_after_index{UINT64_MAX};
    std::vector<char> pumping;       // by receiver and connection: pump() is scheduled
    std::vector<action> held;        // events that arrived while it was paused
    bool left = false;               // it was removed and has exited
    bool must_end = false;           // it has contacted the cluster that replaced its own
    std::optional<bool> was_member;  // whether the cluster knew its id when it asked to join
    std::unique_ptr<storage::sim_disk> older;  // an older copy of its disk
    std::map<node_id, link> links;             // the connections that it has dialled
    std::map<node_id, net::address> peers;     // last known addresses; survive a restart
  };
  struct event {
    std::uint64_t time = 0;
    std::uint32_t slot = 0;  // index into runs_
  };
  struct record {
    std::uint64_t time = 0;
    const char* what = "";
    std::uint64_t node = 0;
    std::uint64_t a = 0;
    std::uint64_t b = 0;
  };

  /// One cluster in the chain of recoveries. All but the newest are obsolete, although their
  /// members may not know that.
  struct cluster {
    cluster_id id;
    checker checks;
    log_index first_index;     // index of its first snapshot; 0 for the first cluster
    bool ends_former = false;  // created by `recover`, so the previous cluster must stop
    std::uint32_t level = 0;   // the highest feature level that any node has seen
  };

  /// The data that a recovered or restored cluster must keep.
  struct inherited_state {
    state::machine state;
    log_index committed;  // `state` is known to be committed up to this index
    std::vector<clients::answered_write> writes;
  };

  // world.cpp
  [[nodiscard]] ppm probability(fault f) const noexcept {
    return probabilities_[static_cast<std::size_t>(f)];
  }
  void choose_parameters();
  void choose_snapshot_settings();
  void choose_small_disks();
  void bootstrap_cluster();
  void step();
  [[nodiscard]] action& place(std::uint64_t time);
  template <class What>
  void later(std::uint64_t delay, What&& what) {
    place(now_ + delay).put(std::forward<What>(what));
  }
  /// Runs `what` in a node's process, unless that incarnation has ended. A paused process runs it
  /// when it resumes.
  template <class What>
  void guarded(member& m, std::uint64_t incarnation, What&& what) {
    if (m.incarnation != incarnation || !m.process) return;
    if (now_ < m.paused_until) {
      m.held.emplace_back().put(
          [this, &m, incarnation, what = std::decay_t<What>(std::forward<What>(what))]() mutable {
            guarded(m, incarnation, std::move(what));
          });
      return;
    }
    try {
      what(*m.process);
    } catch (const process_ended&) {
      return end_process(m);
    }
    if (m.process->core().commit() > m.depose_after_index) depose_after_commit(m);
  }
  template <class What>
  void on_node(node_id id, std::uint64_t delay, What what) {
    auto& m = members_.at(id);
    later(delay, [this, &m, incarnation = m.incarnation, what = std::move(what)]() mutable {
      guarded(m, incarnation, std::move(what));
    });
  }
  template <class What>
  void run_now(node_id id, What&& what) {
    auto& m = members_.at(id);
    guarded(m, m.incarnation, std::forward<What>(what));
  }
  void depose_after_commit(member& m);
  void schedule_tick(node_id id, std::uint64_t incarnation);
  [[nodiscard]] std::uint64_t draw_rate(node_id id);
  void start(node_id id);
  void pump(node_id from, node_id to, bool bulk);
  void chunk_arrived(node_id from, node_id to);
  void deliver(wire&& w);
  void arrive(wire&& w);
  void run_client(std::uint32_t client);
  /// Returns the leader of the newest cluster, or null.
  [[nodiscard]] driver* leader();
  [[nodiscard]] bool passes_handshake(const wire& w, const site& to) const;
  [[nodiscard]] std::uint32_t generation() const noexcept {
    return static_cast<std::uint32_t>(clusters_.size() - 1);
  }

  // nemesis.cpp
  void nemesis();
  void let_guests_write();
  void strike(fault f);
  void stop(member& m, bool power);
  void end_process(member& m);
  void operate(member& m, fault f);
  void hit_disk(member& m, fault f);
  void stop_soon(member& m);
  void change_failover(member& m);
  void cut_links(fault f);
  void inject_data_loss(member& m, fault f);
  void split();
  void cut_between(node_id a, node_id b);
  void cut_ring();
  void cut_bridge();
  void flap();
  void fail_sync(member& m);
  void fill_disk(member& m);
  void corrupt_disk(member& m, fault how);
  [[nodiscard]] bool is_other_damaged(const member& m) const;
  [[nodiscard]] bool is_voter_anywhere(node_id id) const;
  [[nodiscard]] bool may_be_damaged(const member& m) const;
  void jump_clock(member& m);
  void step_wall_clock();  // wall_clocks.cpp
  void expect_settled_time();
  void cut_one_way();
  void isolate(node_id id);
  void depose(member& m);
  void expect_single_instance(const site& where, std::uint64_t vm);
  void probe_reads();
  void probe_often(std::uint64_t until);
  void isolate_slowest_leader();
  void cut_power();
  void stall(member& m);
  void pause(member& m);
  void change_membership();
  void transfer_leadership();
  [[nodiscard]] std::size_t count_witnesses(const std::vector<node_id>& ids) const;
  void replace_members(node_id lead, const std::vector<node_id>& voters);
  node_id new_member(bool witness);
  void split_after_change();
  void ask_change(node_id lead, raft::conf_change change);
  [[nodiscard]] member* random_running_member();
  [[nodiscard]] bool is_cut(node_id from, node_id to) const;

  // admission.cpp
  void start_joining(member& m);
  void ask_to_join(member& m, std::uint64_t incarnation);
  void admission_answered(const client_reply& r);
  void lose_disk();
  void lose_disk_of(member& m);
  [[nodiscard]] bool may_lose_disk(const member& m) const;

  // copies.cpp
  void save_disk_copy(member& m);
  void restore_disk_copy(member& m, const storage::sim_disk& copy);
  void restore_older_copy(member& m);
  /// `old` must have an older copy of its disk.
  void restore_all_from_copies(const member& old);

  // recoveries.cpp
  void add_cluster(cluster_id id, log_index first_index, bool ends_former);
  void assign_to_newest_cluster(site& where);
  void recover();
  void restore();
  void take_backup();
  [[nodiscard]] member* survivor();
  void stop_all();
  [[nodiscard]] std::set<node_id> choose_returning(const member& survivor, std::size_t most);
  void lose_all_but(const member& survivor, const std::set<node_id>& left);
  void dial_others(member& m, std::uint32_t of);
  void meet(member& m, const member& other);
  void stop_obsolete_member(member& m);
  void on_obsolete_leader(member& m);
  [[nodiscard]] consensus::recovery_info info();
  [[nodiscard]] cluster_id recover_disk(member& m, const slice& applied, state::machine& all);
  void expect_no_start(member& m);
  [[nodiscard]] cluster_id restore_disk(member& m);
  void start_new_cluster(member& m, cluster_id id, const inherited_state& left, bool ends_former);
  void expect_kept(const inherited_state& left, state::machine& now) const;
  void carry_over_vms(const state::machine& now);
  void end_long_leases_unknown_to(const state::machine& left);
  void join_newest_cluster(member& m);

  // addresses.cpp
  [[nodiscard]] bool is_up(const link& l, const member& to) const;
  [[nodiscard]] link& link_of(member& from, const member& to);
  [[nodiscard]] bool can_reach(member& from, member& to);
  void learn_peer_address(member& who, const member& whom, const net::address& where);
  void change_address(member& m);
  void change_all_addresses();
  void set_join_addresses();
  void search_for_peers();
  void report_address(member& m);

  // versions.cpp
  void update();
  [[nodiscard]] bool are_programs_old() const;
  void update_all();

  // permissions.cpp
  struct permissions_work;
  void begin_with_permissions();
  void run_officials();
  void official_answered(const client_reply& r) const;

  // comeback.cpp
  void begin_comeback();
  void advance_comeback();
  void on_readmitted(node_id id);
  [[nodiscard]] bool is_isolated_for_comeback(node_id id) const noexcept {
    return std::ranges::find(comeback_.apart, id) != comeback_.apart.end();
  }

  // failover.cpp
  struct failover;
  void check_failover_forecast();

  // lasting.cpp
  struct lasting;
  void use_real_timings();
  void run_with_lasting_faults();
  /// Returns the node of each VM.
  std::map<std::uint64_t, node_id> start_vms(bool leaves_nodes_empty);
  [[nodiscard]] bool runs_unpaused(std::uint64_t vm, node_id node) const;

  // absence.cpp
  struct lasting_faults {
    std::function<void()> inject;
    node_id unsteady_host;  // its VMs may be paused at any time
    bool are_clear_cut = false;
    node_id only_hub = {};  // no other node has all its paths
  };
  struct absence;
  /// Precondition: there is a leader.
  void check_absence(const lasting_faults& faults);

  // lasting_links.cpp
  struct lasting_links;
  void run_with_bad_links();
  bool has_dropped_replica_ = false;

  // ending.cpp
  void end();
  void heal();
  void expect_progress();
  void expect_voter_limit();
  [[nodiscard]] std::string describe_nodes() const;
  void check_acknowledged() const;
  /// Returns the value of each client key; 0 if the key does not exist.
  [[nodiscard]] std::vector<std::uint64_t> values_in(const state::machine& machine) const;
  void check_histories();
  outcome result() const;

  options options_;
  dice dice_;
  std::array<ppm, fault_count> probabilities_;
  settings settings_;
  std::deque<cluster> clusters_;
  vm_data vm_data_;
  roster<member> members_;
  std::unique_ptr<clients> clients_;
  std::shared_ptr<permissions_work> permissions_;  // null unless this seed tests permissions
  std::shared_ptr<class task_model> tasks_;        // null unless this seed tests tasks
  std::vector<std::uint64_t> client_wakes_;        // by client: when its current timer fires

  std::vector<event> events_;  // sorted, with the next event last
  /// The events' actions. They are stored separately so that inserting an event moves none of them.
  std::deque<action> runs_;
  std::vector<std::uint32_t> free_runs_;
  std::uint64_t now_ = 0;
  bool healing_ = false;
  std::set<std::pair<node_id, node_id>> cuts_;
  struct flapping_link {
    node_id a;
    node_id b;
    std::uint64_t period = 0;
    std::uint64_t until = 0;
  };
  flapping_link flapping_;
  struct comeback {
    enum class stage : std::uint8_t { none, grows, shrinks, returns, meets };
    stage now = stage::none;
    std::vector<node_id> apart;  // cut off from all other nodes
    node_id added;
    node_id removed;
    std::uint64_t until = 0;
  };
  comeback comeback_;
  struct saved_backup {
    std::vector<std::byte> file;  // empty if there is no backup
    std::vector<clients::answered_write> writes;
  };
  saved_backup backup_;
  std::map<std::uint64_t, std::uint64_t> vm_created_at_;  // by VM id: the log index of its creation
  std::map<std::uint64_t, std::uint64_t> vm_runs_;        // by VM id: how often it has started
  std::set<node_id> removed_;                             // all nodes that were ever removed
  std::uint64_t jumped_at_ = 0;
  std::uint64_t cut_until_ = 0;
  /// By sender and receiver: when the last bulk frame arrives.
  std::map<std::pair<node_id, node_id>, std::uint64_t> bulk_arrival_;
  std::uint64_t bulk_bytes_ = 0;  // snapshot bytes delivered
  std::uint64_t next_id_ = 0;
  std::uint64_t initial_nodes_ = 0;
  bool drifts_ = false;
  node_id slowest_;  // the one node with a slow clock while all others are fast; 0 if there is none
  bool witnesses_ = false;
  bool addresses_change_ = false;
  std::uint64_t address_changes_ = 0;
  std::vector<net::address> join_addresses_;  // the addresses given to --join

  std::uint64_t hash_ = 0xCBF29CE484222325ULL;
  std::vector<record> recent_;  // ring buffer of the last events
  std::uint64_t recorded_ = 0;
  outcome counts_;
};

/// Runs one simulation. Failures, including failed CHECKs, are returned in the outcome.
[[nodiscard]] outcome simulate(const options& o);

}  // namespace blixard::sim
