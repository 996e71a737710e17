// The lease page: a small mapped file that records until when this node may run VMs. Every guard
// reads it directly, without the node process.
//
// The VMs of a failed node are started elsewhere, so it must be certain that the old instances have
// stopped. Each node therefore holds a lease from the leader. The node process writes the lease's
// deadline to the page, and each guard freezes its VM when the deadline passes, even if the node
// process has died. The VM resumes with the next lease, unless the page is `abandoned`. Times are
// CLOCK_BOOTTIME nanoseconds, so they advance while the host is suspended. The page includes the
// boot id, so it is never valid after a reboot.
//
//   page:  magic u64 | sequence u64 | slot 0 | slot 1 | disk, place, device, machine, abandoned u64
//          (slot = sequence & 1)
//   slot:  incarnation u64 | deadline_ns u64 | boot u64 | crc u64 (CRC32C of the three)
//
// The writer fills the inactive slot and then increments the sequence, so the page stays valid if
// the writer is killed at any point. An invalid page reads as "no lease".
//
// A renewal must not wait for a drive, which may hang or be full. The writer therefore puts each
// new lease into a spare page in memory, /dev/shm/blixard-lease-DISK. A thread copies it to the
// file, and then removes the spare page. Readers use the later of both deadlines, and lock the
// file's page into memory.
//
// `disk` is a random id of the data directory. A node that restarts with an empty directory cannot
// tell whether VMs from its previous directory are still running. Neither can a node that restarts
// with a copy, because their locks are held on the original. To detect a copy, the page records
// where it was created and last opened. If that location has changed, the page is reset and gets a
// new `disk`.
//
//   place    the file's inode number and creation time; 0 in pages from older versions, which
//            are assumed not to have moved
//   device   the file system's device number; compared only within one boot
//   machine  the machine's ids; compared only across boots, because different users may read
//            different values
//
// So `disk` survives a restart, a reboot and a remount. It changes after cp or rsync, on another
// machine, and in a snapshot that is mounted next to the original. After a false positive (another
// mount has taken the device number), the node merely waits for its previous lease to expire. A
// clone of the whole machine that keeps all its ids is not detected.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <tl/expected.hpp>

#include "messages/errc.hpp"

namespace blixard::vm {

/// Returns the current CLOCK_BOOTTIME in nanoseconds.
[[nodiscard]] std::uint64_t boottime_ns() noexcept;

/// The contents of the page. All zero means no lease.
struct lease_value {
  std::uint64_t incarnation = 0;  // the node process that the lease was granted to
  std::uint64_t deadline_ns = 0;  // CLOCK_BOOTTIME; the first instant at which no VM may run
  friend bool operator==(const lease_value&, const lease_value&) = default;
};

/// A mapping of the lease file. There is one writer (the node process, one thread at a time) and
/// any number of readers, in any process or thread. Move-only.
class lease_page {
 public:
  /// Opens or creates the file for writing. A valid page is kept, so that VMs survive a restart of
  /// the node process. A damaged page or one from another boot is reset to "no lease"; a copied one
  /// also gets a new disk id. Errors: errc::disk_full, errc::internal with the system's message.
  [[nodiscard]] static tl::expected<lease_page, error> open(const std::string& path);
  /// Opens an existing file for reading. Errors: errc::not_found, errc::internal.
  [[nodiscard]] static tl::expected<lease_page, error> open_readonly(const std::string& path);

  lease_page(lease_page&& o) noexcept;
  lease_page& operator=(lease_page&& o) noexcept;
  lease_page(const lease_page&) = delete;
  lease_page& operator=(const lease_page&) = delete;
  ~lease_page();

  /// Extends the lease. The call is ignored if the deadline is not later than the current one (a
  /// delayed grant), or if the incarnation is older. Never waits for a drive. Writer only.
  void extend(std::uint64_t incarnation, std::uint64_t deadline_boottime_ns) noexcept;
  /// Records that the node has left the cluster, so that its VMs are killed when the lease expires.
  /// The next open() clears this. Writer only.
  void abandon() noexcept;
  [[nodiscard]] bool is_abandoned() const noexcept;
  /// Ends the lease now. Guards freeze their VMs at their next check, by the old deadline at the
  /// latest. Writer only.
  void revoke() noexcept;
  /// Returns the published lease; all zero if there is none or the page is invalid. Never waits for
  /// a drive.
  [[nodiscard]] lease_value current() const noexcept;
  /// Returns the data directory's id: a non-zero random number, chosen when the file was created or
  /// found to be a copy. It stays the same for as long as the page exists.
  [[nodiscard]] std::uint64_t disk() const noexcept;
  /// Returns true if the published deadline has not passed.
  [[nodiscard]] bool valid_at(std::uint64_t now_boottime_ns) const noexcept {
    return now_boottime_ns < current().deadline_ns;
  }

 private:
  class writer;
  explicit lease_page(void* memory) noexcept;

  void* memory_ = nullptr;  // a read-only mapping of the file
  std::uint64_t boot_ = 0;
  std::unique_ptr<writer> writer_;  // null in a reader
};

}  // namespace blixard::vm
