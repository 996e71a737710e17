// The encoding of pb::Node.removals, the files that a node has to delete. An item is a file id. For
// a disk replica, the id is followed by an eight-byte generation, and the item applies only to a
// replica whose stamp is not newer than that.
//
// The generation is needed because a node may receive a removal after it has been assigned a new
// replica of the same disk and has written to it. That replica is in sync and may be the only one
// left. Its newer stamp protects it.
#pragma once

#include <cstdint>
#include <limits>
#include <string>
#include <string_view>

#include "messages/uuid.hpp"

namespace blixard {

inline constexpr std::size_t replica_removal_bytes = uuid_bytes + 8;

/// Encodes the removal of a replica. `generation` is the one at which it stopped being a replica.
[[nodiscard]] inline std::string encode_replica_removal(std::string_view id,
                                                        std::uint64_t generation) {
  std::string out{id};
  for (unsigned shift = 64; shift != 0; shift -= 8)
    out.push_back(static_cast<char>(generation >> (shift - 8)));
  return out;
}

/// Returns the file id without the generation.
[[nodiscard]] inline std::string_view removal_file_id(std::string_view removal) noexcept {
  return removal.size() == replica_removal_bytes ? removal.substr(0, uuid_bytes) : removal;
}

/// Returns the newest stamp that the removal applies to, or the maximum value if it applies
/// regardless of the stamp.
[[nodiscard]] inline std::uint64_t removal_max_stamp(std::string_view removal) noexcept {
  if (removal.size() != replica_removal_bytes) return std::numeric_limits<std::uint64_t>::max();
  std::uint64_t out = 0;
  for (const char c : removal.substr(uuid_bytes)) out = out << 8U | static_cast<unsigned char>(c);
  return out;
}

}  // namespace blixard
