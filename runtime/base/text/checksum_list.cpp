#include "runtime/base/text/checksum_list.hpp"

#include <algorithm>
#include <vector>

#include "runtime/base/text/hex.hpp"

namespace blixard {
namespace {

constexpr std::size_t sha256_digits = 64;
constexpr std::size_t sha512_digits = 128;

tl::unexpected<error> bad_checksum(std::string message, std::string hint = {}) {
  return tl::unexpected(make_error(errc::invalid_argument, std::move(message), std::move(hint)));
}

bool is_hex(char c) {
  return (c >= '0' && c <= '9') || (c >= 'a' && c <= 'f') || (c >= 'A' && c <= 'F');
}

/// A line, split at its longest run of hex digits.
struct sum_line {
  std::string_view digits;
  std::string_view before;
  std::string_view after;
};

sum_line read_line(std::string_view line) {
  sum_line out;
  for (std::size_t at = 0; at < line.size();) {
    std::size_t end = at;
    while (end < line.size() && is_hex(line[end])) ++end;
    if (end - at > out.digits.size())
      out = {line.substr(at, end - at), line.substr(0, at), line.substr(end)};
    at = end + 1;
  }
  return out;
}

/// Returns true if `text` mentions the file `name`, possibly after a directory, in parentheses or
/// quotes, or with the binary marker `*`.
bool names_file(std::string_view text, std::string_view name) {
  for (auto at = text.find(name); at != std::string_view::npos; at = text.find(name, at + 1)) {
    constexpr std::string_view before = " \t*(/\\\"";
    constexpr std::string_view after = " \t)\"";
    const auto end = at + name.size();
    if ((at == 0 || before.find(text[at - 1]) != std::string_view::npos) &&
        (end == text.size() || after.find(text[end]) != std::string_view::npos))
      return true;
  }
  return false;
}

bool is_sum(std::string_view digits) {
  return digits.size() == sha256_digits || digits.size() == sha512_digits;
}

/// Returns the error for text without a usable checksum. `digits` is the length of its longest hex
/// run, which reveals MD5 and SHA-1.
tl::unexpected<error> no_checksum_error(std::size_t digits) {
  constexpr std::size_t md5_digits = 32;
  constexpr std::size_t sha1_digits = 40;
  const char* const hint = "compute a checksum with `sha256sum FILE` or `sha512sum FILE`";
  if (digits == md5_digits || digits == sha1_digits)
    return bad_checksum(std::string{"is an "} + (digits == md5_digits ? "MD5" : "SHA-1") +
                            " checksum, which is not secure: use SHA-256 or SHA-512",
                        hint);
  return bad_checksum(
      "contains no SHA-256 (64 hexadecimal digits) or SHA-512 (128 digits) checksum", hint);
}

}  // namespace

tl::expected<std::string, error> find_checksum(std::string_view text, std::string_view name) {
  std::vector<sum_line> sums;
  std::size_t longest = 0;
  while (!text.empty()) {
    auto line = text.substr(0, text.find('\n'));
    text.remove_prefix(std::min(line.size() + 1, text.size()));
    if (line.ends_with('\r')) line.remove_suffix(1);
    const auto found = read_line(line);
    longest = std::max(longest, found.digits.size());
    if (is_sum(found.digits)) sums.push_back(found);
  }
  if (sums.empty()) return no_checksum_error(longest);
  // If the file has both checksums, prefer SHA-512.
  const sum_line* best = nullptr;
  for (const auto& sum : sums)
    if (!name.empty() && (names_file(sum.before, name) || names_file(sum.after, name)) &&
        (best == nullptr || sum.digits.size() > best->digits.size()))
      best = &sum;
  if (best == nullptr && sums.size() == 1) best = &sums.front();
  if (best != nullptr) return hex_decode(best->digits);
  return bad_checksum("has " + std::to_string(sums.size()) + " checksums, but none for " +
                          (name.empty() ? "this image" : std::string{name}),
                      "pass the checksum itself with --sha256 or --sha512");
}

}  // namespace blixard
