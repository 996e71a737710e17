#include "runtime/imports/text.hpp"

#include <iconv.h>
#include <utf8cpp/utf8.h>

#include <algorithm>
#include <array>

#include "runtime/base/text/hex.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/base/text/utf8.hpp"

namespace blixard::imports {
namespace {

/// Returns the encoding from an XML declaration, or from the `.encoding` or `encoding` line of a
/// VMware file, in lower case. Without a declaration, a file is UTF-8.
std::string declared_encoding(std::string_view bytes) {
  auto text = lower(ascii_part(bytes));
  std::ranges::replace(text, '\'', '"');
  if (trimmed(text).starts_with('<')) text = text.substr(0, text.find('>'));
  for (const auto line : split(text, '\n'))
    if (line.starts_with("<?xml") || line.starts_with("encoding") || line.starts_with(".encoding"))
      if (const auto equals = line.find('=', line.find("encoding")); equals != line.npos)
        return std::string{unquoted(line.substr(equals + 1))};
  return "utf-8";
}

/// Returns the encoding that a file states with a byte-order mark, or else with a declaration. The
/// first character of XML also serves as a mark (XML 1.0, appendix F).
std::string stated_encoding(std::string_view bytes) {
  using namespace std::string_view_literals;
  if (bytes.starts_with("\xef\xbb\xbf")) return "utf-8";
  if (bytes.starts_with("\xff\xfe") || bytes.starts_with("<\0"sv)) return "utf-16le";
  if (bytes.starts_with("\xfe\xff") || bytes.starts_with("\0<"sv)) return "utf-16be";
  return declared_encoding(bytes);
}

/// Returns iconv's name for an encoding, or null if it is not supported. The stated name is
/// untrusted, and iconv loads a module for it. Windows writes its supersets under standard names.
const char* iconv_name(const std::string& stated) {
  constexpr std::array<std::array<const char*, 2>, 4> supersets{
      {{"gbk gb2312 gb18030 cp936 windows-936 windows-936-2000", "GB18030"},
       {"big5 cp950 windows-950 windows-950-2000", "CP950"},
       {"shift_jis shift-jis sjis cp932 windows-31j windows-932", "CP932"},
       {"euc-kr ks_c_5601-1987 cp949 windows-949 windows-949-2000", "CP949"}}};
  for (const auto& [names, name] : supersets)
    if (is_one_of(stated, names)) return name;
  const bool is_supported =
      is_one_of(without_number(stated), "windows- cp iso-8859-") ||
      is_one_of(stated, "utf-8 utf8 utf-16le utf-16be big5-hkscs euc-jp koi8-r koi8-u macintosh");
  return is_supported ? stated.c_str() : nullptr;
}

}  // namespace

std::optional<std::string> converted(std::string bytes, const char* encoding) {
  auto* const converter = ::iconv_open("UTF-8", encoding);
  if (reinterpret_cast<std::intptr_t>(converter) == -1) return std::nullopt;
  std::string out(4 * bytes.size(), '\0');
  auto* from = bytes.data();
  auto* to = out.data();
  auto in_left = bytes.size();
  auto out_left = out.size();
  ::iconv(converter, &from, &in_left, &to, &out_left);
  ::iconv(converter, nullptr, nullptr, &to, &out_left);  // flushes a pending character
  ::iconv_close(converter);
  out.resize(out.size() - out_left);
  // iconv lets code points above U+10FFFF pass.
  return in_left == 0 && is_utf8(out) ? std::optional{std::move(out)} : std::nullopt;
}

tl::expected<std::string, error> decoded(std::string_view bytes) {
  const auto refuse = [](std::string why) {
    return tl::unexpected(make_error(errc::invalid_argument, std::move(why),
                                     "save it as UTF-8, and declare no other encoding in it"));
  };
  const auto stated = stated_encoding(bytes);
  const char* name = iconv_name(stated);
  // A file that has only ASCII characters needs no support for its encoding.
  const auto text = converted(std::string{bytes}, name != nullptr ? name : "ASCII");
  if (!text && stated == "utf-8") return refuse("is not UTF-8");
  if (!text)
    return refuse("states the encoding '" + as_utf8(stated, 40) + "', " +
                  (name != nullptr ? "but cannot be read in it" : "which is not supported"));
  std::string out;
  for (std::size_t at = text->starts_with("\ufeff") ? 3 : 0; at < text->size(); ++at)
    if (text->compare(at, 2, "\r\n") != 0) out.push_back((*text)[at] == '\r' ? '\n' : (*text)[at]);
  // VMware pads the last sector with zeroes, and DOS ends a file with Ctrl-Z.
  while (!out.empty() && (out.back() == '\0' || out.back() == '\x1a')) out.pop_back();
  // QEMU can leave old text after a zero byte, but never in the first line.
  if (out.find('\0') < out.find('\n', 1)) return refuse("is not UTF-8");
  return out;
}

std::string ascii_part(std::string_view bytes) {
  std::string out{bytes};
  std::erase_if(out, [](char c) { return c == '\0' || static_cast<unsigned char>(c) >= 0x80; });
  std::ranges::replace(out, '\r', '\n');
  return out;
}

std::string as_utf8(std::string_view bytes, std::size_t max_bytes) {
  auto out = utf8::replace_invalid(bytes);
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
