// The files of one disk replica on this node.
//
//   disks/UUID/data      the disk's contents: a sparse raw file
//   disks/UUID/stamp     the replica's generation and condition (stamp.hpp)
//   disks/UUID/changes   the change map, together with `intents` (change_file.hpp)
//   disks/UUID/vm.json   the VM that the disk belongs to
//   disks/UUID/rollback  names the rollback that has just been carried out (rollback.hpp)
//   disks/UUID/filling   the data file of a new replica, while it is copied from an image
//   disks/UUID/lock      held (flock) by the replica's writer
//
// This code never deletes or shrinks a file. Different threads may call different functions
// concurrently. Errors are as from system_error.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/unique_fd.hpp"
#include "runtime/disks/files/change_file.hpp"

namespace blixard::disks {

/// Returns a disk's directory under a node's data directory. `uuid` is in text form.
[[nodiscard]] std::string directory_of(const std::string& data_dir, const std::string& uuid);

/// Takes the lock of the replica in `directory`. Errors: conflict if another writer holds it, or
/// holds a lock on the data file. The writes that a killed process has left in the kernel do that.
[[nodiscard]] tl::expected<unique_fd, error> lock_replica(const std::string& directory);
/// Returns the contents of vm.json in `directory`, or an empty string if the file is missing.
[[nodiscard]] tl::expected<std::string, error> owner_in(const std::string& directory);

/// Creates the data file in `directory`, or grows it to at least `bytes`. If it has lost its end,
/// the stamp records that first.
[[nodiscard]] tl::expected<void, error> grow_data_file(const std::string& directory,
                                                       std::uint64_t bytes);
/// Fails if the open file `fd` is no longer the data file in `directory`, or has less than `bytes`.
[[nodiscard]] tl::expected<void, error> check_data_file(const std::string& directory, int fd,
                                                        std::uint64_t bytes);

class replica_file {
 public:
  /// May create the file `path` with the initial content of a new replica.
  using fill_fn = std::function<void(const std::string& path)>;

  replica_file() = default;  // refers to no file
  /// Locks and opens a replica. Creates missing files and grows the data file to at least `bytes`.
  /// On return, the files are durable and the page cache holds no unwritten data. `owner` is the
  /// contents of vm.json. Errors include those of lock_replica.
  [[nodiscard]] static tl::expected<replica_file, error> open(const std::string& data_dir,
                                                              const std::string& uuid,
                                                              std::uint64_t bytes,
                                                              std::string_view owner,
                                                              const fill_fn& fill = {});

  [[nodiscard]] std::uint64_t bytes() const noexcept { return bytes_; }
  [[nodiscard]] int fd() const noexcept { return data_.get(); }
  [[nodiscard]] const std::string& directory() const noexcept { return directory_; }
  [[nodiscard]] change_file& changes() const noexcept { return *changes_; }

  [[nodiscard]] tl::expected<void, error> write(std::uint64_t offset,
                                                std::span<const std::byte> bytes) const;
  /// Zeroes an extent, and frees its space if the file system supports that.
  [[nodiscard]] tl::expected<void, error> zeroes(std::uint64_t offset, std::uint64_t length) const;
  /// Syncs the data file. After a failure, reopen the file: the writes since the last successful
  /// sync may be lost, even if the next sync succeeds.
  [[nodiscard]] tl::expected<void, error> sync() const;
  /// Frees the page cache that holds the synced data.
  void evict() const noexcept;

  /// Opens direct_fd(), if the file system suits direct I/O. Writes through io_uring can outlive a
  /// killed process, so that descriptor holds off the next writer (lock_replica()).
  void allow_direct_writes();
  /// Precondition: no write is in flight.
  void end_direct_writes() noexcept;
  [[nodiscard]] int direct_fd() const noexcept { return direct_.get(); }  // -1: there is none
  /// These two enclose each write to direct_fd(). `code` is its errno value, or 0.
  [[nodiscard]] tl::expected<void, error> begin_write(std::uint64_t offset,
                                                      std::uint64_t length) const;
  [[nodiscard]] tl::expected<void, error> end_write(int code) const;

 private:
  [[nodiscard]] tl::expected<void, error> completed(tl::expected<void, error> outcome) const;

  std::string directory_;
  unique_fd lock_;
  unique_fd data_;
  unique_fd direct_;
  std::unique_ptr<change_file> changes_;
  std::uint64_t bytes_ = 0;
};

}  // namespace blixard::disks
