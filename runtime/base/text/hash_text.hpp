// The FNV-1a hash, used to derive short names and numbers from strings. The result is the same on
// every node and in every release. It is not cryptographic: collisions are easy to construct.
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
