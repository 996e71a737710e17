// Performs either end of a live migration in the guard. The state machines in
// runtime/disks/replication/migration.hpp make the decisions, and this class executes their steps.
//
//   supervisor ─ commands ─► guard_migration ─┬─► memory_stream: QEMU
//              ◄─ guard_state ─┘              └─► guard_disks: the relay and the locks
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "runtime/disks/replication/migration.hpp"
#include "runtime/guard/process/guard_disks.hpp"
#include "runtime/guard/process/memory_stream.hpp"
#include "runtime/guard/process/monitor.hpp"
#include "runtime/guard/shared/record.hpp"

namespace blixard::vm {

class guard_migration {
 public:
  /// The arguments must outlive this object.
  guard_migration(const launch_plan& plan, guard_monitor& qemu, memory_stream& memory,
                  const std::unique_ptr<guard_disks>& disks, guard_state& state);

  // The supervisor's commands (runtime/guard/shared/commands.hpp). A `stream` descriptor may be
  // invalid.
  void start_outgoing(std::uint64_t generation, unique_fd stream, std::uint64_t now_ms);
  void set_target_digest(std::uint64_t generation, std::string digest);
  void fail(std::uint64_t generation, std::string reason, std::uint64_t now_ms);
  void start_incoming(unique_fd stream);
  void make_digest();
  void take_locks(std::vector<unique_fd> locks);
  void decide(const replication::vm_location& vm, std::uint64_t now_ms);
  void handle(const std::vector<qmp_message>& events, std::uint64_t now_ms);
  /// Aborts an outgoing migration, if that is still possible.
  void abort_migration(std::string why, std::uint64_t now_ms) {
    source_.lost(std::move(why), now_ms);
  }

  /// Executes pending steps and updates the guard's state. Returns false if QEMU must be killed.
  [[nodiscard]] bool work(std::uint64_t now_ms);
  /// Writes the migration's status to the guard's state. Call this after guard_disks::read_updates,
  /// which overwrites the proposal.
  void update_state();
  [[nodiscard]] std::optional<std::uint64_t> deadline() const noexcept { return source_.wake_ms(); }
  /// Returns true if no migration is in progress, so that work() need not be called.
  [[nodiscard]] bool is_idle() const noexcept;

 private:
  void poll_inputs(std::uint64_t now_ms);
  void compare(std::uint64_t now_ms);
  void execute_step(replication::migration_step step, std::uint64_t now_ms);

  guard_monitor& qemu_;
  memory_stream& memory_;
  const std::unique_ptr<guard_disks>& disks_;
  guard_state& state_;
  const bool pauses_first_;
  const std::size_t tolerated_pages_;  // how many pages may differ in a comparison
  replication::migration_source source_;
  std::optional<replication::migration_target>
      target_;               // set until the guest has resumed on this host
  unique_fd stream_;         // held until sending starts
  bool is_sending_ = false;  // true until QEMU reports its final status
  bool refused_ = false;     // the last attempt could not be started
  bool is_comparing_ = false;
  bool is_reopening_ = false;  // the disks are being reopened after a failed attempt
  bool must_kill_qemu_ = false;
  std::string target_digest_;
  std::string proposal_;  // the last proposal written to the state
};

}  // namespace blixard::vm
