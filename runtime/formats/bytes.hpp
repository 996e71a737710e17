// The file abstraction and the integer decoding that the pure disk and archive parsers use.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <string>
#include <string_view>

namespace blixard::formats {

inline constexpr std::uint64_t sector_bytes = 512;

[[nodiscard]] constexpr std::uint64_t whole_sectors(std::uint64_t bytes) noexcept {
  return (bytes + sector_bytes - 1) / sector_bytes * sector_bytes;
}

struct readable {
  std::uint64_t size = 0;
  /// Returns fewer bytes, or none, at the end of the file or after a read error.
  std::function<std::string(std::uint64_t at, std::size_t bytes)> read;
};

/// The result refers to `bytes` and does not copy them.
[[nodiscard]] inline readable in_memory(std::string_view bytes) {
  return {bytes.size(), [bytes](std::uint64_t at, std::size_t size) {
            return at < bytes.size() ? std::string{bytes.substr(at, size)} : std::string{};
          }};
}

[[nodiscard]] inline std::string last_sector_of(const readable& file) {
  return file.read(file.size - std::min(file.size, sector_bytes), sector_bytes);
}

// In the functions below, reading beyond the end yields an empty string or 0.
[[nodiscard]] constexpr std::string_view part_of(std::string_view bytes, std::uint64_t at,
                                                 std::uint64_t size) noexcept {
  return at < bytes.size() ? bytes.substr(at, size) : std::string_view{};
}
[[nodiscard]] constexpr bool has_at(std::string_view bytes, std::uint64_t at,
                                    std::string_view what) noexcept {
  return part_of(bytes, at, what.size()) == what;
}
[[nodiscard]] constexpr std::uint64_t big(std::string_view bytes, std::uint64_t at,
                                          std::size_t size) noexcept {
  std::uint64_t out = 0;
  for (const char c : part_of(bytes, at, size)) out = out << 8U | static_cast<unsigned char>(c);
  return out;
}
[[nodiscard]] constexpr std::uint64_t little(std::string_view bytes, std::uint64_t at,
                                             std::size_t size) noexcept {
  const auto part = part_of(bytes, at, size);
  std::uint64_t out = 0;
  for (auto i = part.size(); i-- > 0;) out = out << 8U | static_cast<unsigned char>(part[i]);
  return out;
}

inline void append_big_endian(std::string& out, std::uint64_t value, unsigned bytes) {
  for (unsigned shift = bytes * 8; shift != 0; shift -= 8)
    out.push_back(static_cast<char>(value >> (shift - 8)));
}

}  // namespace blixard::formats
