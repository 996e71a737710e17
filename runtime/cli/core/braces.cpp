#include "runtime/cli/core/braces.hpp"

#include <algorithm>
#include <charconv>
#include <cstdint>
#include <optional>
#include <string_view>
#include <utility>

#include "runtime/base/text/text_table.hpp"

namespace blixard::cli {
namespace {

using name_parts = std::vector<std::string>;

std::optional<std::uint32_t> parse_range_bound(std::string_view digits) {
  std::uint32_t out = 0;
  const auto* end = digits.data() + digits.size();
  const auto read = std::from_chars(digits.data(), end, out);
  return read.ec == std::errc{} && read.ptr == end ? std::optional{out} : std::nullopt;
}

/// Expands a range to at most braces_names_max + 1 items. Returns nothing if the range is invalid.
name_parts expand_range(std::string_view first, std::string_view last) {
  name_parts out;
  const auto is_letter = [](std::string_view s) {
    return s.size() == 1 && s[0] >= 'a' && s[0] <= 'z';
  };
  const bool letters = is_letter(first) && is_letter(last);
  const auto from = letters ? std::optional<std::uint32_t>(first[0]) : parse_range_bound(first);
  const auto to = letters ? std::optional<std::uint32_t>(last[0]) : parse_range_bound(last);
  if (!from || !to) return out;
  const auto is_padded = [](std::string_view s) { return s.size() > 1 && s[0] == '0'; };
  const auto width = is_padded(first) || is_padded(last) ? std::max(first.size(), last.size()) : 0;
  for (auto n = *from; out.size() <= braces_names_max; n = *from < *to ? n + 1 : n - 1) {
    const auto text = letters ? std::string(1, static_cast<char>(n)) : std::to_string(n);
    out.push_back(std::string(width - std::min(width, text.size()), '0') + text);
    if (n == *to) break;
  }
  return out;
}

/// Expands the text between two braces. Returns nothing if it is neither a list nor a range.
name_parts expand_brace_group(std::string_view inside) {
  if (inside.find('{') != std::string_view::npos) return {};
  if (inside.find(',') == std::string_view::npos) {
    const auto dots = inside.find("..");
    if (dots == std::string_view::npos) return {};
    return expand_range(inside.substr(0, dots), inside.substr(dots + 2));
  }
  name_parts out(1);
  for (const char c : inside) {
    if (c == ',')
      out.emplace_back();
    else
      out.back() += c;
  }
  return out;
}

}  // namespace

tl::expected<std::vector<std::string>, error> expand_braces(const std::string& word) {
  // a longer word is rejected later as an invalid name
  constexpr std::size_t word_bytes_max = 1000;
  constexpr std::size_t shown_max = 60;
  if (word.size() > word_bytes_max) return name_parts{word};
  const auto reject = [&](errc code, const std::string& what, std::string hint) {
    return tl::unexpected(
        make_error(code, "\"" + abridged(word, shown_max) + "\" " + what, std::move(hint)));
  };
  name_parts out(1);
  for (std::string_view rest = word; !rest.empty();) {
    const auto open = rest.find('{');
    for (auto& name : out) name += rest.substr(0, open);
    if (open == std::string_view::npos) break;
    const auto close = rest.find('}', open);
    const auto parts = close == std::string_view::npos
                           ? name_parts{}
                           : expand_brace_group(rest.substr(open + 1, close - open - 1));
    if (parts.empty())
      return reject(errc::invalid_argument, "has braces that contain neither a range nor a list",
                    "such as job-{1..50}, or web-{a,b}");
    if (out.size() * parts.size() > braces_names_max)
      return reject(errc::too_large,
                    "expands to more than " + std::to_string(braces_names_max) + " names",
                    "split the names over several commands");
    name_parts longer;
    for (const auto& name : out)
      for (const auto& part : parts) longer.push_back(name + part);
    out = std::move(longer);
    rest.remove_prefix(close + 1);
  }
  return out;
}

}  // namespace blixard::cli
