// An image file is normally named by its digest, which means reading all of it. Two kinds of file
// would cost far more to read than to create, and get a random id of the same length instead:
//
//   16 random bytes, 15 zeroes, the kind
//
// Nobody can construct a file whose digest has this form. Ids require feature level 3.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

namespace blixard {

enum class file_kind : std::uint8_t {
  hashed = 0,
  reflinked = 1,  // a snapshot that shares its blocks with the disk
  restored = 2,   // a fetched backup, which becomes the disk of one VM without being copied
};

inline constexpr std::size_t file_id_random_bytes = 16;

/// Precondition: `random` has file_id_random_bytes bytes.
[[nodiscard]] inline std::string file_id_of(std::string random, file_kind kind) {
  random.resize(2 * file_id_random_bytes - 1);
  return random + static_cast<char>(kind);
}

[[nodiscard]] inline file_kind kind_of_file(std::string_view hash) {
  for (const auto kind : {file_kind::reflinked, file_kind::restored})
    if (hash == file_id_of(std::string{hash.substr(0, file_id_random_bytes)}, kind)) return kind;
  return file_kind::hashed;
}

}  // namespace blixard
