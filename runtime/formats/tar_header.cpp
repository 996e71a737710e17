#include "runtime/formats/tar_header.hpp"

#include <algorithm>
#include <charconv>

#include "runtime/formats/bytes.hpp"

namespace blixard::formats {
namespace {

struct tar_field {
  std::size_t at;
  std::size_t bytes;
};
constexpr tar_field tar_mode{100, 8};
constexpr tar_field tar_owner{108, 8};
constexpr tar_field tar_group{116, 8};
constexpr tar_field tar_size{124, 12};
constexpr tar_field tar_time{136, 12};
constexpr tar_field tar_sum{148, 8};
constexpr std::size_t tar_type_at = 156;
constexpr std::size_t tar_magic_at = 257;

/// Returns the number that the text starts with, after any spaces, or 0.
std::uint64_t leading_number(std::string_view text, int base) {
  text = part_of(text, text.find_first_not_of(' '), text.size());
  std::uint64_t value = 0;
  std::from_chars(text.data(), text.data() + text.size(), value, base);
  return value;
}

/// Writes a field in octal, or in GNU's base-256 format (first byte 0x80) if it is too large.
void put_number(std::string& block, tar_field field, std::uint64_t value) {
  const bool is_octal = value >> (3 * (field.bytes - 1)) == 0;
  if (!is_octal) block[field.at] = '\x80';
  for (std::size_t i = field.bytes - 1; i > 0; --i, value >>= is_octal ? 3U : 8U)
    if (is_octal)
      block[field.at + i - 1] = static_cast<char>('0' + (value & 7U));
    else
      block[field.at + i] = static_cast<char>(value);
}

std::uint64_t checksum_of(std::string_view block) {
  std::uint64_t sum = tar_sum.bytes * ' ';
  for (const auto part : {block.substr(0, tar_sum.at), block.substr(tar_sum.at + tar_sum.bytes)})
    for (const char c : part) sum += static_cast<unsigned char>(c);
  return sum;
}

}  // namespace

bool is_tar_end(std::string_view block) { return block.find_first_not_of('\0') == block.npos; }

std::optional<tar_header> parse_tar_header(std::string_view block) {
  if (block.size() != sector_bytes ||
      checksum_of(block) != leading_number(block.substr(tar_sum.at, tar_sum.bytes), 8))
    return std::nullopt;
  const auto size = block.substr(tar_size.at, tar_size.bytes);
  const bool is_binary = size.front() == '\x80';
  const auto bytes = is_binary ? big(size, 4, 8) : leading_number(size, 8);
  if (bytes > tar_header::entry_max_bytes || (is_binary && big(size, 1, 3) != 0))
    return std::nullopt;
  const auto name = block.substr(0, std::min(block.find('\0'), tar_header::name_max_bytes));
  return tar_header{block[tar_type_at], std::string{name}, bytes};
}

std::string encode_tar_header(const tar_header& header, std::uint64_t time_s) {
  std::string block(sector_bytes, '\0');
  header.name.copy(block.data(), tar_header::name_max_bytes);
  put_number(block, tar_mode, 0600);  // a backup's manifest may contain a password hash
  put_number(block, tar_owner, 0);
  put_number(block, tar_group, 0);
  put_number(block, tar_size, header.bytes);
  put_number(block, tar_time, time_s);
  block[tar_type_at] = header.type;
  constexpr std::string_view magic = "ustar  ";
  magic.copy(block.data() + tar_magic_at, magic.size());
  put_number(block, tar_sum, checksum_of(block));
  return block;
}

void tar_attributes::add_pax_records(std::string_view text) {
  for (;;) {
    const auto length = leading_number(text, 10);  // of the whole record
    const auto space = text.find(' ');
    if (length > text.size() || space >= length || text[length - 1] != '\n') return;
    const auto record = text.substr(space + 1, length - space - 2);
    if (record.starts_with("path=")) name = record.substr(5);
    if (record.starts_with("size="))
      bytes = std::min(leading_number(record.substr(5), 10), tar_header::entry_max_bytes);
    is_sparse = is_sparse || record.starts_with("GNU.sparse.");
    text.remove_prefix(length);
  }
}

}  // namespace blixard::formats
