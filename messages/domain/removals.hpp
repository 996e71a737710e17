// What a node is to delete (pb::Node.removals), by the id of the files; with eight bytes more, a
// generation, it is about a copy of a disk: about one whose stamp is no newer.
//
// A node may hear that it is to have no copy when it has been given another one already, and
// written to it. That one is good, maybe the only one that is left: it has a newer stamp.
#pragma once

#include <cstdint>
#include <limits>
#include <string>
#include <string_view>

#include "messages/uuid.hpp"

namespace blixard {

inline constexpr std::size_t copy_removal_bytes = uuid_bytes + 8;

/// `generation`: since when it is no copy any more.
[[nodiscard]] inline std::string removal_of_copy(std::string_view id, std::uint64_t generation) {
  std::string out{id};
  for (unsigned shift = 64; shift != 0; shift -= 8)
    out.push_back(static_cast<char>(generation >> (shift - 8)));
  return out;
}

/// The id alone.
[[nodiscard]] inline std::string_view files_of_removal(std::string_view removal) noexcept {
  return removal.size() == copy_removal_bytes ? removal.substr(0, uuid_bytes) : removal;
}

/// Of the newest copy that it is about; the highest number: whatever its stamp says.
[[nodiscard]] inline std::uint64_t newest_of_removal(std::string_view removal) noexcept {
  if (removal.size() != copy_removal_bytes) return std::numeric_limits<std::uint64_t>::max();
  std::uint64_t out = 0;
  for (const char c : removal.substr(uuid_bytes)) out = out << 8U | static_cast<unsigned char>(c);
  return out;
}

}  // namespace blixard
