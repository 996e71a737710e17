// Incremental CRC32C (Castagnoli), using CPU instructions where available.
#pragma once

#include <cstddef>
#include <cstdint>

namespace blixard::storage {

inline constexpr std::uint32_t crc_start = 0xFFFFFFFF;

/// Continues a checksum: crc32c(crc32c(crc_start, a), b) is the checksum of a followed by b. The
/// value is stored without the final inversion of RFC 3720. Thread-safe.
[[nodiscard]] std::uint32_t crc32c(std::uint32_t so_far, const void* data,
                                   std::size_t size) noexcept;

}  // namespace blixard::storage
