// A host: its power, its processes, its copy of the disk, and the daemon's part in all this: takes
// writes for the copy, starts and ends the VM, carries the relay's wishes to the cluster.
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
  process daemon = 0;  // 0: none runs
  std::shared_ptr<guard> vm;
  us lease_until = 0;
  us power_lost = 0;                        // when it was last
  us broken_until = 0;                      // its disk refuses writes
  us slow_until = 0;                        // its syncs take seconds
  us lags_until = 0;                        // it applies nothing
  std::optional<std::uint64_t> unreadable;  // a range, for comparisons that somebody asks for
  replica_file file;
  std::shared_ptr<connection> writer;  // who may write to the file
  int under_way = 0;                   // requests of writers that are being carried out
  std::size_t applied = 0;

  // Processes
  void start_daemon(std::size_t applied_at_most);
  void kill_daemon();
  void kill_all();
  void lose_power();
  void suspend(us time);
  void resume();
  [[nodiscard]] bool lives(process p) const;
  /// What a process does later, if it still lives then. A host that is suspended does it when it
  /// goes on, and so does a VM that is frozen.
  void later(process p, us delay, task what);
  [[nodiscard]] bool is_up() const { return powered && !suspended && daemon != 0; }

  // Copies of its directory
  void back_up();
  void put_back();
  void lose_directory();
  [[nodiscard]] bool has_backup() const { return backup_.has_value(); }

  /// A connection for writing to the copy: then `accepted`, or lost() there.
  void accept(const std::shared_ptr<connection>& c, task accepted);
  /// Starts a guard that waits for the memory of that try. False: not now.
  [[nodiscard]] bool receive(std::uint64_t generation);
  /// Freezes the VM where there is no lease.
  void check_lease();
  /// Its VM does nothing: the host is suspended, or the VM is frozen.
  [[nodiscard]] bool is_still() const;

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
  void learn();
  void look();
  void look_after_guard(const view& v);
  void look_without_guard(const view& v, bool is_sure);
  void start_guard(std::uint64_t assignment);
  /// Nobody else writes to the disk from `then` on.
  void claim_disk(task then);
  /// When all that earlier writers have asked for has ended, whoever came in between.
  void when_written(task then);
  void carry_wish();
  void remove_file(std::uint64_t since);
  // migrations.cpp
  void look_after_move(const pb::Vm& known);
  void report_without_guest(const pb::Vm& known);
  /// As VmReport: it counts for that generation alone.
  void report(const pb::Vm& known, std::function<bool(pb::Vm&)> change);

  world& world_;
  std::size_t registered_ = 0;  // the first entry that it must know before it judges VMs
  std::vector<waiting> waiting_;
  std::optional<backup> backup_;
  bool starting_ = false;
  std::optional<replication::wish> carried_;
  us carried_at_ = 0;
  us reported_at_ = 0;
  std::uint64_t dialled_for_ = 0;  // the try
  us dials_until_ = 0;
};

}  // namespace blixard::sim::disks
