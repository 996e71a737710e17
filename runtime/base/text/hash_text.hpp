// FNV-1a: short names for long texts, and numbers that differ where texts do. The same on every
// node and in every release; nobody is kept from finding two texts with the same hash.
#pragma once

#include <cstdint>
#include <string_view>

namespace blixard {

[[nodiscard]] constexpr std::uint64_t hash_text(std::string_view text) noexcept {
  std::uint64_t hash = 0xcbf29ce484222325ULL;
  for (const char c : text) hash = (hash ^ static_cast<unsigned char>(c)) * 0x100000001b3ULL;
  return hash;
}

}  // namespace blixard
