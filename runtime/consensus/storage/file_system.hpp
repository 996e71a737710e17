// The file system interface of the storage code: a few calls, each with a defined durability.
//
// There are two implementations: the real one (posix_file_system), and a simulated one that injects
// crashes, torn writes and corruption (sim_disk.hpp). Callers may rely only on this contract:
// - pwritev is visible to reads immediately, and durable after sync() of that file.
// - A crash may lose any subset of the unsynced 512-byte sectors, regardless of write order.
// - create, rename and unlink are durable after sync_dir() of the directory. A crash before that
//   keeps a prefix of these operations. rename is atomic.
// - After a failed sync(), the state of earlier writes is unknown, and the process must stop.
//
// Each file must be used by only one thread at a time.
#pragma once

#include <sys/uio.h>

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "runtime/consensus/storage/error.hpp"
#include "runtime/consensus/storage/file_identity.hpp"

namespace blixard::storage {

inline constexpr std::size_t append_block_bytes = 4096;

/// An open file. The destructor closes it without syncing.
class file {
 public:
  virtual ~file() = default;
  /// Reads up to `into.size()` bytes at `offset`. Returns fewer only at the end of the file.
  [[nodiscard]] virtual result<std::size_t> pread(std::span<std::byte> into,
                                                  std::uint64_t offset) = 0;
  /// Writes all buffers consecutively from `offset`, extending the file if necessary. After an
  /// error, any part may have been written.
  [[nodiscard]] virtual result<void> pwritev(std::span<const iovec> buffers,
                                             std::uint64_t offset) = 0;
  /// Like pwritev, but may bypass the page cache, and then also writes zeros up to the next
  /// multiple of append_block_bytes. It is fastest if it continues the previous call.
  [[nodiscard]] virtual result<void> append(std::span<const iovec> buffers, std::uint64_t offset) {
    return pwritev(buffers, offset);
  }
  /// Makes data and size durable (fdatasync).
  [[nodiscard]] virtual result<void> sync() = 0;
  [[nodiscard]] virtual result<void> truncate(std::uint64_t size) = 0;
  /// Allocates disk space for the first `size` bytes; the content of the new range is unspecified.
  /// If the file system can allocate only by writing (ZFS), one call may allocate just a part;
  /// size() returns how much. Errors: no_space, io.
  [[nodiscard]] virtual result<void> allocate(std::uint64_t size) = 0;
  [[nodiscard]] virtual result<std::uint64_t> size() = 0;
  /// A hint to start writing back this range now, so that a later sync() has less to do.
  virtual void start_writeback(std::uint64_t offset, std::uint64_t size) = 0;
  /// Returns the identity that distinguishes this file from its copies; all 0 if unknown.
  [[nodiscard]] virtual file_identity identity() { return {}; }

  /// Writes a single buffer.
  [[nodiscard]] result<void> pwrite(std::span<const std::byte> bytes, std::uint64_t offset);
};

enum class open_mode : std::uint8_t {
  read,        // must exist
  write,       // must exist; read and write
  create,      // created if missing; read and write
  create_new,  // truncated if it exists; read and write
};

/// A file lock that is held until the object is destroyed or the process dies.
class file_lock {
 public:
  virtual ~file_lock() = default;
};

struct disk_size {
  std::uint64_t free = 0;  // bytes available to this process
  std::uint64_t total = 0;
};

class file_system {
 public:
  virtual ~file_system() = default;
  [[nodiscard]] virtual result<std::unique_ptr<file>> open(const std::string& path,
                                                           open_mode mode) = 0;
  /// Takes an exclusive lock on the file, creating it if necessary. Returns storage_errc::locked if
  /// the lock is already held.
  [[nodiscard]] virtual result<std::unique_ptr<file_lock>> lock(const std::string& path) = 0;
  /// Returns the sorted names (not paths) of the regular files in a directory.
  [[nodiscard]] virtual result<std::vector<std::string>> list(const std::string& dir) = 0;
  /// Replaces `to` if it exists.
  [[nodiscard]] virtual result<void> rename(const std::string& from, const std::string& to) = 0;
  [[nodiscard]] virtual result<void> unlink(const std::string& path) = 0;
  [[nodiscard]] virtual result<bool> exists(const std::string& path) = 0;
  /// Creates the directory and any missing parents; durable on return. Succeeds if it already
  /// exists.
  [[nodiscard]] virtual result<void> make_dir(const std::string& path) = 0;
  /// Returns the size and free space of the file system that holds `dir`. Space released by
  /// unlink() may appear with a delay.
  [[nodiscard]] virtual result<disk_size> space(const std::string& dir) = 0;
  /// Makes creates, renames and unlinks in this directory durable.
  [[nodiscard]] virtual result<void> sync_dir(const std::string& dir) = 0;
};

/// The real file system: plain pwritev, fdatasync and flock through libc.
///
/// unlink() removes the name immediately, but a background thread frees the blocks of a large file
/// gradually. Freeing them in one step would block syncs of other files (on ext4, for 17 ms with a
/// 64 MiB segment and 70 ms with a 300 MB snapshot). The destructor frees any that remain. A
/// process that has such a file open sees it shrink.
class posix_file_system final : public file_system {
 public:
  posix_file_system();
  ~posix_file_system() override;
  posix_file_system(const posix_file_system&) = delete;
  posix_file_system& operator=(const posix_file_system&) = delete;

  result<std::unique_ptr<file>> open(const std::string& path, open_mode mode) override;
  result<std::unique_ptr<file_lock>> lock(const std::string& path) override;
  result<std::vector<std::string>> list(const std::string& dir) override;
  result<void> rename(const std::string& from, const std::string& to) override;
  result<void> unlink(const std::string& path) override;
  result<bool> exists(const std::string& path) override;
  result<void> make_dir(const std::string& path) override;
  result<disk_size> space(const std::string& dir) override;
  result<void> sync_dir(const std::string& dir) override;

 private:
  class remover;
  std::unique_ptr<remover> remover_;
};

/// Reads the whole file into one buffer.
[[nodiscard]] result<std::vector<std::byte>> read_file(file_system& fs, const std::string& path);
/// Atomically replaces a file, so that a crash leaves either the old or the new content. The steps
/// are: write a temporary file, sync it, rename it, sync the directory.
[[nodiscard]] result<void> replace_file(file_system& fs, const std::string& dir,
                                        const std::string& name,
                                        std::span<const std::byte> content);
/// Like the function above, for content that depends on the file that it is written to.
[[nodiscard]] result<void> replace_file(
    file_system& fs, const std::string& dir, const std::string& name,
    const std::function<std::vector<std::byte>(file&)>& content);

}  // namespace blixard::storage
