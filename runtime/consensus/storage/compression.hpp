// Snapshot compression. A node keeps a snapshot as one zstd frame in memory, on disk and on the
// wire.
//
// A state with a million keys takes hundreds of megabytes and is highly repetitive. It is
// compressed once, on the thread that encodes it, so no other thread pays for compression. The file
// on disk and the chunks sent to followers use the compressed bytes directly.
//
//   BLXPACK1 | uncompressed size, 8 bytes | one zstd frame with a checksum of the uncompressed data
#pragma once

#include <cstdint>
#include <memory>
#include <span>
#include <vector>

#include "messages/buffer.hpp"
#include "runtime/consensus/storage/error.hpp"

namespace blixard::storage {

/// Compresses a stream of bytes.
class packer {
 public:
  explicit packer(int level = 1);
  packer(const packer&) = delete;
  packer& operator=(const packer&) = delete;
  ~packer();

  void add(std::span<const std::byte> bytes);
  /// Returns the compressed data. Do not call add() afterwards.
  [[nodiscard]] slice finish();

 private:
  struct stream;
  void run(std::span<const std::byte> bytes, bool last);

  std::unique_ptr<stream> stream_;
  std::vector<std::byte> out_;
  std::uint64_t raw_bytes_ = 0;
};

/// Returns the uncompressed size that the header declares, or the size of `data` if it is not
/// compressed.
[[nodiscard]] std::uint64_t raw_size(const slice& data) noexcept;

/// Decompresses `data`. Data that does not start with the magic number is returned unchanged.
/// Errors: corrupt if the compressed data is damaged or expands beyond limits::snapshot_max_bytes.
[[nodiscard]] result<slice> unpack(const slice& data);

}  // namespace blixard::storage
