// One VM on three or four hosts, between two events of a story. A world can be copied, so that
// stories share their beginnings.
#pragma once

#include <array>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/disks/replication/idle_replicas.hpp"
#include "runtime/state/tables/machine.hpp"
#include "runtime/state/tables/table.hpp"
#include "tests/sim/stories/file.hpp"
#include "tests/sim/stories/guard.hpp"

namespace blixard::sim::stories {

struct setup {
  std::uint32_t replicas = 2;
  std::size_t disks = 1;
  bool runs = true;
  bool is_verified = false;
  bool moves = false;     // the hosts have a pool to move to, and can migrate live
  bool in_place = false;  // with `moves`: there is no spare host
};

/// The pools of the VM's own disk and of "data", and the one to which the former may move.
inline constexpr std::array pool_names{"a", "b", "c"};
[[nodiscard]] inline std::size_t pool_number(const std::string& name) {
  return static_cast<std::size_t>(name.at(0) - 'a');
}

inline constexpr const char* removal_command = "cluster remove ";
enum class drive : std::uint8_t { works, dead, replaced };  // replaced: `pool add` is missing

struct host {
  node_id id;
  replication::idle_replicas idle{id};
  bool is_up = true;
  bool is_away_briefly = false;  // so that the cluster does not notice
  std::uint64_t incarnation = 1;
  std::array<drive, pool_names.size()> drives = {};
  std::map<std::string, file> files = {};  // by pb::Disk.id
  std::vector<file> dropped = {};          // only their saved blocks are left
  std::uint64_t failed_generation = 0;     // of the VM, when it could not start here

  /// Returns the pool in which the disk's file is, or would be created.
  [[nodiscard]] std::size_t pool_of(const pb::Disk& disk) const;
  [[nodiscard]] bool can_store(const pb::Disk& disk) const {
    return drives.at(pool_of(disk)) == drive::works;
  }
  [[nodiscard]] bool has_all_drives() const { return drives == decltype(drives){}; }
};

/// What the guest has written to a disk, and what could prove it.
struct truth {
  enum class proof : std::uint8_t { none, doubted, certain };
  content data = {};
  std::array<proof, disk_blocks> checksum = {};
};

struct copyable_machine : state::machine {
  copyable_machine() = default;
  copyable_machine(const copyable_machine& other) : machine(other.scratch_copy()) {}
  copyable_machine& operator=(const copyable_machine&) = delete;
  ~copyable_machine() = default;
};

/// What all worlds of a run share.
struct observer {
  bool is_verbose = false;
  std::set<state::replica_effect> effects;  // of the commands that were applied
};

class world {
 public:
  world(const setup& s, observer& o);

  // world.cpp
  pb::Answer apply(pb::Command c);
  /// Applies a command line of the CLI, and returns true if it was accepted.
  bool command(const std::string& line);
  /// Lets the cluster work until nothing changes. With `is_patient` unset, its timeouts expire.
  /// It halts earlier once `progress` has reached `until`.
  void settle(bool is_patient = true, std::uint64_t until = UINT64_MAX);
  [[nodiscard]] std::shared_ptr<const pb::Vm> vm() const { return sm.vm("default", "v"); }
  /// Returns the disks of the VM, and the detached ones.
  [[nodiscard]] std::vector<pb::Disk> disks() const;
  [[nodiscard]] host& at(node_id id) { return hosts.at(id.value() - 1); }
  /// Returns null if the host or its drive does not work. Like a replica server, it creates a file.
  [[nodiscard]] file* open(node_id node, const pb::Disk& disk);
  void keep_checksums(file& in, const checksum_list& list);
  /// Equal for worlds whose futures differ at most in numbers such as generations.
  [[nodiscard]] std::string summary() const;
  void note(const std::function<std::string()>& text) const;

  // node.cpp
  void start_host(host& h);
  void stop_host(host& h);
  void declare_down(const host& h);
  /// Does once what a node does by itself.
  void run_node(host& h);
  // idle.cpp
  void run_idle_tasks(host& h);

  copyable_machine sm;
  std::vector<host> hosts;
  std::optional<guard> running;
  const bool moves;
  const bool in_place;
  std::vector<std::size_t> pools;  // those that the hosts have
  bool is_guest_paused = false;    // for a live migration; it continues under the next guard
  int boots = 0;
  std::vector<truth> truths;
  std::vector<content> snapshot;
  bool is_snapshot_damaged = false;
  std::set<sector> proven_rot;  // a verification has named it by its checksum
  bool has_chosen = false;      // the user has used --from, and may have chosen the rot
  std::uint64_t last_mark = 0;
  sector last_write = 0;
  std::uint64_t progress = 0;  // counts the changes, so that settle() knows when to end
  std::int64_t now_ms = 1'000'000;

 private:
  void lead(bool is_patient);
  void take_snapshot();
  void run_workflow();
  pb::Answer keep_state(node_id source);
  void report_pools(host& h);
  void report_files(host& h);
  void list_disks(host& h);
  void supervise(host& h);
  void hand_over(const host& h);
  void move_idle_files(host& h);
  [[nodiscard]] bool prepare_disks(host& h, const pb::Vm& v);
  void report(const host& h, pb::Phase phase, bool has_attempt_failed = false);

  observer* observer_;
};

[[nodiscard]] inline std::size_t number_of(const pb::Disk& disk) {
  return disk.pool() == "b" ? 1 : 0;
}

}  // namespace blixard::sim::stories
