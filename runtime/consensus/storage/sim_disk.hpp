// An in-memory disk for tests. It loses unsynced data as real disks do, and can inject other
// faults.
//
// The disk is deterministic: its behavior depends only on the seed and the calls. Copying it copies
// its whole state, so a test can try every possible crash from one point:
//
//   for (std::size_t n = 0; n <= disk.pending(); ++n) {
//     sim_disk after = disk;
//     after.crash_keeping_first(n);   // exactly n unsynced sector writes and name changes survive
//     ... recover from `after` ...
//   }
//
// Not thread-safe. Paths are plain strings, and directories are durable as soon as they are
// created.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "runtime/consensus/storage/file_system.hpp"

namespace blixard::storage {

/// The rates of random faults, in parts per million of the calls; 0 means never.
struct disk_faults {
  std::uint32_t sync_error_ppm = 0;  // sync fails with EIO; the data stays unsynced
  /// A failed file sync drops the data that it could not write. Reads still see the data, but later
  /// syncs succeed without writing it, as with the Linux page cache (Rebello et al. 2020).
  bool failed_sync_forgets = false;
  bool pads_appends = true;                 // false is a file system that refuses direct I/O
  std::uint32_t write_error_ppm = 0;        // pwritev fails with EIO after a partial write
  std::uint32_t lost_write_ppm = 0;         // a sector write is acknowledged but lost
  std::uint32_t misdirected_write_ppm = 0;  // a sector is written elsewhere in the same file
  std::uint64_t capacity_bytes = 0;         // ENOSPC above this total; 0 means unlimited
  std::uint64_t taken_bytes = 0;            // capacity used by other programs' files
};

class sim_disk final : public file_system {
 public:
  explicit sim_disk(std::uint64_t seed = 1);
  /// The copy is independent. Open files and locks stay with the original.
  sim_disk(const sim_disk& other);
  sim_disk& operator=(const sim_disk&) = delete;
  ~sim_disk() override;

  result<std::unique_ptr<file>> open(const std::string& path, open_mode mode) override;
  result<std::unique_ptr<file_lock>> lock(const std::string& path) override;
  result<std::vector<std::string>> list(const std::string& dir) override;
  result<void> rename(const std::string& from, const std::string& to) override;
  result<void> unlink(const std::string& path) override;
  result<bool> exists(const std::string& path) override;
  result<void> make_dir(const std::string& path) override;
  result<disk_size> space(const std::string& dir) override;
  result<void> sync_dir(const std::string& dir) override;

  void set_faults(const disk_faults& faults);
  /// Makes the nth call from now (1 is the next; 0 disarms) fail with errno `sys`. File syncs and
  /// directory syncs both count.
  void fail_sync(std::uint64_t nth, int sys);
  void fail_write(std::uint64_t nth, int sys);
  /// Makes every open fail with errno `sys`, as if no file descriptor were free; 0 disarms.
  /// Directory syncs fail too, because they open the directory.
  void fail_opens(int sys);

  /// Cuts the power during the nth call from now that changes or syncs something (1 is the next; 0
  /// disarms). That call and all later ones fail with EIO, and an interrupted write is partially
  /// queued. A crash makes the disk usable again.
  void lose_power_in(std::uint64_t nth);
  [[nodiscard]] bool has_power() const noexcept;
  /// The nth sector written from now on (1 is the next; 0 disarms) is acknowledged, but is lost or
  /// written to another sector of the same file.
  void lose_write(std::uint64_t nth);
  void misdirect_write(std::uint64_t nth);

  /// Returns the number of unsynced sector writes, truncations and name changes.
  [[nodiscard]] std::size_t pending() const noexcept;
  /// Simulates a power failure in which exactly the first `n` unsynced operations survive.
  /// Invalidates open files and locks.
  void crash_keeping_first(std::size_t n);
  /// Simulates a power failure. The seed decides which unsynced sectors survive; a prefix of the
  /// name changes survives.
  void crash();
  /// Simulates a power failure and the replacement of the disk by an empty one.
  void replace();
  /// Simulates a power failure and a restore from backup. The disk then holds everything that was
  /// durable on `older`, in newly created files.
  void put_back(const sim_disk& older);
  /// Simulates a process crash: no data is lost, but open files and locks become invalid.
  void kill_process();

  // These functions corrupt a file's content, bypassing the file system. Precondition: the file
  // exists and the range lies within it.
  void flip_bit(const std::string& path, std::uint64_t offset, unsigned bit);
  void overwrite(const std::string& path, std::uint64_t offset, std::span<const std::byte> bytes);
  void zero(const std::string& path, std::uint64_t offset, std::uint64_t size);
  void cut(const std::string& path, std::uint64_t size);
  /// Flips a random bit in a random file below `dir`. Returns false if all those files are empty.
  bool rot(const std::string& dir);

  /// paths() returns the sorted paths that start with `prefix`. used() returns the total size of
  /// all files, including unsynced data.
  [[nodiscard]] std::vector<std::string> paths(const std::string& prefix) const;
  [[nodiscard]] std::uint64_t used() const;
  /// Returns a file's content, including unsynced data; empty if the file does not exist.
  [[nodiscard]] std::span<const std::byte> content(const std::string& path) const;
  [[nodiscard]] std::uint64_t syncs() const noexcept;          // successful file syncs
  [[nodiscard]] std::uint64_t bytes_written() const noexcept;  // by pwritev
  [[nodiscard]] std::uint64_t writes() const noexcept;         // calls of pwritev
  /// Returns the number of sector writes that were acknowledged but lost, misdirected or dropped by
  /// a failed sync.
  [[nodiscard]] std::uint64_t lies() const noexcept;

 private:
  friend class sim_file;
  struct state;
  std::shared_ptr<state> state_;
};

}  // namespace blixard::storage
