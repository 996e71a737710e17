#include "runtime/imports/text.hpp"

#include <iconv.h>

#include <algorithm>
#include <array>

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

/// Returns the encoding from an XML declaration, or from the `.encoding` or `encoding` line of a
/// VMware file, in lower case. Returns an empty string if there is none.
std::string declared_encoding(std::string_view bytes) {
  auto text = lower(bytes);
  std::ranges::replace(text, '\r', '\n');
  std::ranges::replace(text, '\'', '"');
  for (auto line : split(text, '\n')) {
    if (line.starts_with("<?xml"))
      line = line.substr(0, line.find('>'));
    else if (!line.starts_with("encoding") && !line.starts_with(".encoding"))
      continue;
    if (const auto equals = line.find('=', line.find("encoding")); equals != line.npos)
      return std::string{unquoted(line.substr(equals + 1))};
  }
  return {};
}

/// Returns iconv's name for a Chinese, Japanese or Korean encoding, or else null. Windows writes
/// its own supersets under the standard names.
const char* multibyte_encoding(std::string_view declared) {
  constexpr std::array<std::array<const char*, 2>, 6> all{
      {{"gbk gb2312 gb18030 cp936 windows-936 windows-936-2000", "GB18030"},
       {"big5 cp950 windows-950 windows-950-2000", "CP950"},
       {"big5-hkscs", "BIG5-HKSCS"},
       {"shift_jis shift-jis sjis cp932 windows-31j windows-932", "CP932"},
       {"euc-jp", "EUC-JP"},
       {"euc-kr ks_c_5601-1987 cp949 windows-949 windows-949-2000", "CP949"}}};
  for (const auto& [names, name] : all)
    if (is_one_of(declared, names)) return name;
  return nullptr;
}

/// Returns nullopt if the encoding is unknown, or if `bytes` is not valid in it.
std::optional<std::string> from_declared(std::string_view bytes, const std::string& declared) {
  if (is_one_of(declared, "windows-1252 iso-8859-1")) return from_1252(bytes);
  const char* name = multibyte_encoding(declared);
  // The name is untrusted, and iconv loads a module for it.
  if (name == nullptr && (is_one_of(without_number(declared), "windows- cp iso-8859-") ||
                          is_one_of(declared, "koi8-r koi8-u macintosh")))
    name = declared.c_str();
  if (name == nullptr) return std::nullopt;
  auto* const converter = ::iconv_open("UTF-8", name);
  if (reinterpret_cast<std::intptr_t>(converter) == -1) return std::nullopt;
  std::string in{bytes};
  std::string out(4 * in.size(), '\0');
  auto* from = in.data();
  auto* to = out.data();
  auto in_left = in.size();
  auto out_left = out.size();
  ::iconv(converter, &from, &in_left, &to, &out_left);
  ::iconv(converter, nullptr, nullptr, &to, &out_left);  // flushes a pending character
  ::iconv_close(converter);
  out.resize(out.size() - out_left);
  return in_left == 0 ? std::optional{std::move(out)} : std::nullopt;
}

/// Editors convert a file to UTF-8 without updating its declaration, so valid UTF-8 takes priority.
/// The exception is a short Chinese, Japanese or Korean text that is valid UTF-8 by chance: in real
/// UTF-8, it would have three-byte characters.
std::string from_bytes(std::string_view bytes) {
  const auto declared = declared_encoding(bytes);
  const bool is_valid = is_utf8(bytes);
  const auto starts_long_character = [](char c) { return static_cast<unsigned char>(c) >= 0xE0; };
  if (!is_valid || (multibyte_encoding(declared) != nullptr &&
                    std::ranges::none_of(bytes, starts_long_character)))
    if (auto text = from_declared(bytes, declared)) return std::move(*text);
  return is_valid ? std::string{bytes} : from_1252(bytes);
}

std::string any_as_utf8(std::string_view bytes) {
  if (bytes.starts_with("\xff\xfe")) return from_utf16(bytes.substr(2), false);
  if (bytes.starts_with("\xfe\xff")) return from_utf16(bytes.substr(2), true);
  // Every descriptor starts with an ASCII character, so a zero byte indicates UTF-16.
  if (bytes.size() >= 2 && (bytes[0] == '\0') != (bytes[1] == '\0'))
    return from_utf16(bytes, bytes[0] == '\0');
  if (bytes.starts_with("\xef\xbb\xbf")) return as_utf8(bytes.substr(3), SIZE_MAX);
  return from_bytes(bytes);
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

std::string unusable_encoding(std::string_view bytes) {
  const auto declared = declared_encoding(bytes);
  return is_utf8(bytes) || declared == "utf-8" || from_declared(bytes, declared) ? "" : declared;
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
