// `site` is the machine that a node runs on. It holds everything that outlives the node's process:
// the disk, the clock, and running VMs with their guards. This file also defines the interface
// between a node's driver and the simulated world.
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
inline constexpr std::uint64_t freeze_ns = 10 * ms;  // from lease expiry until all VMs are frozen
inline constexpr std::uint64_t planned_lease_s = 3;  // the longer lease for a planned stop

/// By default a tenth of the product's times, because most runs cover seconds rather than minutes.
struct timings {
  std::uint64_t lease_ns = 600 * ms;
  std::uint64_t lease_margin_ns = 200 * ms;
  std::uint64_t renew_ns = 100 * ms;
  std::uint64_t scale = 1;  // a factor for the driver's other intervals
  std::uint64_t controller_ticks = 1;
};

/// A clock that can run slightly fast or slow.
struct local_clock {
  std::uint64_t base = 0;
  std::uint64_t rate_ppm = 1'000'000;  // local microseconds per true second
  [[nodiscard]] std::uint64_t at(std::uint64_t now) const noexcept {
    return base + now / 1000 * rate_ppm / 1000;
  }
};

/// The cluster's reply to a node that asked to join with an empty disk.
struct admission {
  bool was_member = false;  // the cluster knew the node's id when it first asked
  blixard::term term;       // the term of the entry that admitted the node
};

/// Returns a host's address. `moves` numbers the address change; 0 gives the initial address.
[[nodiscard]] inline net::address address_of(node_id id, std::uint64_t moves) {
  const std::uint8_t bytes[4]{10, static_cast<std::uint8_t>(moves),
                              static_cast<std::uint8_t>(id.value() >> 8),
                              static_cast<std::uint8_t>(id.value())};
  return net::address::from_bytes(net::address::family::v4, bytes, 7000);
}

struct site {
  explicit site(node_id who, std::uint64_t seed) : id(who), at(address_of(who, 0)), disk(seed) {}

  /// Freezes all VMs if the lease has expired. Like the guards, it acts slightly late (freeze_ns).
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
  /// Models the loss of the data directory. The guards still have its lease page open and run their
  /// VMs until the lease expires, but no later process can find them.
  void lose_data_directory() {
    for (const auto vm : running) orphans[vm] = lease_end + freeze_ns;
    running.clear();
    frozen.clear();
    writing.clear();
    files.clear();
    suspend_state = {};
    lease_end = lease_incarnation = 0;
    ++page;
  }
  /// Models a power failure, which ends all VMs.
  void stop_vms() {
    running.clear();
    frozen.clear();
    writing.clear();
    orphans.clear();
    lease_end = lease_incarnation = 0;
  }

  /// Assigns the disk to another cluster.
  void change_generation(std::uint32_t to) {
    former.insert_or_assign(generation, std::exchange(durable, {}));
    generation = to;
  }

  node_id id;
  net::address at;
  cluster_id cluster;            // as stored on the disk
  std::uint32_t generation = 0;  // the number of recoveries and restores before that cluster
  storage::sim_disk disk;
  static constexpr std::uint64_t hung = 1'000'000 * ms;
  std::uint64_t sync_ns = 0;  // the extra time that each sync takes, or `hung`
  durable_log durable;
  std::map<std::uint32_t, durable_log> former;  // by generation
  local_clock clock;
  std::int64_t wall_error_ms = 0;  // how far the wall clock is ahead
  bool has_ntp = false;
  std::uint64_t lease_end = 0;  // the lease page that the guards watch; local time
  std::uint64_t lease_incarnation = 0;
  std::set<std::uint64_t> running;  // VMs that may run until lease_end
  std::set<std::uint64_t> frozen;   // VMs that were frozen when the lease expired
  struct run {
    std::uint64_t placed = 0;  // pb::Vm.placed_index
    std::uint64_t number = 0;  // counts the VM's starts on all nodes
  };
  std::map<std::uint64_t, run> runs_of;  // the current run of each VM
  std::set<std::uint64_t> writing;       // VMs that write to their disks
  vm_data::files files;                  // the VM disks on this host
  /// VMs whose data directory was lost, with the local time at which they stop.
  std::map<std::uint64_t, std::uint64_t> orphans;
  std::uint64_t page = 1;    // identifies this data directory's lease page
  std::uint64_t starts = 0;  // how often the process has started
  /// For each device, the VM that opened it last (driver_hardware.cpp).
  std::map<std::string, std::uint64_t> device_users;
  /// The saved memory of the suspended VM (driver_suspends.cpp).
  struct saved_memory {
    run of;
    std::uint64_t restarts = 0;
    std::uint64_t index = 0;  // the node's applied index when the memory was saved
  };
  struct suspend_info {
    std::optional<saved_memory> memory;
    std::uint64_t restarts = 0;  // the VM's restart count when its current run began
    bool has_resumed = false;
    std::uint64_t host_returns_at = 0;  // virtual time at which the host's shutdown ends
    bool is_silent = false;             // the node sends no reports until then
  } suspend_state;
  /// The disk may hold corrupted data. Stays set until the node has restarted with an intact log.
  bool corrupted = false;
  bool eager = false;    // campaigns almost as soon as its promise to the leader expires
  bool lost = false;     // came back with an empty or old disk, and has not caught up yet
  bool witness = false;  // is started as a witness
  std::uint32_t level = limits::level;            // the feature level that its program supports
  std::uint32_t announced_level = limits::level;  // the highest level that it may have announced
  std::optional<admission> ticket;                // used by its next start
};

/// A frame between two nodes.
struct wire {
  node_id from;
  node_id to;
  bool bulk = false;             // uses the connection for bulk data
  std::uint32_t generation = 0;  // the generation of the sender's cluster
  frame_ptr frame;               // has a contiguous body
};

/// The client id of a node that asks to be admitted.
inline constexpr std::uint32_t admission_client = UINT32_MAX;
/// The client id of the named users (officials.hpp).
inline constexpr std::uint32_t official_client = UINT32_MAX - 1;

struct client_request {
  std::uint32_t client = 0;
  std::uint64_t attempt = 0;  // identifies the request among those of this client
  bool read = false;
  slice body;  // the command, or the key for a read
};

enum class reply_kind : std::uint8_t {
  answered,     // `answer` holds the state machine's answer
  not_applied,  // this attempt definitely had no effect; retry here or on another node
  unknown,      // this attempt may take effect, now or later
};

struct client_reply {
  std::uint32_t client = 0;
  std::uint32_t generation = 0;  // the generation of the cluster that replies
  std::uint64_t attempt = 0;
  reply_kind kind = reply_kind::unknown;
  node_id leader;  // a hint; 0 if unknown
  std::shared_ptr<const pb::Answer> answer;
  bool is_known = false;  // for admission: the cluster knows the id of the node that asked
};

/// Parameters that all nodes of a run share.
struct settings {
  raft::config core;  // each node sets its own id, seed and incarnation
  std::uint64_t snapshot_entries = 100;
  std::uint64_t snapshot_log_bytes = UINT64_MAX;
  std::uint64_t snapshot_rate = 0;  // bytes per second to all peers together; 0 means unlimited
  raft::chunk_limits chunks;
  raft::log_limits log;
  std::uint64_t silent_ns = 0;    // a peer that is silent for this long may never return
  bool packed_snapshots = false;  // compress snapshots as a real node does, which is slower
  std::size_t segment_bytes = 0;
  std::uint64_t reserve_bytes = 0;  // as in storage::store_options
  storage::disk_faults disk;        // a disk's settings while no fault is active
  mutant driver_bug = mutant::none;
  std::uint32_t voters = 5;      // the maximum number of voters
  bool ranks = false;            // election priorities depend on the node id
  bool adaptive_window = false;  // the core receives the time, so that its windows adapt
  bool permissions = false;      // see permissions.cpp
  /// Set by failover.cpp and lasting.cpp: owners stop creating and deleting VMs, and the product's
  /// planner places them.
  bool checks_forecast = false;
  ppm tasks = 0;                                      // driver_tasks.cpp
  ppm policies = 0;                                   // driver_policies.cpp
  std::shared_ptr<class policy_model> policy_checks;  // null if this seed has no policies
  ppm suspends = 0;                                   // driver_suspends.cpp
  ppm jobs = 0;                                       // driver_jobs.cpp

  std::shared_ptr<class clock_model> clock_checks;  // null if the hosts have no wall clocks

  ppm hardware = 0;  // driver_hardware.cpp
  /// null if this seed has no special hardware
  std::shared_ptr<class hardware_model> hardware_checks;
  timings times;
  bool measures_paths = false;  // driver_paths.cpp
};

enum class turn : std::uint8_t { disk, machine, filer, loader };

/// The interface through which a driver uses the simulated world.
class host {
 public:
  [[nodiscard]] virtual std::uint64_t now() const noexcept = 0;
  [[nodiscard]] virtual const settings& common() const noexcept = 0;
  virtual dice& chance() noexcept = 0;
  virtual checker& checks(const site& where) noexcept = 0;
  /// Calls driver::on_turn(what) after a delay that the world chooses.
  virtual void wake(node_id id, turn what) = 0;
  /// Signals that the lane from one node to another has frames to send.
  virtual void transmit(node_id from, node_id to, bool bulk) = 0;
  virtual void reply(client_reply r) = 0;
  [[nodiscard]] virtual bool is_up(node_id id) const = 0;
  /// Returns true if the peer is up, and packets pass in both directions.
  [[nodiscard]] virtual bool can_connect(node_id from, node_id to) const = 0;
  /// Returns true once the faults have stopped and the final checks have begun.
  [[nodiscard]] virtual bool is_healing() const noexcept = 0;
  /// Called when a node other than a witness has applied an entry.
  virtual void applied(const site& where, const entry& e, const pb::Answer& answer,
                       const state::machine& after) = 0;
  /// Called when the nodes in a site's state have changed, possibly their addresses.
  virtual void on_peers_changed(const site& where, const state::machine& machine) = 0;
  /// Reports the cluster's feature level according to a site's state.
  virtual void on_feature_level(const site& where, std::uint32_t level) = 0;
  /// Returns the node at an address; 0 if there is none or if this seed changes no addresses.
  [[nodiscard]] virtual node_id who_is_at(const net::address& where) const = 0;
  /// Called when the removal of a member is committed.
  virtual void removed(node_id id) = 0;
  /// Called when a node exits as removed. Throws `failure` if it was never removed.
  virtual void exits_as_removed(node_id id) = 0;
  /// Called when a node becomes leader.
  virtual void leads(node_id id) = 0;
  /// Called for each new or changed VM in a site's state.
  virtual void on_vm_changed(const site& where, const pb::Vm& vm) = 0;
  /// Called before a VM starts on a site. Returns the number of this start, counted over all nodes.
  /// Throws `failure` if the VM is running elsewhere.
  virtual std::uint64_t vm_starts(const site& where, std::uint64_t vm) = 0;
  /// Called when a VM continues, for example after a lease renewal. Throws `failure` if the VM is
  /// running elsewhere or has been started again in the meantime.
  virtual void vm_resumes(const site& where, std::uint64_t vm) = 0;
  /// Called when a node has proposed its registration.
  virtual void registers(const site& where) = 0;
  virtual vm_data& data() noexcept = 0;
  /// Called when a site lacks the disk of a VM that it should start. Throws `failure` if another
  /// site has that disk.
  virtual void misses_disk(const site& where, std::uint64_t vm, std::string_view disk) = 0;
  virtual void trace(const char* what, node_id id, std::uint64_t a, std::uint64_t b) = 0;

 protected:
  ~host() = default;
};

}  // namespace blixard::sim
