#include "runtime/imports/tar.hpp"

#include <algorithm>
#include <utility>

#include "runtime/formats/tar_header.hpp"

namespace blixard::imports {
namespace {

using formats::readable;
using formats::sector_bytes;

constexpr std::size_t extension_max_bytes = 64 * 1024;

}  // namespace

bool is_tar(const readable& file) {
  return formats::parse_tar_header(file.read(0, sector_bytes)).has_value();
}

tl::expected<std::vector<tar_member>, error> members_of(const readable& file) {
  const auto fail = [](errc code, const char* why, const char* hint) {
    return tl::unexpected(make_error(code, why, hint));
  };
  std::vector<tar_member> out;
  formats::tar_attributes next;
  for (std::uint64_t at = 0, entries = 0; at < file.size; ++entries) {
    const auto block = file.read(at, sector_bytes);
    if (formats::is_tar_end(block)) break;
    if (entries == tar_entries_max)
      return fail(errc::unsupported, "has too many files for an OVA", "");
    at += sector_bytes;
    const auto header = formats::parse_tar_header(block);
    const auto bytes = header ? next.bytes.value_or(header->bytes) : 0;
    if (!header || bytes > file.size - at)
      return fail(errc::invalid_argument, "is incomplete or damaged", "copy or download it again");
    const char type = header->type;
    if (type == 'S' || next.is_sparse)
      return fail(errc::unsupported, "contains a sparse file",
                  "unpack it, and import the directory");
    if (type == 'x' || type == 'L') {
      const auto text = file.read(at, std::min<std::uint64_t>(bytes, extension_max_bytes));
      if (type == 'x') next.add_pax_records(text);
      if (type == 'L') next.name = text.substr(0, text.find('\0'));
    } else {
      if (next.name.empty()) next.name = header->name;
      if (header->is_file()) out.push_back({std::move(next.name), at, bytes});
      next = {};
    }
    at += formats::whole_sectors(bytes);
  }
  return out;
}

}  // namespace blixard::imports
