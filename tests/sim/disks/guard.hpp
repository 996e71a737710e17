// The guard of the running VM. It executes the actions of the relay
// (runtime/disks/replication/relay.hpp), as the product's guard does with sockets, files and a
// thread.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "runtime/disks/replication/migration.hpp"
#include "runtime/disks/replication/relay.hpp"
#include "runtime/disks/replication/send_order.hpp"
#include "tests/sim/disks/guest.hpp"
#include "tests/sim/disks/wire.hpp"
#include "tests/sim/disks/world.hpp"

namespace blixard::sim::disks {

class guard {
 public:
  /// `awaits` is the migration attempt whose memory the guard waits for, or 0 to boot the guest.
  guard(world& w, host& on, std::uint64_t assignment, std::uint64_t awaits = 0);

  [[nodiscard]] process number() const noexcept { return number_; }
  /// The VM's placement (pb::Vm.placed_index), or 0 while an incoming VM has not been handed over.
  [[nodiscard]] std::uint64_t assignment() const noexcept { return assignment_; }
  [[nodiscard]] std::optional<replication::proposal> wanted() const;
  [[nodiscard]] bool is_finished() const;
  [[nodiscard]] const replication::relay& core() const { return *core_; }
  [[nodiscard]] const guest& machine() const { return guest_; }

  void decide(const replication::decision& d);
  void shut_down();
  /// Models hot-plugging a disk: closes the disks and then continues with a new relay.
  void refit();
  void kill_guest();
  /// Freezes the relay as the product's guard does: its connections are cut, and its clock stops
  /// until thaw().
  void freeze();
  void thaw();
  [[nodiscard]] bool is_frozen() const noexcept { return frozen_at_.has_value(); }
  /// Called when the guard and QEMU are killed.
  void die() { guest_.die(); }
  /// Called on a power failure: drops all messages in flight.
  void drop_links();

  // Live migration (guard_migration.cpp)
  [[nodiscard]] bool is_leaving() const noexcept { return source_.is_in_progress(); }
  [[nodiscard]] bool is_arriving() const noexcept { return target_ && !target_->still_ms(); }
  [[nodiscard]] bool has_arrived() const noexcept { return target_ && target_->still_ms(); }
  [[nodiscard]] bool may_leave() const noexcept;
  [[nodiscard]] const replication::migration_source& source() const noexcept { return source_; }
  [[nodiscard]] bool has_locks() const noexcept { return has_locks_; }
  [[nodiscard]] bool wants_locks() const noexcept { return wants_locks_; }
  /// Called when the VM is assigned to this host. Records the placement of an incoming guest.
  void learn_placement(const pb::Vm& vm);
  /// Starts sending the memory to `target`, whose guard is waiting for attempt `generation`.
  void leave_for(host& target, std::uint64_t generation);
  void got_locks();

  // Called by the guest
  void later(us delay, task what);
  void write(std::uint32_t op, replication::range_run ranges);
  void flush(std::uint32_t op);
  bool may_acknowledge(std::uint32_t op) { return core_->may_acknowledge(op, now_ms()); }
  /// Calls `then` once the change map allows the local write.
  void when_announced(replication::range_run ranges, task then);
  /// Returns true if a local write or sync fails. `on_error` then runs once the relay knows.
  [[nodiscard]] bool fails(task on_error);
  void on_guest_error();
  [[nodiscard]] bool has_lost_drive() const noexcept { return has_lost_drive_; }
  [[nodiscard]] bool is_holding() const noexcept { return is_holding_; }
  void paused();
  void ended(bool clean);

 private:
  using link = std::shared_ptr<connection>;
  /// The memory stream of a migration, which passes through both node processes.
  struct stream {
    host* to = nullptr;
    process target = 0;  // the target's guard
    process from_node = 0;
    process to_node = 0;
    std::uint64_t sent = 0;
    std::uint64_t converges_at = 0;
    std::uint32_t needed_throttle_percent = 0;  // 100: no throttling is enough
    std::uint64_t last_pass_chunks = 0;         // left to send after QEMU has paused the guest
    std::optional<std::uint64_t> paused_ms;
    bool is_loaded = false;
    bool is_closed = false;
  };
  [[nodiscard]] std::uint64_t now_ms() const;
  void change_relay();
  void begin_relay();
  void advance_hot_plug();
  void tick();
  /// Executes the relay's pending actions.
  void act();
  void execute(const replication::action& a);
  void check_no_writes_held() const;
  void queue_qemu_command(task what);
  void dial(node_id to);
  void link_lost(node_id to, const connection* which, const std::string& why);
  void forward(const replication::action& a);
  void send_late(node_id to);
  void list_changes(const replication::action& a);
  void checkpoint();
  void compare(const replication::action& a);
  void verify(const replication::action& a);
  void replica(const replication::action& a);
  void sync_or_stamp(const replication::action& a);
  void write_own_stamp(const replication::action& a);
  /// When a request takes effect.
  enum class order : std::uint8_t { any, before_later_ones, after_earlier_ones };
  /// Runs `there` on the replica's host, which takes `usual`, and then runs `back` here with the
  /// result.
  template <class There, class Back>
  void ask(const link& c, us usual, There there, Back back, order when = order::any);
  template <class Back>
  void ask_for_flush(const link& c, Back back);
  [[nodiscard]] us sync_takes(const host& h);
  /// Sends keep-alives during a slow request. Like the rest of the remote half of ask(), it runs on
  /// the replica's host, possibly after this guard has been destroyed.
  void send_keep_alive(world& w, const link& c, us until);
  [[nodiscard]] std::vector<record> read(replication::range_run ranges) const;
  [[nodiscard]] replication::block_sum sum_at(const cell_values& ranges, std::uint32_t index) const;
  void check_is_saved(const replication::action& a, const cell_values& data) const;

  // guard_repairs.cpp
  void read_bad_cell();
  /// Returns true, and fails the job, if the local file cannot be read.
  [[nodiscard]] bool is_unreadable(const replication::action& a);
  void begin_checksums();
  void share_kept_marks();
  [[nodiscard]] replication::block_sum required_sum(std::uint64_t range) const;
  std::vector<replication::anomaly> check(const replication::action& a, const cell_values& read);
  void run_checksums_job(const replication::action& a);
  void look_up(const replication::action& a);
  void repair(const replication::action& a);
  void repair_locally(const replication::action& a, const cell_values& data);
  void end_repair(bool is_done);
  void end_cancelled_repair();

  // guard_migration.cpp
  /// Passes the relay's state to the migration's source and target state machines, and executes
  /// their steps.
  void move();
  void execute(replication::migration_step step);
  void release_guest();
  void watch_stream();
  [[nodiscard]] bool is_broken(const stream& s) const;
  void send_memory();
  [[nodiscard]] bool must_keep_downtime_limit() const noexcept;
  void check_cancellation() const;
  void end_sending(bool completed);

  world& world_;
  host& host_;
  process number_;
  std::uint64_t assignment_;
  std::unique_ptr<replication::relay> core_;
  guest guest_;
  std::map<node_id, link> links_;
  std::map<node_id, replication::send_order<task>> late_;
  std::vector<replication::action> actions_;
  us qemu_busy_until_ = 0;
  bool hot_plugging_ = false;
  /// The hot-plug proposal, set once the disks are closed.
  std::optional<replication::proposal> hot_plug_;
  us hot_plug_until_ = 0;
  std::optional<us> frozen_at_;
  us frozen_for_ = 0;  // total time spent frozen

  replication::decision last_decision_;
  bool has_lost_drive_ = false;  // the local file is no longer used
  bool is_holding_ = false;      // no request is answered
  replica_file::checksum_list new_checksums_;
  std::map<node_id, link> sharing_marks_;  // the connections that have got the kept marks
  link repair_link_;                       // set while a repair waits for the other host
  std::uint32_t repair_job_ = 0;

  replication::vm_location location_;  // as last passed to source_
  replication::migration_source source_;
  std::optional<replication::migration_target> target_;
  std::uint64_t awaits_;
  std::shared_ptr<stream> out_;
  std::weak_ptr<stream> in_;
  bool has_sent_ = false;  // this attempt has sent all of the memory
  bool lets_run_ = false;  // the relay allows the guest to run
  /// the disks are closing or closed for a migration; cleared with the next relay
  bool closing_ = false;
  bool has_locks_ = true;
  bool wants_locks_ = false;
  bool is_dead_ = false;  // QEMU has exited
};

}  // namespace blixard::sim::disks
