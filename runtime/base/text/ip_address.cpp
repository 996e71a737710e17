#include "runtime/base/text/ip_address.hpp"

#include <algorithm>
#include <charconv>
#include <cstdint>

#include "runtime/base/text/ipv4.hpp"
#include "runtime/base/text/ipv6.hpp"

namespace blixard {
namespace {

constexpr unsigned width_of(const ip_address& address) noexcept { return address.is_6 ? 128 : 32; }

}  // namespace

std::optional<ip_address> parse_ip(std::string_view text) {
  if (const auto four = parse_ipv4(text)) return ip_address{false, *four};
  const auto six = text.find('\0') == std::string_view::npos ? parse_ipv6(text) : std::nullopt;
  if (!six) return std::nullopt;
  return ip_from_bytes(std::string(six->begin(), six->end()));
}

std::string to_text(const ip_address& address) {
  if (!address.is_6) return to_text(static_cast<ipv4>(address.number));
  ipv6 six{};
  std::ranges::copy(bytes_of(address), six.begin());
  return to_text(six);
}

std::string bytes_of(const ip_address& address) {
  std::string out;
  for (unsigned shift = width_of(address); shift != 0; shift -= 8)
    out.push_back(static_cast<char>(address.number >> (shift - 8)));
  return out;
}

ip_address ip_from_bytes(std::string_view bytes) noexcept {
  ip_address out{.is_6 = bytes.size() != sizeof(ipv4), .number = 0};
  for (const char c : bytes) out.number = out.number << 8U | static_cast<std::uint8_t>(c);
  return out;
}

std::optional<ip_range> prefix_around(const ip_address& address, unsigned bits) {
  if (bits > width_of(address)) return std::nullopt;
  const unsigned rest = width_of(address) - bits;
  const auto one = static_cast<unsigned __int128>(1);
  const auto hosts = rest == 128 ? ~(one - 1) : (one << rest) - 1;
  return ip_range{{address.is_6, address.number & ~hosts}, {address.is_6, address.number | hosts}};
}

std::optional<ip_range> parse_prefix(std::string_view text) {
  const auto slash = text.find('/');
  const auto address = parse_ip(text.substr(0, slash));
  if (!address || slash == std::string_view::npos) return std::nullopt;
  const auto digits = text.substr(slash + 1);
  unsigned bits = 0;
  const auto [end, failed] = std::from_chars(digits.data(), digits.data() + digits.size(), bits);
  if (failed != std::errc{} || end != digits.data() + digits.size()) return std::nullopt;
  const auto prefix = prefix_around(*address, bits);
  return prefix && prefix->first == *address ? prefix : std::nullopt;
}

unsigned prefix_length(const ip_range& prefix) noexcept {
  unsigned bits = width_of(prefix.first);
  for (auto hosts = prefix.last.number - prefix.first.number; hosts != 0; hosts >>= 1U) --bits;
  return bits;
}

std::string prefix_text(const ip_range& prefix) {
  return to_text(prefix.first) + "/" + std::to_string(prefix_length(prefix));
}

std::optional<ip_range> parse_ip_range(std::string_view text) {
  if (text.find('/') != std::string_view::npos) return parse_prefix(text);
  const auto dash = text.find('-');
  const auto first = parse_ip(text.substr(0, dash));
  const auto last = dash == std::string_view::npos ? first : parse_ip(text.substr(dash + 1));
  if (!first || !last || first->is_6 != last->is_6 || *last < *first) return std::nullopt;
  return ip_range{*first, *last};
}

std::string range_text(const ip_range& range) {
  return to_text(range.first) + (range.first == range.last ? "" : "-" + to_text(range.last));
}

}  // namespace blixard
