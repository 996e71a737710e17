// Copies the point-in-time views of a snapshot (snapshot.hpp) into files, on a separate thread.
//
//   QEMU's NBD export of the view ── only the extents that held data ──► a sparse file
//
// QEMU's own backup job visits every mebibyte of a disk, and allocates space for the holes. This
// copy asks the host's file system instead: an extent that held data at the snapshot's point in
// time is still in the disk's file, or was moved to the `saved` file before the guest freed it.
//
//   https://github.com/NetworkBlockDevice/nbd/blob/master/doc/proto.md
#pragma once

#include <atomic>
#include <cstdint>
#include <future>
#include <optional>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"

namespace blixard::vm {

class snapshot_copy {
 public:
  /// The socket of QEMU's NBD server, in the VM's directory.
  static constexpr const char* socket_name = "snapshot.sock";

  struct disk {
    std::string view;    // the name of the NBD export
    std::string live;    // the file that the guest writes to
    std::string saved;   // the file that receives the old data before each write
    std::string target;  // an existing file of `bytes` that is one hole
    std::uint64_t bytes = 0;
  };
  using outcome = tl::expected<void, error>;

  /// Starts copying the disks, one after the other. `directory` is the VM's.
  snapshot_copy(std::string directory, std::vector<disk> disks);
  /// Cancels the copy, and waits for at most one write.
  ~snapshot_copy() { cancel(); }
  snapshot_copy(const snapshot_copy&) = delete;
  snapshot_copy& operator=(const snapshot_copy&) = delete;

  void cancel() noexcept { is_cancelled_ = true; }
  /// Returns the bytes that have been copied or skipped, over all disks.
  [[nodiscard]] std::uint64_t done_bytes() const noexcept { return done_bytes_; }
  [[nodiscard]] std::uint64_t total_bytes() const noexcept;
  /// Returns the outcome once, after the copy has ended. Errors: connection_lost if QEMU has
  /// exited; timeout; internal if QEMU cannot read the view; those of system_error.
  [[nodiscard]] std::optional<outcome> take_outcome();

 private:
  [[nodiscard]] outcome copy(const disk& one);

  const std::string directory_;
  const std::vector<disk> disks_;
  std::atomic<bool> is_cancelled_{false};     // written by the owner
  std::atomic<std::uint64_t> done_bytes_{0};  // written by the copying thread
  std::future<outcome> job_;                  // must be last: its thread uses the other members
};

}  // namespace blixard::vm
