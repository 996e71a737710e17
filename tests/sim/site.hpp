// A machine that a node runs on: what outlives the process (disk, clock, running VMs with their
// guards), and what passes between a node's driver and the simulated world.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>

#include "messages/entry.hpp"
#include "messages/frame.hpp"
#include "messages/limits.hpp"
#include "runtime/consensus/raft/chunks.hpp"
#include "runtime/consensus/raft/core.hpp"
#include "runtime/consensus/raft/log_size.hpp"
#include "runtime/consensus/storage/sim_disk.hpp"
#include "runtime/net/io/address.hpp"
#include "tests/sim/checker.hpp"
#include "tests/sim/dice.hpp"
#include "tests/sim/options.hpp"
#include "tests/sim/vm_data.hpp"

namespace blixard::pb {
class Answer;
class Command;
class Vm;
}  // namespace blixard::pb
namespace blixard::state {
class machine;
}

namespace blixard::sim {

inline constexpr std::uint64_t us = 1'000;
inline constexpr std::uint64_t ms = 1'000'000;
inline constexpr std::uint64_t tick_ns = 10 * ms;
// A tenth of the product's, in the same ratio: a run covers seconds, not minutes.
inline constexpr std::uint64_t lease_duration_ns = 600 * ms;
inline constexpr std::uint64_t lease_margin_ns = 200 * ms;
inline constexpr std::uint64_t lease_renew_ns = 100 * ms;
inline constexpr std::uint64_t freeze_ns = 10 * ms;  // from its end until nothing runs any more
inline constexpr std::uint64_t planned_lease_s = 3;  // of a node that stops for a moment

/// A clock that runs a little too fast or too slow.
struct local_clock {
  std::uint64_t base = 0;
  std::uint64_t rate_ppm = 1'000'000;  // local nanoseconds per thousand true microseconds
  [[nodiscard]] std::uint64_t at(std::uint64_t now) const noexcept {
    return base + now / 1000 * rate_ppm / 1000;
  }
};

/// What a node was told that asked to join with an empty disk.
struct admission {
  bool was_member = false;  // its id was known when it asked first
  blixard::term term;       // of the entry that admits it
};

/// Where a host is after so many changes of addresses.
[[nodiscard]] inline net::address address_of(node_id id, std::uint64_t moves) {
  const std::uint8_t bytes[4]{10, static_cast<std::uint8_t>(moves),
                              static_cast<std::uint8_t>(id.value() >> 8),
                              static_cast<std::uint8_t>(id.value())};
  return net::address::from_bytes(net::address::family::v4, bytes, 7000);
}

struct site {
  explicit site(node_id who, std::uint64_t seed) : id(who), at(address_of(who, 0)), disk(seed) {}

  /// The guards freeze every VM at the end of the lease, a little late.
  void expire(std::uint64_t now) {
    const auto here = clock.at(now);
    if (here >= lease_end + freeze_ns) {
      frozen.merge(running);
      running.clear();
    }
    std::erase_if(orphans, [here](const auto& o) { return here >= o.second; });
    std::erase_if(writing, [this](std::uint64_t vm) { return !runs(vm) && !frozen.contains(vm); });
  }
  void end_vm(std::uint64_t vm) {
    running.erase(vm);
    frozen.erase(vm);
    writing.erase(vm);
  }
  [[nodiscard]] bool runs(std::uint64_t vm) const {
    return running.contains(vm) || orphans.contains(vm);
  }
  /// The data directory is gone. The guards have its lease page open and wait for the end of it; no
  /// later process finds them.
  void lose_page() {
    for (const auto vm : running) orphans[vm] = lease_end + freeze_ns;
    running.clear();
    frozen.clear();
    writing.clear();
    files.clear();
    sleeper = {};
    lease_end = lease_incarnation = 0;
    ++page;
  }
  /// With the power everything ends.
  void stop_vms() {
    running.clear();
    frozen.clear();
    writing.clear();
    orphans.clear();
    lease_end = lease_incarnation = 0;
  }

  /// The disk is of another cluster from here on.
  void change_generation(std::uint32_t to) {
    former.insert_or_assign(generation, std::exchange(durable, {}));
    generation = to;
  }

  node_id id;
  net::address at;
  cluster_id cluster;            // as the disk says
  std::uint32_t generation = 0;  // which of the clusters that were made of each other that is
  storage::sim_disk disk;
  durable_log durable;
  std::map<std::uint32_t, durable_log> former;  // by generation
  local_clock clock;
  std::uint64_t lease_end = 0;  // the page that the guards watch, on the local clock
  std::uint64_t lease_incarnation = 0;
  std::set<std::uint64_t> running;  // VMs, valid until lease_end
  std::set<std::uint64_t> frozen;   // those that stand still since then
  struct run {
    std::uint64_t placed = 0;  // pb::Vm.placed_index
    std::uint64_t number = 0;  // of all starts of the VM, anywhere
  };
  std::map<std::uint64_t, run> runs_of;            // of these
  std::set<std::uint64_t> writing;                 // of these, to their disks
  vm_data::files files;                            // the disks that are here
  std::map<std::uint64_t, std::uint64_t> orphans;  // VMs of a lost data directory, and until when
  std::uint64_t page = 1;                          // names the lease page of this data directory
  std::uint64_t starts = 0;                        // of the process
  /// The VM that has opened each of its devices last (driver_hardware.cpp).
  std::map<std::string, std::uint64_t> device_users;
  /// Of the VM that is suspended and resumed (driver_suspends.cpp).
  struct saved_memory {
    run of;
    std::uint64_t restarts = 0;
    std::uint64_t index = 0;  // that its node had applied
  };
  struct of_sleeper {
    std::optional<saved_memory> memory;
    std::uint64_t restarts = 0;  // that its run has honoured
    bool has_resumed = false;
    std::uint64_t host_is_back = 0;  // virtual time
    bool is_unheard = false;         // until then
  } sleeper;
  /// What this disk holds may not be what was written to it. Until a loss of power has shown it.
  bool spoiled = false;
  bool eager = false;    // campaigns as soon as its promise to a leader is over, or nearly so
  bool lost = false;     // it came back empty, and has not yet again what it had
  bool witness = false;  // what it is started as
  std::uint32_t level = limits::level;       // which rules its program knows
  std::uint32_t said_level = limits::level;  // the highest that others may have heard from it
  std::optional<admission> ticket;           // for its next start
};

/// A frame between two nodes.
struct wire {
  node_id from;
  node_id to;
  bool bulk = false;             // takes the connection for what is large
  std::uint32_t generation = 0;  // of the sender's cluster
  frame_ptr frame;               // its body is one piece
};

/// Not one of the clients: a node that asks to be admitted.
inline constexpr std::uint32_t admission_client = UINT32_MAX;
/// Nor are the officials.
inline constexpr std::uint32_t official_client = UINT32_MAX - 1;

struct client_request {
  std::uint32_t client = 0;
  std::uint64_t attempt = 0;  // names the request among all of this client
  bool read = false;
  slice body;  // a command; of a read: the key
};

enum class reply_kind : std::uint8_t {
  answered,     // `answer` is the state machine's
  not_applied,  // this attempt certainly had no effect; try another node, or again
  unknown,      // this attempt may have an effect, now or later
};

struct client_reply {
  std::uint32_t client = 0;
  std::uint32_t generation = 0;  // of the cluster that answers
  std::uint64_t attempt = 0;
  reply_kind kind = reply_kind::unknown;
  node_id leader;  // a hint; 0: none
  std::shared_ptr<const pb::Answer> answer;
  bool is_known = false;  // the id of the node that asks whether it is
};

/// Parameters of all nodes of one run.
struct settings {
  raft::config core;  // id, seed and incarnation are the node's own
  std::uint64_t snapshot_entries = 100;
  std::uint64_t snapshot_log_bytes = UINT64_MAX;
  std::uint64_t snapshot_rate = 0;  // bytes per second to all peers together; 0: no limit
  raft::chunk_limits chunks;
  raft::log_limits log;
  std::uint64_t silent_ns = 0;    // who has not answered for so long may never be back
  bool packed_snapshots = false;  // as a running node's are, at the price of packing them
  std::size_t segment_bytes = 0;
  std::uint64_t reserve_bytes = 0;  // as storage::store_options
  storage::disk_faults disk;        // what a disk is like when nothing happens to it
  mutant driver_bug = mutant::none;
  std::uint32_t voters = 5;      // at most
  bool ranks = false;            // of elections, by id
  bool adaptive_window = false;  // the core is shown the time
  bool permissions = false;      // permissions.cpp
  /// failover.cpp: no owner creates or deletes VMs, and the product's planner places them.
  bool as_foreseen = false;
  ppm tasks = 0;                                      // driver_tasks.cpp
  ppm policies = 0;                                   // driver_policies.cpp
  std::shared_ptr<class policy_model> policy_checks;  // null: this seed has no policies
  ppm suspends = 0;                                   // driver_suspends.cpp
  ppm jobs = 0;                                       // driver_jobs.cpp

  ppm hardware = 0;                                       // driver_hardware.cpp
  std::shared_ptr<class hardware_model> hardware_checks;  // null: this seed has none
};

enum class turn : std::uint8_t { disk, machine, filer, loader };

/// What a driver needs of the world around it.
class host {
 public:
  [[nodiscard]] virtual std::uint64_t now() const noexcept = 0;
  [[nodiscard]] virtual const settings& common() const noexcept = 0;
  virtual dice& chance() noexcept = 0;
  virtual checker& checks(const site& where) noexcept = 0;
  /// Calls driver::on_turn(what) after a while that the world chooses.
  virtual void wake(node_id id, turn what) = 0;
  /// The lane from one node to another has something to send.
  virtual void transmit(node_id from, node_id to, bool bulk) = 0;
  virtual void reply(client_reply r) = 0;
  [[nodiscard]] virtual bool is_up(node_id id) const = 0;
  /// The faults are over, and the checks of the end have begun.
  [[nodiscard]] virtual bool is_healing() const noexcept = 0;
  /// A site with data has applied that entry.
  virtual void applied(const site& where, const entry& e, const pb::Answer& answer,
                       const state::machine& after) = 0;
  /// The nodes in a site's state have changed, maybe their addresses.
  virtual void peers_are(const site& where, const state::machine& machine) = 0;
  /// The cluster follows the rules of that level, as a site's state says.
  virtual void level_is(const site& where, std::uint32_t level) = 0;
  /// 0: nobody, or addresses do not change.
  [[nodiscard]] virtual node_id who_is_at(const net::address& where) const = 0;
  /// The removal of a member is committed.
  virtual void removed(node_id id) = 0;
  /// A node ends since it was removed: it must have been.
  virtual void goes(node_id id) = 0;
  /// A node became leader.
  virtual void leads(node_id id) = 0;
  /// A site's state has this VM.
  virtual void vm_is(const site& where, const pb::Vm& vm) = 0;
  /// A VM is about to run on a site: nobody else may run it at this instant.
  /// Returns which of its starts that is. Throws `failure` where it runs elsewhere.
  virtual std::uint64_t vm_starts(const site& where, std::uint64_t vm) = 0;
  /// The node has its lease again, or still. Throws, too, where it was started anew since.
  virtual void vm_goes_on(const site& where, std::uint64_t vm) = 0;
  /// The node has proposed its registration.
  virtual void registers(const site& where) = 0;
  virtual vm_data& data() noexcept = 0;
  /// The disk of a VM that is to start there is not: no other site may have it.
  virtual void misses_disk(const site& where, std::uint64_t vm, std::string_view disk) = 0;
  virtual void trace(const char* what, node_id id, std::uint64_t a, std::uint64_t b) = 0;

 protected:
  ~host() = default;
};

}  // namespace blixard::sim
