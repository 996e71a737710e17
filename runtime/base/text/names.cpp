#include "runtime/base/text/names.hpp"

#include <algorithm>

#include "messages/limits.hpp"

namespace blixard {
namespace {

bool is_digit(char c) noexcept { return c >= '0' && c <= '9'; }

/// Removes the leading run of digits from `text` and returns it without leading zeros.
std::string_view take_number(std::string_view& text) noexcept {
  std::size_t digits = 0;
  while (digits < text.size() && is_digit(text[digits])) ++digits;
  auto out = text.substr(0, digits);
  text.remove_prefix(digits);
  out.remove_prefix(std::min(out.find_first_not_of('0'), out.size()));
  return out;
}

}  // namespace

bool is_dns_label(std::string_view text) noexcept {
  if (text.empty() || text.size() > limits::name_max_bytes) return false;
  if (text.front() == '-' || text.back() == '-') return false;
  return std::ranges::all_of(
      text, [](char c) { return (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || c == '-'; });
}

std::string label_hint(std::string_view text) {
  std::string suggestion;
  for (const char c : text.substr(0, limits::name_max_bytes + 1)) {
    const bool is_separator = c == '.' || c == '_' || c == ' ' || c == '-';
    const bool is_capital = c >= 'A' && c <= 'Z';
    if (!is_separator || (!suggestion.empty() && suggestion.back() != '-'))
      suggestion += is_separator ? '-' : is_capital ? static_cast<char>(c - 'A' + 'a') : c;
  }
  while (suggestion.ends_with('-')) suggestion.pop_back();
  std::string hint{dns_label_hint};
  return is_dns_label(suggestion) ? "did you mean " + suggestion + "? " + hint : hint;
}

std::optional<snapshot_name> snapshot_name::parse(std::string_view text) {
  const auto at = text.find('@');
  if (at == std::string_view::npos) return std::nullopt;
  const auto slash = text.substr(0, at).find('/');
  const bool has_no_tenant = slash == std::string_view::npos;
  const auto begin = has_no_tenant ? 0 : slash + 1;
  snapshot_name out{std::string{has_no_tenant ? default_tenant : text.substr(0, slash)},
                    std::string{text.substr(begin, at - begin)}, std::string{text.substr(at + 1)}};
  const bool is_name = is_dns_label(out.tenant) && is_dns_label(out.vm) && is_dns_label(out.name);
  return is_name && out.text() == text ? std::optional(std::move(out)) : std::nullopt;
}

std::string snapshot_name::text() const {
  return (tenant == default_tenant ? "" : tenant + "/") + vm + "@" + name;
}

std::string hex_digits(std::uint64_t id) {
  std::string out;
  for (int shift = 60; shift >= 0; shift -= 4) out += "0123456789abcdef"[id >> shift & 15];
  return out;
}

bool natural_less(std::string_view a, std::string_view b) noexcept {
  const auto whole_a = a;
  const auto whole_b = b;
  while (!a.empty() && !b.empty()) {
    if (is_digit(a[0]) && is_digit(b[0])) {
      const auto x = take_number(a);
      const auto y = take_number(b);
      if (x.size() != y.size()) return x.size() < y.size();
      if (x != y) return x < y;
      continue;
    }
    if (a[0] != b[0]) return std::string_view(a.data(), 1) < std::string_view(b.data(), 1);
    a.remove_prefix(1);
    b.remove_prefix(1);
  }
  return a.empty() && b.empty() ? whole_a < whole_b : a.empty();
}

void name_list::add(const std::string& name) {
  constexpr std::size_t shown = 5;
  if (++count_ <= shown)
    text_ += (count_ == 1 ? "" : ", ") + name;
  else
    ++more_;
}

std::string name_list::text() const {
  return more_ == 0 ? text_ : text_ + " and " + std::to_string(more_) + " more";
}

}  // namespace blixard
