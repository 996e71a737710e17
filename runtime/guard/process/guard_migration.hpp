// The guard's part in a live move, at either end: it carries out what the movers decide
// (runtime/disks/replication/migration.hpp).
//
//   supervisor ─ leave, arrive, locks, ... ─► guard_move ─┬─► memory_stream: QEMU
//              ◄─ guard_state ─────────────── the movers  └─► guard_disks: the relay, the locks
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

class guard_move {
 public:
  /// All outlive this.
  guard_move(const launch_plan& plan, guard_monitor& qemu, memory_stream& memory,
             const std::unique_ptr<guard_disks>& disks, guard_state& state);

  // The supervisor's commands (runtime/guard/shared/commands.hpp). A stream may be invalid.
  void leave(std::uint64_t generation, unique_fd stream, std::uint64_t now_ms);
  void set_target_digest(std::uint64_t generation, std::string digest);
  void fail(std::uint64_t generation, std::string reason, std::uint64_t now_ms);
  void arrive(unique_fd stream);
  void make_digest();
  void take_locks(std::vector<unique_fd> locks);
  void decide(const replication::vm_location& vm, std::uint64_t now_ms);
  void hear(const std::vector<qmp_message>& events, std::uint64_t now_ms);
  /// The guest is to stay, if it still can.
  void give_up(std::string why, std::uint64_t now_ms) { source_.lost(std::move(why), now_ms); }

  /// Does what is due, and puts into the state how far it is. False: QEMU is to be killed.
  [[nodiscard]] bool work(std::uint64_t now_ms);
  /// Behind guard_disks::hear, which says that nothing is wished for.
  void show();
  [[nodiscard]] std::optional<std::uint64_t> deadline() const noexcept { return source_.wake_ms(); }
  /// Nothing goes on, and so there is nothing to work at.
  [[nodiscard]] bool is_idle() const noexcept;

 private:
  void look(std::uint64_t now_ms);
  void compare(std::uint64_t now_ms);
  void carry_out(replication::move_step step, std::uint64_t now_ms);

  guard_monitor& qemu_;
  memory_stream& memory_;
  const std::unique_ptr<guard_disks>& disks_;
  guard_state& state_;
  const bool stops_first_;
  replication::move_source source_;
  std::optional<replication::move_target> target_;  // until the guest has gone on here
  unique_fd stream_;                                // until the memory is sent
  bool sends_ = false;                              // until QEMU's last word
  bool refused_ = false;                            // the last try
  bool compares_ = false;
  bool reopens_ = false;  // its disks, after a try
  bool ends_ = false;
  std::string their_digest_;
  std::string wish_;  // as it was shown last
};

}  // namespace blixard::vm
