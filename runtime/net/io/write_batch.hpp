// Builds one gathered write. Headers and small slices are copied into one buffer; large slices are
// referenced.
//
// Many tiny regions cost the kernel more than copying them together, while copying a large slice
// costs more than a region. The measured break-even size is `copy_max_bytes`. Each event loop
// reuses one batch, which keeps nothing after the write: bytes that the socket did not accept are
// gathered again.
#pragma once

#include <sys/uio.h>

#include <cstddef>
#include <memory>
#include <span>
#include <vector>

#include "messages/frame.hpp"
#include "messages/limits.hpp"

namespace blixard::net {

class write_batch {
 public:
  static constexpr std::size_t copy_max_bytes = 512;
  static constexpr std::size_t regions_max = 512;
  static constexpr std::size_t stage_bytes = 128 * limits::KiB;
  static constexpr std::size_t batch_max_bytes = 512 * limits::KiB;

  write_batch();

  /// Empties the batch. It then accepts at most `limit_bytes`, even if that splits a frame.
  void clear(std::size_t limit_bytes = SIZE_MAX) noexcept;
  /// Adds the wire form of `f`, starting at byte `skip`. Returns the number of bytes added, which
  /// is less than wire_size() - skip if the batch is full.
  std::size_t add(const frame& f, std::size_t skip);
  [[nodiscard]] bool full() const noexcept { return full_; }
  [[nodiscard]] std::size_t bytes() const noexcept { return bytes_; }
  [[nodiscard]] std::size_t staged_bytes() const noexcept { return staged_; }
  [[nodiscard]] std::span<const iovec> regions() const noexcept { return regions_; }

 private:
  [[nodiscard]] bool add_bytes(std::span<const std::byte> data);
  [[nodiscard]] bool stage(std::span<const std::byte> data);

  std::vector<iovec> regions_;
  std::vector<std::byte> stage_;
  std::size_t staged_ = 0;
  std::size_t bytes_ = 0;
  std::size_t limit_bytes_ = SIZE_MAX;
  bool full_ = false;
};

}  // namespace blixard::net
