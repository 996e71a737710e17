// Locates the files inside an OVA (a tar archive). Pure. Nothing is extracted: a disk is uploaded
// directly from its range in the archive, so a member's name never becomes a path. Links are not
// listed.
#pragma once

#include <cstdint>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "runtime/formats/bytes.hpp"

namespace blixard::imports {

inline constexpr std::size_t tar_entries_max = 4096;

struct tar_member {
  std::string name;
  std::uint64_t offset = 0;
  std::uint64_t bytes = 0;
};

[[nodiscard]] bool is_tar(const formats::readable& file);
/// Lists the members of a ustar archive, with the GNU and pax extensions for long names and large
/// sizes. Errors: invalid_argument, unsupported. The caller prefixes the message with the file
/// name.
[[nodiscard]] tl::expected<std::vector<tar_member>, error> members_of(
    const formats::readable& file);

}  // namespace blixard::imports
