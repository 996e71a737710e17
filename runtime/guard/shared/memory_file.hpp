// The memory file of a suspended guest: QEMU's migration stream, with a header that describes the
// machine and disks that it belongs to.
//
//        0  "BXMEMRY1", length u32, crc u32, the header as JSON; zeros up to 256 KiB
//   256 KiB  the stream in blocks of 1 MiB (the last one shorter), each followed by its crc u32
//
// Integers are in native byte order, and checksums are CRC32C. Each block's checksum continues from
// the previous one, and the header contains the last, so a missing or misplaced block is detected.
// A block is verified before QEMU receives it. The file gets its final name only when it is
// complete and durable, and never changes afterwards. It contains all of the guest's secrets, so
// its mode is 0600.
//
// The functions that read and write the stream are blocking: call them on a separate thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <string>
#include <tl/expected.hpp>
#include <utility>
#include <vector>

#include "messages/errc.hpp"
#include "messages/limits.hpp"
#include "messages/unique_fd.hpp"
#include "runtime/guard/shared/machine_shape.hpp"

namespace blixard::vm {

/// The suffix of a file that is still being written.
inline constexpr const char* partial_file_suffix = ".part";

/// The size and modification time of a disk's file when the memory was saved.
struct disk_mark {
  std::string path;
  std::uint64_t bytes = 0;
  std::int64_t written_ns = 0;  // st_mtim
  friend bool operator==(const disk_mark&, const disk_mark&) = default;
};
/// Returns the file's size and modification time, or a system error.
[[nodiscard]] tl::expected<disk_mark, error> mark_of(const std::string& path);

struct memory_header {
  machine_shape machine;
  std::string qemu;          // the QEMU version that wrote the stream
  std::uint64_t placed = 0;  // identifies the VM's placement on this node (pb::Vm.placed_index)
  std::vector<disk_mark> disks;
  std::uint64_t stream_bytes = 0;
  std::uint32_t stream_crc = 0;
  /// In a template, the guest agent's handles of the clone tool's files, if it has them open.
  std::vector<std::int64_t> tool_files = {};
};

/// Checks that the disks have not changed since the memory was saved. Errors: errc::conflict,
/// naming the file.
[[nodiscard]] tl::expected<void, error> check_disks(const memory_header& header);

/// Writes a memory file. The destructor removes an unfinished file.
class memory_writer {
 public:
  /// The space to leave free for the node's log and the disks of other VMs.
  static constexpr std::uint64_t default_reserve_bytes = 256 * limits::MiB;

  explicit memory_writer(std::string path, std::uint64_t reserve_bytes = default_reserve_bytes)
      : path_(std::move(path)), reserve_bytes_(reserve_bytes) {}
  ~memory_writer();
  memory_writer(const memory_writer&) = delete;
  memory_writer& operator=(const memory_writer&) = delete;

  /// Writes everything from the descriptor `from` to the file, until EOF. `bytes_done` counts the
  /// bytes. Call it once. Errors: errc::disk_full, and those of system_error.
  [[nodiscard]] tl::expected<void, error> read_from(int from,
                                                    std::atomic<std::uint64_t>& bytes_done);
  /// Writes the header, and durably renames the file to its final name. After an error, no file has
  /// that name.
  [[nodiscard]] tl::expected<void, error> finish(memory_header header);

 private:
  [[nodiscard]] tl::expected<void, error> check_free_space() const;

  const std::string path_;
  const std::uint64_t reserve_bytes_;
  unique_fd file_;
  std::uint64_t stream_bytes_ = 0;
  std::uint32_t crc_ = 0;
};

struct memory_file {
  /// Opens a file and reads its header. Errors: errc::not_found, errc::invalid_argument (damaged,
  /// or not a memory file), and those of system_error.
  [[nodiscard]] static tl::expected<memory_file, error> open(const std::string& path);
  /// Sends the stream to the socket `to`. Stops early if the socket is closed or a block is
  /// damaged. Errors are as for open().
  [[nodiscard]] tl::expected<void, error> send_to(int to,
                                                  std::atomic<std::uint64_t>& bytes_done) const;

  unique_fd fd;
  memory_header header;
};

}  // namespace blixard::vm
