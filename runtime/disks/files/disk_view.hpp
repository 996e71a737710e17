// Reads a VM's disks as they were at one point in time, for snapshots and backups.
//
// The disk of a stopped VM is simply its file. While a guest runs, QEMU saves old data before each
// write and exports the result over NBD (runtime/vm/host/snapshot.hpp). Reading that costs as much
// as the data, so a copy within a file system that has reflinks takes a shortcut:
//
//   clone the live file, in small steps ─► ask the change map what the guest has written since the
//   mark ─► correct only those ranges from QEMU's export
//
// Without a mark, every range is compared. The copy still shares the blocks that are equal.
//
// What is read is checked against the stored checksums. A damaged or unreadable block comes from
// another replica. If none has it, the copy continues with what is left of it.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "messages/unique_fd.hpp"
#include "runtime/disks/files/kept_marks.hpp"
#include "runtime/disks/files/stored_checksums.hpp"

namespace blixard::disks {

/// Keeps a point in time readable for as long as it exists.
struct view_lease {
  view_lease() = default;
  ~view_lease();
  view_lease(const view_lease&) = delete;
  view_lease& operator=(const view_lease&) = delete;

  /// Set by the reader if it will need long. The VM then does not wait for it to start or migrate.
  std::atomic<bool> is_revocable{false};
  /// Set by the VM's supervisor, before it lets anything write to the disks.
  std::atomic<bool> is_revoked{false};
  std::vector<unique_fd> locks;              // the supervisor clears them when it revokes
  std::vector<std::string> temporary_files;  // deleted with the lease
};

struct damaged_block {
  replication::anomaly found;
  std::span<std::byte> into;
  bool is_idle = false;  // no guest has written since the point in time
};
/// Reports the damage, and returns true if it has fetched a good version.
using mend_fn = std::function<bool(const damaged_block&)>;
/// Returns that function for the disk with this UUID, or null.
using mender_fn = std::function<mend_fn(const std::string& disk)>;

/// Describes one disk at the point in time.
struct view_source {
  std::string name = {};  // name of an attached disk; empty for the VM's own disk
  std::string id = {};    // the UUID as text
  std::uint64_t bytes = 0;
  std::string file = {};  // what lies beyond its end is zeroes; empty if the whole disk is
  /// The directory of a change map that covers all writes to `file`; empty if there is none.
  std::string map_directory = {};
  mark_id mark = 0;  // the point in time, if the map has saved it as a kept mark
  // Set while a guest may write to `file`:
  std::string saved = {};  // the file that receives the old data
  std::string export_name = {};
  std::function<tl::expected<unique_fd, error>()> connect = {};  // to QEMU's NBD server
  mend_fn mend = {};  // without it, nothing is checked, and a failed read is an error
  mark_id checksums_mark =
      0;  // with `connect`: that of the stored checksums before the point in time
  bool checks_clones = false;  // reflinked ranges are read too
};

struct vm_view {
  std::uint64_t vm = 0;
  std::vector<view_source> disks = {};  // the VM's own disk comes first
  bool is_frozen = false;               // the guest agent had frozen the file systems
  bool is_stopped = false;              // no guest was running
  std::string blixard_version = {};     // as in pb::Provenance
  std::string qemu_version = {};
  /// The replicas are known to differ, or a reader has met damage without a good version.
  std::shared_ptr<std::atomic<bool>> has_damage = std::make_shared<std::atomic<bool>>();
  std::shared_ptr<view_lease> lease = {};
  /// Call this after the last read. Fails if what was read may not be from the point in time.
  std::function<tl::expected<void, error>()> confirm = {};
};

/// Selects the mark that a new view gets.
struct mark_request {
  mark_id mark = 0;  // 0 means none
  /// Marks that the reader will ask about. The first that the replica has is not displaced.
  std::vector<mark_id> needed = {};

  [[nodiscard]] mark_id spared_in(const std::string& directory) const;
};
/// Keeps the mark in a replica that nothing writes to, and sets `disk`'s mark and map directory.
/// Precondition: the caller has a read lock on the replica in `directory`.
void mark_idle_replica(const std::string& directory, const mark_request& wanted, view_source& disk);

/// Returns the number of ranges of a disk.
[[nodiscard]] std::uint64_t range_count_of(std::uint64_t bytes) noexcept;
/// Adds the ranges in which the first `bytes` of the file may have data.
void add_data_ranges(int fd, std::uint64_t bytes, replication::range_set& to);

/// For one thread. Errors: cancelled once `should_continue` returns false; connection_lost if QEMU
/// has exited; timeout; internal if QEMU has lost the old data; those of system_error.
class disk_view {
 public:
  /// A guest's write to the same ranges waits for one read.
  static constexpr std::uint32_t read_max_ranges = 16;
  /// Ranges of the disk, and their offset in a copy.
  struct placement {
    replication::range_run ranges;
    std::uint64_t offset = 0;
  };

  [[nodiscard]] static tl::expected<disk_view, error> open(view_source source,
                                                           std::function<bool()> should_continue);
  [[nodiscard]] const view_source& source() const noexcept { return source_; }

  /// Returns the ranges that may have held data. All others were zeroes.
  [[nodiscard]] replication::range_set data_ranges() const;
  /// Returns ranges that cover all changes from a kept mark to the point in time, if they are
  /// known.
  [[nodiscard]] std::optional<replication::range_set> changes_since(mark_id mark) const;
  /// Reads at most read_max_ranges. The result is valid until the next call.
  [[nodiscard]] tl::expected<std::span<const std::byte>, error> read(replication::range_run ranges);

  /// Copies the ranges into holes of the file `to`, which is not synced. `progress` gets the bytes
  /// that are done. Returns the size of the ranges if they could not be cloned, and otherwise 0.
  [[nodiscard]] tl::expected<std::uint64_t, error> copy(
      std::span<const placement> all, int to, const std::function<void(std::uint64_t)>& progress);
  /// Copies the whole disk into a new file. Returns true if the copy shares the disk's blocks.
  [[nodiscard]] tl::expected<bool, error> copy_to(
      const std::string& path, const std::function<void(std::uint64_t, std::uint64_t)>& progress);
  /// Checks that QEMU has saved all old data so far. Call this after data_ranges() and the copies.
  [[nodiscard]] tl::expected<void, error> check();

 private:
  disk_view(view_source source, std::function<bool()> should_continue);
  void open_checksums();
  [[nodiscard]] std::vector<replication::block_sum> required_sums(
      replication::range_run ranges) const;
  [[nodiscard]] bool is_intact(int fd, std::uint64_t offset, replication::range_run ranges);
  [[nodiscard]] tl::expected<void, error> read_bytes(std::uint64_t offset,
                                                     std::span<std::byte> into);
  [[nodiscard]] tl::expected<void, error> check_range(damaged_block block, bool is_read);
  [[nodiscard]] bool salvage(std::uint64_t offset, std::span<std::byte> into);
  [[nodiscard]] tl::expected<void, error> connect();
  [[nodiscard]] tl::expected<void, error> read_export(std::uint64_t offset,
                                                      std::span<std::byte> into);
  [[nodiscard]] tl::expected<void, error> send(const std::string& message);
  [[nodiscard]] tl::expected<void, error> receive(std::span<std::byte> into);
  [[nodiscard]] bool clone(std::span<const placement> all, int to);

  view_source source_;
  std::function<bool()> should_continue_;
  unique_fd file_;
  std::uint64_t file_bytes_ = 0;  // the part of the disk that `file_` has
  unique_fd saved_;
  unique_fd export_;
  std::vector<std::byte> buffer_;
  bool has_cloned_ = false;
  std::optional<checksum_reader> checksums_;
  std::optional<replication::range_set> unchecked_;  // may have been written since the checksums
  std::optional<std::uint64_t> last_good_offset_;
  std::uint64_t unreadable_ = 0;  // ranges that no replica could supply
};

}  // namespace blixard::disks
