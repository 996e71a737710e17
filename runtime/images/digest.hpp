// The digests that identify and verify image files.
//
// SHA-256 has to process every zero in a hole, which takes minutes for a thin disk of 200 GiB. A
// file that is mostly holes, or an imported disk, is therefore identified by a *sparse digest*:
//
//   SHA-256 over (offset, content) of each 64 KiB block that is not all zeroes, then the size
//     ─► the first 32 bytes of the SHA-512 of that result
//
// Offsets and the size are 16 hexadecimal digits. Holes and written zeroes give the same digest.
// Without the last step, a user could upload a file whose SHA-256 is another file's sparse digest,
// and replace that file in the store.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <string_view>

#include "runtime/base/text/sha256.hpp"

namespace blixard::images {

enum class digest_kind : std::uint8_t { sha256, sha512, sparse };

/// Receives the number of bytes done. Returns false to cancel, for example when the node stops.
using progress_fn = std::function<bool(std::uint64_t bytes)>;

/// Returns true if hashing the holes of such a file would take much longer than hashing its data.
/// Other files keep the digest that `sha256sum` prints.
[[nodiscard]] bool is_mostly_holes(std::uint64_t size, std::uint64_t allocated) noexcept;

/// Computes a digest from a file's content, in order.
class digest {
 public:
  explicit digest(digest_kind kind);

  void add(std::string_view data);
  /// Adds zeroes until `offset` bytes have been added in total. Returns false if `progress` has
  /// cancelled; the digest is then unusable.
  [[nodiscard]] bool add_zeroes_until(std::uint64_t offset, const progress_fn& progress);
  /// Returns the digest as raw bytes. Call it only once.
  [[nodiscard]] std::string end();

 private:
  void end_block();

  const bool is_sparse_;
  sha2 hash_;
  std::uint64_t size_ = 0;  // bytes added so far
  std::string block_;       // for a sparse digest: the last, incomplete block
};

}  // namespace blixard::images
