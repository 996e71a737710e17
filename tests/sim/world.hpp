// The simulated world: sites, network, clients, nemesis, virtual time; one event after the other.
//
// Everything follows from options: run() gives the same outcome, hash included, on every machine
// and in every build type. A broken invariant ends the run as `failure`.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <deque>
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
  std::uint64_t hash = 0;  // of the whole history
  bool failed = false;
  std::string check;  // the invariant that failed
  std::string what;
  std::vector<std::string> last_events;
  // How much happened: a simulation that does nothing finds nothing.
  std::uint64_t events = 0;
  std::uint64_t virtual_ms = 0;
  std::uint64_t answered = 0;  // client operations
  std::uint64_t commits = 0;
  std::uint64_t elections = 0;
  std::uint64_t crashes = 0;
  std::uint64_t installs = 0;
  std::uint64_t transfers = 0;  // of snapshots, begun
  std::uint64_t resumed = 0;    // of them, that went on behind a gap or a restart
  std::uint64_t vm_starts = 0;
  std::uint64_t downs = 0;  // nodes declared down
  std::uint64_t members_changed = 0;
  std::uint64_t disks_lost = 0;
  std::uint64_t recoveries = 0;  // clusters that were made of others
  std::uint64_t undecided = 0;   // keys whose history was too hard to search
};

class world final : public host {
 public:
  explicit world(const options& o);
  outcome run();

  // host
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
  void applied(const site& where, const entry& e, const pb::Answer& answer,
               const state::machine& after) override;
  void peers_are(const site& where, const state::machine& machine) override;
  void level_is(const site& where, std::uint32_t level) override;
  [[nodiscard]] node_id who_is_at(const net::address& where) const override;
  void removed(node_id id) override { removed_.insert(id); }
  void goes(node_id id) override;
  void leads(node_id id) override;
  void vm_is(const site& where, const pb::Vm& vm) override;
  std::uint64_t vm_starts(const site& where, std::uint64_t vm) override;
  void vm_goes_on(const site& where, std::uint64_t vm) override;
  void registers(const site& where) override;
  vm_data& data() noexcept override { return vm_data_; }
  void misses_disk(const site& where, std::uint64_t vm, std::string_view disk) override;
  void trace(const char* what, node_id id, std::uint64_t a, std::uint64_t b) override;

 private:
  struct link {
    net::peer_address at;
    std::uint64_t incarnation = 0;  // of the peer that it is connected to; 0: it is not
    std::uint64_t next_dial = 0;
  };
  struct member {
    explicit member(node_id id, std::uint64_t seed) : where(id, seed) {}
    site where;
    std::unique_ptr<driver> process;  // null: down
    std::uint64_t incarnation = 0;    // events of an earlier one are void
    std::uint64_t paused_until = 0;
    std::uint64_t stalled_until = 0;           // its state machine
    log_index falls_behind{UINT64_MAX};        // as a leader that commits more than this
    std::vector<char> pumping;                 // by receiver and connection: on its way to send
    std::vector<action> held;                  // what arrived while it was paused
    bool left = false;                         // it was removed, and went
    bool must_end = false;                     // it has met the cluster that came after its own
    std::optional<bool> was_member;            // what it heard when it asked to join
    std::unique_ptr<storage::sim_disk> older;  // a copy of its disk
    std::map<node_id, link> links;             // that it has dialled
    std::map<node_id, net::address> peers;     // as the state said last, also for its next life
  };
  struct event {
    std::uint64_t time = 0;
    std::uint32_t slot = 0;  // of runs_
  };
  struct record {
    std::uint64_t time = 0;
    const char* what = "";
    std::uint64_t node = 0;
    std::uint64_t a = 0;
    std::uint64_t b = 0;
  };

  /// All of them but the newest are over. Members that come back may not know.
  struct cluster {
    cluster_id id;
    checker checks;
    log_index founded;         // 0: it is the first one
    bool ends_former = false;  // by `recover`: the one before must not go on
    std::uint32_t level = 0;   // the highest that anybody has seen
  };

  /// What a cluster that is made of this one has to have.
  struct heritage {
    state::machine state;
    log_index committed;  // surely, of what is in it
    std::vector<clients::answered_write> writes;
  };

  // world.cpp
  [[nodiscard]] ppm dial(fault f) const noexcept { return dials_[static_cast<std::size_t>(f)]; }
  void settle_parameters();
  void settle_snapshots();
  void settle_small_disks();
  void found_cluster();
  void step();
  [[nodiscard]] action& place(std::uint64_t time);
  template <class What>
  void later(std::uint64_t delay, What&& what) {
    place(now_ + delay).put(std::forward<What>(what));
  }
  /// Runs something in a process, unless it has died since; a paused one does it when it wakes up.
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
    if (m.process->core().commit() > m.falls_behind) led_far_enough(m);
  }
  template <class What>
  void on_node(node_id id, std::uint64_t delay, What what) {
    auto& m = members_.at(id);
    later(delay, [this, &m, incarnation = m.incarnation, what = std::move(what)]() mutable {
      guarded(m, incarnation, std::move(what));
    });
  }
  template <class What>
  void at_once(node_id id, What&& what) {
    auto& m = members_.at(id);
    guarded(m, m.incarnation, std::forward<What>(what));
  }
  void led_far_enough(member& m);
  void schedule_tick(node_id id, std::uint64_t incarnation);
  [[nodiscard]] std::uint64_t draw_rate(node_id id);
  void start(node_id id);
  void pump(node_id from, node_id to, bool bulk);
  void chunk_arrived(node_id from, node_id to);
  void deliver(wire&& w);
  void arrive(wire&& w);
  void run_client(std::uint32_t client);
  /// Of the newest cluster.
  [[nodiscard]] driver* leader();
  [[nodiscard]] bool is_let_in(const wire& w, const site& to) const;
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
  void go_on_from_older(member& m, fault f);
  void split();
  void cut_between(node_id a, node_id b);
  void cut_ring();
  void cut_bridge();
  void flap();
  void fail_sync(member& m);
  void fill_disk(member& m);
  void spoil(member& m, fault how);
  [[nodiscard]] bool is_other_damaged(const member& m) const;
  [[nodiscard]] bool is_believed_in(node_id id) const;
  [[nodiscard]] bool may_be_damaged(const member& m) const;
  void jump_clock(member& m);
  void cut_one_way();
  void isolate(node_id id);
  void fall(member& m);
  void runs_alone(const site& where, std::uint64_t vm);
  void probe_reads();
  void probe_often(std::uint64_t until);
  void cut_at_the_edge();
  void cut_power();
  void stall(member& m);
  void pause(member& m);
  void change_membership();
  void hand_over();
  [[nodiscard]] std::size_t count_witnesses(const std::vector<node_id>& ids) const;
  void replace_members(node_id lead, const std::vector<node_id>& voters);
  node_id new_member(bool witness);
  void split_after_change();
  void ask_change(node_id lead, raft::conf_change change);
  [[nodiscard]] member* anybody_up();
  [[nodiscard]] bool is_cut(node_id from, node_id to) const;

  // admission.cpp
  void begin_to_join(member& m);
  void ask_to_join(member& m, std::uint64_t incarnation);
  void admission_answered(const client_reply& r);
  void lose_disk();
  void lose_disk_of(member& m);
  [[nodiscard]] bool may_lose_disk(const member& m) const;

  // copies.cpp
  void keep_copy(member& m);
  void put_back(member& m, const storage::sim_disk& copy);
  void put_back_older(member& m);
  /// `old` has an older copy.
  void move_all(const member& old);

  // recoveries.cpp
  void add_cluster(cluster_id id, log_index founded, bool ends_former);
  void take_in(site& where);
  void recover();
  void restore();
  void keep_backup();
  [[nodiscard]] member* survivor();
  void end_all();
  [[nodiscard]] std::set<node_id> choose_left(const member& survivor, std::size_t most);
  void lose_all_but(const member& survivor, const std::set<node_id>& left);
  void dial_others(member& m, std::uint32_t of);
  void meet(member& m, const member& other);
  void end_former(member& m);
  void leads_former(member& m);
  [[nodiscard]] consensus::recovery_info info();
  [[nodiscard]] cluster_id recover_disk(member& m, const slice& applied, state::machine& all);
  void expect_no_start(member& m);
  [[nodiscard]] cluster_id restore_disk(member& m);
  void go_on_as(member& m, cluster_id id, const heritage& left, bool ends_former);
  void expect_kept(const heritage& left, state::machine& now) const;
  void go_on_with_vms(const state::machine& now);
  void end_long_leases_unknown_to(const state::machine& left);
  void come_over(member& m);

  // addresses.cpp
  [[nodiscard]] bool is_up(const link& l, const member& to) const;
  [[nodiscard]] link& link_of(member& from, const member& to);
  [[nodiscard]] bool finds(member& from, member& to);
  void hear_of(member& who, const member& whom, const net::address& where);
  void move(member& m);
  void move_everybody();
  void say_where_somebody_is();
  void look_for_moved();
  void tell_address(member& m);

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
  void go_on_with_comeback();
  void came_back(node_id id);
  [[nodiscard]] bool is_apart(node_id id) const noexcept {
    return std::ranges::find(comeback_.apart, id) != comeback_.apart.end();
  }

  // failover.cpp
  struct failover;
  void expect_foreseen_failure();

  // ending.cpp
  void end();
  void heal();
  void expect_progress();
  void expect_few_voters();
  [[nodiscard]] std::string told_by_nodes() const;
  void check_acknowledged() const;
  /// Of the clients' keys; 0: there is none.
  [[nodiscard]] std::vector<std::uint64_t> values_in(const state::machine& machine) const;
  void check_histories();
  outcome result() const;

  options options_;
  dice dice_;
  std::array<ppm, fault_count> dials_;
  settings settings_;
  std::deque<cluster> clusters_;
  vm_data vm_data_;
  roster<member> members_;
  std::unique_ptr<clients> clients_;
  std::shared_ptr<permissions_work> permissions_;  // null: in this seed there are none
  std::shared_ptr<class task_model> tasks_;        // the same
  std::vector<std::uint64_t> client_wakes_;        // by client: the timer that counts

  std::vector<event> events_;  // the next one last
  std::deque<action> runs_;    // what they do: not moved with them, nor by others that are added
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
    std::vector<node_id> apart;  // cut off from all others
    node_id added;
    node_id removed;
    std::uint64_t until = 0;
  };
  comeback comeback_;
  struct kept_backup {
    std::vector<std::byte> file;  // empty: there is none
    std::vector<clients::answered_write> writes;
  };
  kept_backup backup_;
  std::map<std::uint64_t, std::uint64_t> vm_births_;  // the log's index, by number
  std::map<std::uint64_t, std::uint64_t> vm_runs_;    // how many there were, by number
  std::set<node_id> removed_;                         // at some time
  std::uint64_t jumped_at_ = 0;
  std::uint64_t cut_until_ = 0;
  std::map<std::pair<node_id, node_id>, std::uint64_t> bulk_arrival_;  // of the last one
  std::uint64_t bulk_bytes_ = 0;                                       // of snapshots, delivered
  std::uint64_t next_id_ = 0;
  std::uint64_t voters_ = 0;
  bool drifts_ = false;
  node_id slowest_;  // far behind all others; 0: clocks run as they do
  bool witnesses_ = false;
  bool addresses_change_ = false;
  std::uint64_t moves_ = 0;
  std::vector<net::address> join_at_;  // where somebody may be found

  std::uint64_t hash_ = 0xCBF29CE484222325ULL;
  std::vector<record> recent_;  // a ring
  std::uint64_t recorded_ = 0;
  outcome counts_;
};

/// Runs one simulation; failures, failed CHECKs included, are part of the outcome.
[[nodiscard]] outcome simulate(const options& o);

}  // namespace blixard::sim
