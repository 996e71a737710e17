// CRC32C (Castagnoli) over the pieces of a record, by the processor's own instructions where it has
// them.
#pragma once

#include <cstddef>
#include <cstdint>

namespace blixard::storage {

inline constexpr std::uint32_t crc_start = 0xFFFFFFFF;

/// Continues a checksum: crc32c(crc32c(crc_start, a), b) is the one over a and b together. The
/// value is stored as it is, without the final inversion of RFC 3720. Any thread.
[[nodiscard]] std::uint32_t crc32c(std::uint32_t so_far, const void* data,
                                   std::size_t size) noexcept;

}  // namespace blixard::storage
