// Connects a VM's relay thread (runtime/disks) to QEMU's monitor and to the supervisor.
//
//   relay ─── updates ───► guard_disks ─┬─► QEMU: stop, cont
//         ◄─ decide, paused ────────────┴─► state.json: the proposal for the cluster, and whether
//                                           the guest is halted
//
// QEMU starts paused. The guest runs once the cluster has recorded that it may write.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <tl/expected.hpp>
#include <utility>
#include <vector>

#include "messages/errc.hpp"
#include "runtime/disks/io/relay_thread.hpp"
#include "runtime/guard/process/monitor.hpp"
#include "runtime/guard/shared/record.hpp"

namespace blixard::vm {

class guard_disks {
 public:
  struct disk {
    std::string directory;
    unique_fd socket;  // the relay's end of QEMU's NBD socket
    unique_fd lock;    // the lock of the directory
    bool unstamped = false;
  };
  /// Starts the relay for a new QEMU. `locks` are the locks of the disks' directories; without them
  /// the relay starts closed. Fails if a file, certificate or socket is unusable.
  [[nodiscard]] static tl::expected<std::unique_ptr<guard_disks>, error> start(
      const replicated_disks& plan, std::vector<unique_fd> locks);
  /// Starts the relay for a running guest that had no replicated disks.
  [[nodiscard]] static tl::expected<std::unique_ptr<guard_disks>, error> start(
      const replicated_disks& how, std::vector<disk> disks);

  /// QEMU's NBD sockets, for child_files::disks. Close them once QEMU has inherited them.
  std::vector<unique_fd> remote;

  [[nodiscard]] const std::vector<unique_fd>& locks() const noexcept { return locks_; }
  /// Returns -1 if `directory` is not one of the VM's disks.
  [[nodiscard]] int lock_of(const std::string& directory) const noexcept;

  /// Pauses the guest and closes the disks, so that the set can change. closed() becomes true when
  /// that is done. The guest stays paused until reopen().
  void close() { relay_->close(); }
  [[nodiscard]] bool closed() const noexcept { return closed_; }
  /// Opens a new set of disks. For a disk that was open before, only `directory` is needed. Disks
  /// that are not in the new set are unlocked.
  void reopen(std::vector<disk> disks);
  /// Unlocks the disks, so that another node can write to the local replicas. Call after closed().
  void release_locks();
  [[nodiscard]] bool has_locks() const noexcept { return static_cast<bool>(locks_.front()); }
  /// Calls reopen() with the same disks. `locks` is empty if they are still locked.
  void open_again(std::vector<unique_fd> locks);
  /// Keeps the relay from pausing the guest during a live migration.
  void suppress_pauses(bool suppressed) { relay_->suppress_pauses(suppressed); }
  void keep_mark(std::uint64_t mark, std::uint64_t spared) { relay_->keep_mark(mark, spared); }
  /// Says how the local drive has failed, if the guest must be killed so that the VM can fail over.
  [[nodiscard]] const std::string& drive_error() const noexcept { return drive_error_; }
  /// Returns true if the relay allows the guest to run.
  [[nodiscard]] bool allows_guest_to_run() const noexcept {
    return desired_guest_state_ == guest::runs;
  }

  /// Passes on a decision of the cluster that the supervisor has sent.
  void decide(replication::decision d) { relay_->decide(decision_ = std::move(d)); }
  /// Poll this for reading, then call read_updates().
  [[nodiscard]] int fd() const noexcept { return relay_->updates_fd(); }
  /// Copies the relay's updates into `state`. Publish the state before calling update_qemu().
  void read_updates(guard_state& state);
  /// Pauses or resumes the guest, as the last update requested.
  void update_qemu(guard_monitor& qemu);
  /// Notifies the relay if QEMU has confirmed a requested pause. Call after reading from the
  /// monitor.
  void check_paused(guard_monitor& qemu);
  void qemu_ended() { relay_->qemu_ended(); }
  /// Returns a function that stops or resumes replication when the node loses or regains its lease.
  [[nodiscard]] auto freeze_switch() const { return relay_->freeze_switch(); }
  /// After qemu_ended(): returns true when the relay has nothing left to wait for.
  [[nodiscard]] bool finished() const noexcept { return finished_; }

 private:
  using guest = disks::relay_thread::guest;

  std::vector<std::string> directories_;
  std::vector<unique_fd> locks_;  // one for each of directories_
  std::unique_ptr<disks::relay_thread> relay_;
  replication::decision decision_;  // the latest decision
  std::string drive_error_;
  guest desired_guest_state_ = guest::waits;
  guest applied_guest_state_ =
      guest::waits;  // the value of desired_guest_state_ last applied to QEMU
  std::uint32_t pause_ = 0;
  std::uint32_t applied_pause_ = 0;
  std::pair<std::uint64_t, mark_step> marking_;  // as the relay last reported it
  bool finished_ = false;
  bool closed_ = false;
};

}  // namespace blixard::vm
