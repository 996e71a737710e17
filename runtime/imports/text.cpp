#include "runtime/imports/text.hpp"

#include <algorithm>

#include "runtime/base/text/hex.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/base/text/utf8.hpp"

namespace blixard::imports {
namespace {

constexpr char32_t no_character = 0xFFFD;

void put_character(std::string& out, char32_t c) {
  const unsigned more = c < 0x80 ? 0 : c < 0x800 ? 1 : c < 0x10000 ? 2 : 3;
  const unsigned lead = more == 0 ? 0 : 0xFF80U >> more;
  out.push_back(static_cast<char>(lead | c >> (6 * more)));
  for (unsigned i = more; i-- > 0;) out.push_back(static_cast<char>(0x80U | (c >> (6 * i) & 63U)));
}

std::string from_1252(std::string_view bytes) {
  // The characters 0x80 to 0x9F. All other bytes equal their Unicode code points.
  constexpr std::u16string_view others =
      u"€\uFFFD‚ƒ„…†‡ˆ‰Š‹Œ\uFFFDŽ\uFFFD\uFFFD‘’“”•–—˜™š›œ\uFFFDžŸ";
  static_assert(others.size() == 32);
  std::string out;
  for (const char c : bytes) {
    const char32_t byte = static_cast<unsigned char>(c);
    put_character(out, byte >= 0x80 && byte < 0xA0 ? others[byte - 0x80] : byte);
  }
  return out;
}

std::string any_as_utf8(std::string_view bytes) {
  if (bytes.starts_with("\xff\xfe")) return from_utf16(bytes.substr(2), false);
  if (bytes.starts_with("\xfe\xff")) return from_utf16(bytes.substr(2), true);
  // Every descriptor starts with an ASCII character, so a zero byte indicates UTF-16.
  if (bytes.size() >= 2 && (bytes[0] == '\0') != (bytes[1] == '\0'))
    return from_utf16(bytes, bytes[0] == '\0');
  if (bytes.starts_with("\xef\xbb\xbf")) bytes.remove_prefix(3);
  return is_utf8(bytes) ? std::string{bytes} : from_1252(bytes);
}

}  // namespace

std::string from_utf16(std::string_view bytes, bool is_big_endian) {
  const auto unit = [&](std::size_t at) -> char32_t {
    if (at + 1 >= bytes.size()) return 0;
    const char32_t first = static_cast<unsigned char>(bytes[at]);
    const char32_t second = static_cast<unsigned char>(bytes[at + 1]);
    return is_big_endian ? first << 8U | second : second << 8U | first;
  };
  std::string out;
  for (std::size_t at = 0; at + 1 < bytes.size(); at += 2) {
    auto c = unit(at);
    if (c >> 10U == 0x36 && unit(at + 2) >> 10U == 0x37) {  // a surrogate pair
      at += 2;
      c = 0x10000 + ((c & 0x3FFU) << 10U | (unit(at) & 0x3FFU));
    }
    put_character(out, c >= 0xD800 && c < 0xE000 ? no_character : c);
  }
  return out;
}

std::string decoded(std::string_view bytes) {
  const auto text = any_as_utf8(bytes);
  std::string out;
  for (std::size_t at = 0; at < text.size(); ++at) {
    if (text[at] == '\r' && text[at + 1] == '\n') continue;
    out.push_back(text[at] == '\r' ? '\n' : text[at]);
  }
  // VMware pads the last sector with zeroes, and DOS ends a file with Ctrl-Z.
  while (!out.empty() && (out.back() == '\0' || out.back() == '\x1a')) out.pop_back();
  return out;
}

std::string as_utf8(std::string_view bytes, std::size_t max_bytes) {
  auto out = is_utf8(bytes) ? std::string{bytes} : from_1252(bytes);
  if (out.size() <= max_bytes) return out;
  while (max_bytes > 0 && (static_cast<unsigned char>(out[max_bytes]) & 0xC0U) == 0x80) --max_bytes;
  return out.substr(0, max_bytes) + "...";
}

std::string_view trimmed(std::string_view text) {
  constexpr std::string_view blanks = " \t\n\r";
  const auto first = text.find_first_not_of(blanks);
  if (first == std::string_view::npos) return {};
  return text.substr(first, text.find_last_not_of(blanks) + 1 - first);
}

std::string_view unquoted(std::string_view text) {
  text = trimmed(text);
  if (!text.starts_with('"')) return text;
  text.remove_prefix(1);
  return text.substr(0, text.find('"'));
}

std::string lower(std::string_view text) {
  std::string out{text};
  for (char& c : out)
    if (c >= 'A' && c <= 'Z') c = static_cast<char>(c - 'A' + 'a');
  return out;
}

bool contains(std::string_view text, std::string_view part) {
  return text.find(part) != std::string_view::npos;
}

std::vector<std::string_view> split(std::string_view text, char between) {
  std::vector<std::string_view> out;
  while (!text.empty()) {
    const auto end = std::min(text.find(between), text.size());
    if (const auto part = trimmed(text.substr(0, end)); !part.empty()) out.push_back(part);
    text.remove_prefix(std::min(end + 1, text.size()));
  }
  return out;
}

bool is_one_of(std::string_view word, std::string_view words) {
  return std::ranges::count(split(words, ' '), word) != 0;
}

std::string_view without_number(std::string_view key) {
  return key.substr(0, key.find_last_not_of("0123456789") + 1);
}

std::string unescaped(std::string_view text, char mark) {
  std::string out;
  for (std::size_t at = 0; at < text.size(); ++at) {
    const auto byte = text[at] == mark ? hex_decode(text.substr(at + 1, 2)) : std::string{};
    out.push_back(byte.empty() ? text[at] : byte.front());
    at += 2 * byte.size();
  }
  return out;
}

std::string_view base_name(std::string_view path) {
  return path.substr(path.find_last_of("/\\") + 1);
}

std::optional<std::uint64_t> amount(std::string_view text, std::uint64_t unit) {
  if (unit == 0) return std::nullopt;
  const auto number = parse_unsigned(trimmed(text), (std::uint64_t{1} << 62U) / unit);
  return number ? std::optional{*number * unit} : std::nullopt;
}

}  // namespace blixard::imports
