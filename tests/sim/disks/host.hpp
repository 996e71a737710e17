// A host, with its power, its processes and its replica of the disk. The node process ("daemon")
// accepts writes for the replica, starts and stops the VM, and forwards the relay's proposals to
// the cluster.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <vector>

#include "tests/sim/disks/replica_file.hpp"
#include "tests/sim/disks/wire.hpp"
#include "tests/sim/disks/world.hpp"

namespace blixard::sim::disks {

class guard;

class host {
 public:
  host(world& w, node_id id);
  ~host();

  node_id id;
  bool powered = true;
  bool suspended = false;
  process daemon = 0;  // 0 if the node process is not running
  std::shared_ptr<guard> vm;
  us lease_until = 0;
  us power_lost = 0;                        // time of the last power failure
  us broken_until = 0;                      // its disk rejects writes
  us slow_until = 0;                        // its syncs take seconds
  us lags_until = 0;                        // it applies no log entries
  std::optional<std::uint64_t> unreadable;  // a range that verification cannot read
  bool drive_failed = false;                // all I/O fails
  bool hangs = false;                       // ... but only after a long time
  us reported_failed_at = 0;                // when the cluster learns of that
  bool fails_once = false;                  // its guard's next write or sync fails
  replica_file file;
  std::shared_ptr<connection> writer;  // the connection that may write to the file
  int in_flight = 0;                   // remote requests in progress
  std::size_t applied = 0;

  // Processes
  void start_daemon(std::size_t applied_at_most);
  void kill_daemon();
  void kill_all();
  void lose_power();
  void suspend(us time);
  void resume();
  [[nodiscard]] bool lives(process p) const;
  /// Runs `what` after a delay if process `p` is still alive. A suspended host or a frozen VM runs
  /// it after resuming.
  void later(process p, us delay, task what);
  [[nodiscard]] bool is_up() const { return powered && !suspended && daemon != 0; }

  // Its drive
  void fail_drive(bool does_hang);
  void shorten_file();
  [[nodiscard]] bool has_unavailable_pool() const;
  [[nodiscard]] bool can_read(replication::range_run ranges) const {
    return !drive_failed &&
           file.can_read(ranges.first * cells_per_range, ranges.count * cells_per_range);
  }
  [[nodiscard]] cell_values read(replication::range_run ranges) const {
    return file.read(ranges.first * cells_per_range, ranges.count * cells_per_range);
  }

  // Backups of its data directory
  void back_up();
  void put_back();
  void lose_directory();
  [[nodiscard]] bool has_backup() const { return backup_.has_value(); }

  /// Handles a connection that wants to write to the replica. Either calls `accepted` or makes the
  /// sender call lost().
  void accept(const std::shared_ptr<connection>& c, task accepted);
  /// Starts a guard that waits for the memory of migration attempt `generation`. Returns false if
  /// the host is not ready for it.
  [[nodiscard]] bool receive(std::uint64_t generation);
  /// Save the change map in several steps, between which process `p` may die (marks.cpp).
  void save_intents(process p, task then);
  void checkpoint(process p);
  /// Freezes the VM if the lease has expired.
  void check_lease();
  /// Returns true if the VM cannot run, because the host is suspended or the VM is frozen.
  [[nodiscard]] bool is_stalled() const;

 private:
  struct backup {
    replica_file file;
    std::size_t applied;
  };
  struct waiting {
    process who;
    task what;
  };
  void run_waiting();
  void apply_log();
  void reconcile();
  void supervise_guard(const view& v);
  void reconcile_without_guard(const view& v, bool is_sure);
  void start_guard(std::uint64_t assignment);
  /// Disconnects the remote writer, and calls `then` once no other host writes to the disk.
  void claim_disk(task then);
  /// Calls `then` once the requests of all earlier writers have finished, even if the writer
  /// changes meanwhile.
  void when_written(task then);
  void forward_proposal();
  void remove_file(std::uint64_t since);
  // migrations.cpp
  void supervise_migration(const pb::Vm& known);
  void report_without_guest(const pb::Vm& known);
  /// Like pb::VmReport, the report only counts for the generation in `known`.
  void report(const pb::Vm& known, std::function<bool(pb::Vm&)> change);

  world& world_;
  std::size_t registered_ = 0;  // the entry that it must apply before it starts or stops VMs
  std::vector<waiting> waiting_;
  std::optional<backup> backup_;
  bool starting_ = false;
  std::optional<replication::proposal> forwarded_;
  us forwarded_at_ = 0;
  us reported_at_ = 0;
  std::uint64_t dialled_for_ = 0;  // the migration attempt that it is connecting for
  us dials_until_ = 0;
};

}  // namespace blixard::sim::disks
