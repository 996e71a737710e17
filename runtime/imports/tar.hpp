// Where the files of an OVA are in it. Pure. Nothing is unpacked: a disk is sent from the middle of
// the archive, so no name in it ever becomes a path, and links are not even listed.
#pragma once

#include <cstdint>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "runtime/imports/bytes.hpp"

namespace blixard::imports {

inline constexpr std::size_t tar_entries_max = 4096;

struct tar_member {
  std::string name;
  std::uint64_t offset = 0;
  std::uint64_t bytes = 0;
};

[[nodiscard]] bool is_tar(const readable& file);
/// Of ustar, with the long names and large sizes of GNU and pax. Errors: invalid_argument,
/// unsupported; their messages go on behind the file's name.
[[nodiscard]] tl::expected<std::vector<tar_member>, error> members_of(const readable& file);

}  // namespace blixard::imports
