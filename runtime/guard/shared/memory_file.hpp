// The file of a suspended guest: what QEMU sends when it migrates, and what that is good for.
//
//        0  "BXMEMRY1", length u32, crc u32, the header as JSON; zeros up to 256 KiB
//   256 KiB  the stream in blocks of 1 MiB (the last one shorter), each followed by its crc u32
//
// Numbers are in native byte order, checksums CRC32C. That of a block continues the one before, and
// the header has the last, so no block can be missing or stand elsewhere. QEMU gets a block only
// after it was checked. The file has its name only when it is whole and durable, and it never
// changes. It has all of the guest's secrets: mode 0600.
//
// Reading and writing the stream wait: they belong on a thread of their own.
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

/// Behind the name of a file that is not whole yet.
inline constexpr const char* unfinished_memory = ".part";

/// A file of a guest's disks as the guest has left it.
struct disk_mark {
  std::string path;
  std::uint64_t bytes = 0;
  std::int64_t written_ns = 0;  // st_mtim
  friend bool operator==(const disk_mark&, const disk_mark&) = default;
};
/// Errors: as system_error.
[[nodiscard]] tl::expected<disk_mark, error> mark_of(const std::string& path);

struct memory_header {
  machine_shape machine;
  std::string qemu;          // the version that has written it
  std::uint64_t placed = 0;  // launch_plan::placed
  std::vector<disk_mark> disks;
  std::uint64_t stream_bytes = 0;
  std::uint32_t stream_crc = 0;
};

/// Whether nobody has written to the disks since. Errors: errc::conflict, naming the file.
[[nodiscard]] tl::expected<void, error> check_disks(const memory_header& header);

/// A file that is not finished is removed with its writer.
class memory_writer {
 public:
  /// What stays free for the node's log and the disks of other VMs.
  static constexpr std::uint64_t usual_reserve_bytes = 256 * limits::MiB;

  explicit memory_writer(std::string path, std::uint64_t reserve_bytes = usual_reserve_bytes)
      : path_(std::move(path)), reserve_bytes_(reserve_bytes) {}
  ~memory_writer();
  memory_writer(const memory_writer&) = delete;
  memory_writer& operator=(const memory_writer&) = delete;

  /// All that comes from `from`, up to its end; `so_far` counts it. Once. Errors: errc::disk_full;
  /// as system_error.
  [[nodiscard]] tl::expected<void, error> take(int from, std::atomic<std::uint64_t>& so_far);
  /// The file has its name and survives a power cut. After an error there is none of that name.
  [[nodiscard]] tl::expected<void, error> finish(memory_header header);

 private:
  [[nodiscard]] tl::expected<void, error> check_room() const;

  const std::string path_;
  const std::uint64_t reserve_bytes_;
  unique_fd file_;
  std::uint64_t stream_bytes_ = 0;
  std::uint32_t crc_ = 0;
};

struct memory_file {
  /// Reads its header. Errors: errc::not_found; errc::invalid_argument (it is damaged, or no such
  /// file); as system_error.
  [[nodiscard]] static tl::expected<memory_file, error> open(const std::string& path);
  /// Sends the stream to the socket `to`, until that is closed or a block is damaged. Errors: as
  /// above.
  [[nodiscard]] tl::expected<void, error> give(int to, std::atomic<std::uint64_t>& so_far) const;

  unique_fd fd;
  memory_header header;
};

}  // namespace blixard::vm
