// The guard's part in copying its VM's disks: between the relay's thread (runtime/disks), QEMU's
// monitor and the supervisor.
//
//   relay ── news ──► guard_disks ─┬─► QEMU: stop, cont
//         ◄─ decide, stood_still ──┴─► state.json: the wish for the cluster, and whether the guest
//                                      is halted
//
// QEMU starts paused; its guest begins when the cluster has decided that it may write.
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
    unique_fd socket;  // our end of the one that QEMU has for it
    unique_fd lock;    // of the folder
    bool unstamped = false;
  };
  /// `locks`: of the disks' folders; none: it begins closed.
  /// Errors: a file, certificate or socket that cannot be used.
  [[nodiscard]] static tl::expected<std::unique_ptr<guard_disks>, error> start(
      const copied_disks& plan, std::vector<unique_fd> locks);
  /// For a guest that runs, and had none.
  [[nodiscard]] static tl::expected<std::unique_ptr<guard_disks>, error> start(
      const copied_disks& how, std::vector<disk> disks);

  /// QEMU's ends of its disks, for child_files::disks; to be closed here once QEMU has them.
  std::vector<unique_fd> remote;

  [[nodiscard]] const std::vector<unique_fd>& locks() const noexcept { return locks_; }
  /// -1: that is not one of its folders.
  [[nodiscard]] int lock_of(const std::string& directory) const noexcept;

  /// The guest is to get other disks: it stands still until there are some. closed() says when.
  void close() { relay_->close(); }
  [[nodiscard]] bool closed() const noexcept { return closed_; }
  /// These it has from here on; of those that it had before folders are enough. What it has no more
  /// may be written to by others.
  void reopen(std::vector<disk> disks);
  /// Once it is closed: another node may write to the copies here.
  void release_locks();
  [[nodiscard]] bool has_locks() const noexcept { return static_cast<bool>(locks_.front()); }
  /// reopen() with the disks that it has. `locks`: none where it has them still.
  void open_again(std::vector<unique_fd> locks);
  /// As relay_thread has it.
  void spare_guest(bool spared) { relay_->spare_guest(spared); }
  /// Its guest may write to them.
  [[nodiscard]] bool lets_run() const noexcept { return should_ == guest::runs; }

  /// What the cluster has decided, as the supervisor says it.
  void decide(replication::decision d) { relay_->decide(decided_ = std::move(d)); }
  /// To be polled for reading.
  [[nodiscard]] int fd() const noexcept { return relay_->updates_fd(); }
  /// Takes what the relay says into `state`. To be published before command().
  void hear(guard_state& state);
  /// Lets the guest stand still or go on, as it was heard.
  void command(guard_monitor& qemu);
  /// QEMU has said something: maybe that the guest stands still.
  void look_at(guard_monitor& qemu);
  void qemu_ended() { relay_->qemu_ended(); }
  /// As relay_thread has it.
  void freeze(bool frozen) { relay_->freeze(frozen); }
  /// After qemu_ended(): there is nothing to wait for any more.
  [[nodiscard]] bool finished() const noexcept { return finished_; }

 private:
  using guest = disks::relay_thread::guest;

  std::vector<std::string> directories_;
  std::vector<unique_fd> locks_;  // of these
  std::unique_ptr<disks::relay_thread> relay_;
  replication::decision decided_;  // last
  guest should_ = guest::waits;
  guest told_ = guest::waits;  // what QEMU was told last
  std::uint32_t pause_ = 0;
  std::uint32_t told_pause_ = 0;
  bool finished_ = false;
  bool closed_ = false;
};

}  // namespace blixard::vm
