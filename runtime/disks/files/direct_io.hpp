// Direct I/O, which bypasses the host's page cache. The guest has a cache of its own, so a second
// one would only take memory from the VMs.
#pragma once

#include <cstddef>
#include <cstdint>
#include <span>
#include <string>
#include <tl/expected.hpp>

#include "messages/buffer.hpp"
#include "messages/errc.hpp"
#include "messages/limits.hpp"
#include "messages/unique_fd.hpp"

namespace blixard::disks {

inline constexpr std::size_t page_bytes = 4 * limits::KiB;
/// A drive gets a transfer from or to one huge page as one request.
inline constexpr std::size_t huge_page_bytes = 2 * limits::MiB;

struct direct_file {
  unique_fd fd;
  std::uint64_t bytes = 0;
  bool is_direct = false;
  std::uint32_t alignment = 512;  // of all offsets and lengths
};

/// Opens a file for reading and writing, and extends it to a whole sector, as the guest sees it. It
/// uses the page cache only if its file system has no usable direct I/O, or its size is not a
/// multiple of the alignment. Errors: as for system_error.
[[nodiscard]] tl::expected<direct_file, error> open_direct(const std::string& path);

/// Opens a file for direct writes of whole pages. Returns no descriptor where open_direct() would
/// use the page cache.
[[nodiscard]] unique_fd open_for_direct_writes(const std::string& path, std::uint64_t bytes);

/// Returns true if QEMU may bypass the page cache for this file. Unlike the relay, it writes
/// straight from the guest's memory.
[[nodiscard]] bool suits_direct_io_by_qemu(const std::string& path);

/// The part of a buffer that is aligned for direct I/O.
class aligned_buffer {
 public:
  aligned_buffer() = default;
  /// Precondition: the capacity of `whole` is at least `size` + `alignment`.
  aligned_buffer(ref<buffer> whole, std::size_t size, std::size_t alignment = page_bytes);
  /// Allocates on the heap.
  explicit aligned_buffer(std::size_t size)
      : aligned_buffer(buffer::make(size + page_bytes), size) {}

  [[nodiscard]] std::span<std::byte> bytes() const noexcept { return bytes_; }
  [[nodiscard]] slice share() const noexcept { return {whole_, bytes_.data(), bytes_.size()}; }

 private:
  ref<buffer> whole_;
  std::span<std::byte> bytes_;
};

}  // namespace blixard::disks
