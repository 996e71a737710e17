#include "runtime/imports/tar.hpp"

#include <algorithm>
#include <optional>
#include <utility>

#include "runtime/imports/text.hpp"

namespace blixard::imports {
namespace {

constexpr std::size_t extension_max_bytes = 64 * 1024;

std::string_view up_to_zero(std::string_view text) { return text.substr(0, text.find('\0')); }

/// Decodes a numeric field: octal digits, or big-endian binary if the first byte is 0x80.
std::uint64_t tar_number(std::string_view field) {
  if (field.starts_with('\x80')) return big(field, field.size() - 8, 8);
  std::uint64_t out = 0;
  for (const char c : trimmed(up_to_zero(field))) out = out << 3U | (static_cast<unsigned>(c) & 7U);
  return out;
}

bool is_tar_header(std::string_view block) {
  if (block.size() != sector_bytes) return false;
  std::uint64_t sum = 0;
  for (std::size_t at = 0; at < block.size(); ++at)
    sum += at >= 148 && at < 156 ? std::uint64_t{' '} : big(block, at, 1);
  return !block.substr(148).starts_with('\x80') && sum == tar_number(block.substr(148, 8));
}

/// The attributes that an extension header sets for the next entry.
struct extended_header {
  std::string name;
  std::optional<std::uint64_t> bytes;
  bool is_sparse = false;

  /// Parses pax records such as "30 size=10737418240".
  void parse_pax(std::string_view text) {
    for (auto line : split(text, '\n')) {
      line = line.substr(line.find(' ') + 1);
      if (line.starts_with("path=")) name = line.substr(5);
      if (line.starts_with("size=")) bytes = amount(line.substr(5));
      is_sparse = is_sparse || line.starts_with("GNU.sparse.");
    }
  }
};

}  // namespace

bool is_tar(const readable& file) { return is_tar_header(file.read(0, sector_bytes)); }

tl::expected<std::vector<tar_member>, error> members_of(const readable& file) {
  const auto fail = [](errc code, const char* why, const char* hint) {
    return tl::unexpected(make_error(code, why, hint));
  };
  std::vector<tar_member> out;
  extended_header next;
  for (std::uint64_t at = 0, entries = 0; at < file.size; ++entries) {
    const auto block = file.read(at, sector_bytes);
    if (block.find_first_not_of('\0') == std::string::npos) break;
    if (entries == tar_entries_max)
      return fail(errc::unsupported, "has too many files for an OVA", "");
    at += sector_bytes;
    const bool is_header = is_tar_header(block);
    const auto bytes = is_header ? next.bytes.value_or(tar_number(part_of(block, 124, 12))) : 0;
    if (!is_header || bytes > file.size - at)
      return fail(errc::invalid_argument, "is incomplete or damaged", "copy or download it again");
    const char type = block[156];
    if (type == 'S' || next.is_sparse)
      return fail(errc::unsupported, "contains a sparse file",
                  "unpack it, and import the directory");
    if (type == 'x' || type == 'L') {
      const auto text = file.read(at, std::min<std::uint64_t>(bytes, extension_max_bytes));
      if (type == 'x') next.parse_pax(text);
      if (type == 'L') next.name = up_to_zero(text);
    } else {
      if (next.name.empty()) next.name = up_to_zero(part_of(block, 0, 100));
      if (type == '0' || type == '\0') out.push_back({std::move(next.name), at, bytes});
      next = {};
    }
    at += whole_sectors(bytes);
  }
  return out;
}

}  // namespace blixard::imports
