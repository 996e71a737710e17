// Simulates one disk on four hosts. A VM uses the disk occasionally. The rest of the time the disk
// is detached, or its VM is stopped or in the trash, and the hosts replicate it among themselves.
// The decisions are product code: the state machine, the leader's choice of replicas, and each
// node's plan. Files, processes and faults are simulated in discrete steps.
#pragma once

#include <array>
#include <cstdint>
#include <functional>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "runtime/base/faults/injected_replication_bugs.hpp"
#include "runtime/disks/replication/idle_replicas.hpp"
#include "runtime/disks/replication/relay.hpp"
#include "tests/sim/dice.hpp"
#include "tests/unit/state/helpers.hpp"

namespace blixard::sim::detached {

/// Bugs that are injected into the simulated nodes rather than into product code.
enum class mutant : std::uint8_t {
  none,
  any_removal,       // an old removal request also deletes a file that the node received later
  old_writer_stays,  // a replica also accepts data from an earlier writer
  nobody_looks,      // a restarted node does not check its file until the file is needed
  drops_unchecked,   // a replica is removed although no other node has checked its file
};

struct options {
  std::uint64_t seed = 1;
  std::uint64_t steps = 600;
  mutant environment_bug = mutant::none;
  replication_bug decisions = replication_bug::none;
};
[[nodiscard]] std::vector<std::string_view> injectable_bugs();
[[nodiscard]] bool inject_by_name(options& o, std::string_view name);
[[nodiscard]] std::string_view injected_in(const options& o) noexcept;

struct outcome {
  bool failed = false;
  std::string check;
  std::string what;
  std::uint64_t hash = 0;
  std::uint64_t made = 0;  // replicas created
  std::uint64_t runs = 0;  // runs of the VM
  std::vector<std::string> event_log;
};

/// The contents of a disk. Each cell holds the number of the write that last changed it.
using cells = std::array<std::uint32_t, 8>;

struct file {
  bool there = false;
  cells data{};
  replication::stamp file_stamp;  // the file's stamp; empty if it was written for a different file
  std::uint64_t writer = 0;       // the generation that last wrote to the file
};

class world {
 public:
  world(const options& o, bool keeps_log);
  outcome run();

 private:
  struct host {
    std::uint64_t id = 0;
    bool up = true;
    std::uint64_t down_since = 0;
    std::uint64_t incarnation = 1;
    file now, synced;
    std::optional<file> backup;
    std::uint64_t writer = 0;    // generation of the last writer of this replica
    std::uint64_t received = 0;  // the generation of the last transfer that it completed
    bool removed = false;
    std::vector<std::string> removals;  // the removal requests that it has applied
    replication::idle_replicas idle{node_id{id}};
    std::vector<replication::idle_task> tasks;  // of its latest plan
  };
  /// A transfer of the disk from one host to another.
  struct transfer {
    std::uint64_t from = 0;
    replication::idle_task task;
    std::size_t next = 0;  // the next cell to copy
    bool marked = false;   // the target is stamped as partly rewritten
    replication::stamp mark;
    std::uint64_t stalled_until = 0;  // a step
  };

  void step();
  [[nodiscard]] host& at(std::uint64_t id) { return hosts_[id - 1]; }
  void register_host(const host& h, bool is_suitable);
  [[nodiscard]] std::shared_ptr<const pb::DeletedVm> deleted() const;
  /// Returns the VM that has the disk as its own, even if it is in the trash.
  [[nodiscard]] pb::Vm owner() const;
  /// Describes the disk as if it were detached. Null while a VM has attached it.
  [[nodiscard]] std::shared_ptr<const pb::NamedDisk> disk() const;
  void note(const std::string& what);

  // Node behaviour
  [[nodiscard]] std::optional<pb::CopyPlace> leader_request();
  void lead();
  void follow_plan(host& h);
  void run_nodes();
  void advance_transfers();
  void remove_files();
  void submit(const pb::Command& c);
  void apply(const pb::Command& c);
  void deliver_late_command();

  // Faults
  void go_down(host& h, bool loses_power);
  void come_back(host& h);
  void revert_file(host& h);
  void lose_file(host& h);
  void change_replica_count();
  void remove_host(host& h);

  // vm.cpp: a VM uses the disk
  void use();
  [[nodiscard]] pb::Answer take_disk();
  void put_disk_away();
  [[nodiscard]] bool start();
  [[nodiscard]] bool open(host& writer);
  void write();
  void resynchronise(host& writer);
  void end(host& writer);
  [[nodiscard]] bool change(const host& writer, pb::CopiesChange::What what, std::uint64_t replica,
                            const std::vector<std::uint64_t>& stamped);
  [[nodiscard]] std::vector<std::uint64_t> in_sync_in_state() const;
  void stamp(host& h, std::uint64_t generation, replication::stamp::condition status);

  // Checks
  [[nodiscard]] bool proves(const host& h, std::uint64_t stamp) const;
  [[nodiscard]] std::string describe_state() const;
  [[nodiscard]] bool has_all(const host& h) const;
  [[nodiscard]] std::vector<std::uint64_t> proven_replicas() const;
  void check_proven_replicas() const;
  void heal();

  dice chance_;
  const options& o_;
  const bool keeps_log_;
  const bool is_own_disk_;  // otherwise the disk is attached for each run
  state::testing::fixture f_;
  std::vector<host> hosts_;
  std::vector<transfer> transfers_;
  std::vector<pb::Command> late_;
  cells truth_{};  // the acknowledged writes
  std::uint32_t writes_ = 0;
  std::set<std::size_t> unsure_;  // cells that may hold an unacknowledged write
  std::uint64_t step_ = 0;
  bool is_healed_ = false;
  outcome counts_;
};

}  // namespace blixard::sim::detached
