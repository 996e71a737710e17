// Simulates one VM whose disk is replicated on several hosts, on one thread and in virtual time.
// The world holds the hosts and the network, injects the faults and runs the final checks.
#pragma once

#include <cstdarg>
#include <functional>
#include <map>
#include <memory>
#include <queue>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "tests/sim/dice.hpp"
#include "tests/sim/disks/cluster.hpp"
#include "tests/sim/disks/memory.hpp"
#include "tests/sim/disks/options.hpp"
#include "tests/sim/disks/wire.hpp"

namespace blixard::sim::disks {

class host;
using task = std::function<void()>;

inline constexpr us ms = 1'000;
inline constexpr us second = 1'000 * ms;

struct outcome {
  bool failed = false;
  std::string check;
  std::string what;
  std::uint64_t hash = 0;  // hash of the whole history
  us virtual_us = 0;
  std::uint64_t events = 0;
  std::uint64_t writes = 0;
  std::uint64_t starts = 0;     // guests that booted
  std::uint64_t thaws = 0;      // guests that resumed after being frozen without a lease
  std::uint64_t decisions = 0;  // committed entries about replicas
  std::uint64_t caught_up = 0;  // replicas declared in sync
  std::uint64_t outs = 0;       // replicas declared out of date
  std::uint64_t arrivals = 0;   // guests that resumed on the target of a live migration
  /// Guests that resumed on the source although all their memory had been sent.
  std::uint64_t stays = 0;
  std::uint64_t diskless = 0;  // guests that continued without their drive
  std::vector<std::string> event_log;
};

class world {
 public:
  /// If `keeps_log` is true, the outcome includes a log of the last events.
  world(const options& o, bool keeps_log);
  ~world();
  outcome run();

  // Time and randomness
  [[nodiscard]] us now() const noexcept { return now_; }
  void after(us delay, task what);
  dice chance;
  /// Returns a random duration of up to `usual`, or, once in 50 calls, of up to 40 times as much.
  us takes(us usual);

  // Simulated state
  std::vector<std::weak_ptr<connection>> connections;
  const options& o;
  std::vector<std::unique_ptr<host>> hosts;
  cluster state;
  memory acknowledged;
  std::size_t cells;
  bool guest_writes = true;
  us lag = 0;  // how far replicas may lag behind
  /// The guest makes small writes all over its disk, faster than they can be copied.
  bool guest_is_fast = false;
  bool chooses_source = false;  // a repair has --from with the VM's node
  bool reads_slowly = false;    // verification reads are slow on the VM's host
  bool has_disk = true;
  bool is_healed = false;
  std::uint64_t last_step = 0;  // the last step that any guest has taken
  std::uint64_t last_process = 0;
  outcome counts;

  [[nodiscard]] host& at(node_id node) const;
  /// Called just before a critical moment for this host. Injects a fault there with probability 1 /
  /// `one_in`.
  void maybe_strike(host& where, std::uint64_t one_in = 40);
  /// Provoke the worst cases when a handover is proposed, and when it is applied.
  void contradict_hand_over();
  /// Starts the migration of a VM that has lost its drive, if the run has migrations.
  void migrate_from_failed_drive(pb::Vm& vm);
  void follow_hand_over(host& source, host& target);
  /// Returns true if two hosts can reach each other.
  [[nodiscard]] bool reach(const host& a, const host& b) const;
  /// Returns the hosts whose replicas are in sync according to both the cluster and the file's
  /// stamp.
  [[nodiscard]] std::vector<const host*> proven_replicas() const;
  /// Checks that every difference that a verification reports is due to bit rot.
  void check_found(const replication::proposal& w) const;

  /// Checks that a replica may be removed.
  [[nodiscard]] bool inherits_lost_write(node_id id, std::size_t cell, record written);
  void check_drop(const host& dropped) const;
  /// Returns the checksum of one range.
  [[nodiscard]] replication::block_sum sum_of(const cell_values& range) const;
  cell_values at_last_mark;  // the disk when the last verification began

  /// Describes the state of the replicas, for a failure message.
  [[nodiscard]] std::string describe_state() const;
  void note(const char* format, ...) __attribute__((format(printf, 2, 3)));

 private:
  struct event {
    us time;
    std::uint64_t number;
    mutable task what;
    bool operator<(const event& other) const noexcept {
      return time != other.time ? time > other.time : number > other.number;
    }
  };
  void step();
  void pass(us time);
  /// Runs until `is_true` holds. Fails the check named `claim` if that takes longer than `most`.
  void until(const std::function<bool()>& is_true, us most, const char* claim);

  // Faults
  void inject_next_fault();
  void strike(fault what, host& where);
  void lose_cluster();
  void cut(host& where);
  void replace(const host& where);
  void restart_host(host& where, bool may_be_older);
  [[nodiscard]] bool has_other_proven_replica(const host& where) const;
  void heal();

  // Verification
  void ask_to_verify(bool repair, bool is_scheduled = false);
  void rot(host& where, bool unreadable);
  void verify_to_end(bool repair);
  void check_verification();

  // Failing drives
  void strike_drive(fault what, host& where, us lasts);
  void mend_drive(host& where);
  void lose_a_write(host& where);
  void repair_everything();
  void check_damage_is_repaired();
  void check_bad_block_after_crash();
  void check_drives();

  // Live migration
  bool move_to(const host& target);
  void interrupt_migration();
  void check_migrations();

  // Final checks
  void check_end();
  [[nodiscard]] bool is_healthy_and_in_sync() const;
  [[nodiscard]] bool needs_operator() const;
  void check_equal(bool durable) const;

  us now_ = 0;
  std::uint64_t last_event_ = 0;
  std::priority_queue<event> events_;
  std::set<std::pair<std::uint64_t, std::uint64_t>> cuts_;
  std::vector<fault> drawn_;
  std::set<std::uint64_t> rotted_;  // ranges that have been corrupted on any host
  std::uint64_t last_noise_ = 0;
  std::map<std::uint64_t, record> looks_like_;  // by noise: the old write that a lost one reads as
  bool keeps_log_;
};

}  // namespace blixard::sim::disks
