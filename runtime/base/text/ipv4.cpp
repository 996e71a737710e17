#include "runtime/base/text/ipv4.hpp"

#include <arpa/inet.h>

#include <bit>
#include <charconv>

namespace blixard {
namespace {

/// Parses all of `text` as a decimal number of at most `maximum`. Rejects leading zeros.
std::optional<std::uint32_t> parse_decimal(std::string_view text, std::uint32_t maximum) noexcept {
  std::uint32_t out = 0;
  const auto* end = text.data() + text.size();
  const auto read = std::from_chars(text.data(), end, out);
  if (read.ec != std::errc{} || read.ptr != end || out > maximum) return std::nullopt;
  if (text.size() > 1 && text.front() == '0') return std::nullopt;
  return out;
}

}  // namespace

std::optional<ipv4> parse_ipv4(std::string_view text) noexcept {
  in_addr out{};
  if (text.size() >= INET_ADDRSTRLEN || text.find('\0') != std::string_view::npos ||
      ::inet_pton(AF_INET, std::string{text}.c_str(), &out) != 1)
    return std::nullopt;
  return ntohl(out.s_addr);
}

std::string to_text(ipv4 address) {
  std::string out;
  for (unsigned shift = 32; shift != 0; shift -= 8)
    out += (out.empty() ? "" : ".") + std::to_string(address >> (shift - 8) & 0xFFU);
  return out;
}

std::optional<ipv4_range> parse_subnet(std::string_view text) noexcept {
  const auto slash = text.find('/');
  if (slash == std::string_view::npos) return std::nullopt;
  const auto first = parse_ipv4(text.substr(0, slash));
  const auto prefix = parse_decimal(text.substr(slash + 1), 32);
  if (!first || !prefix) return std::nullopt;
  const auto hosts = static_cast<ipv4>((std::uint64_t{1} << (32 - *prefix)) - 1);
  if ((*first & hosts) != 0) return std::nullopt;
  return ipv4_range{*first, *first | hosts};
}

std::optional<ipv4_range> parse_range(std::string_view text) noexcept {
  const auto dash = text.find('-');
  const auto first = parse_ipv4(text.substr(0, dash));
  const auto last = dash == std::string_view::npos ? first : parse_ipv4(text.substr(dash + 1));
  if (!first || !last || *last < *first) return std::nullopt;
  return ipv4_range{*first, *last};
}

unsigned prefix_of(const ipv4_range& subnet) noexcept {
  return static_cast<unsigned>(std::countl_zero(subnet.first ^ subnet.last));
}

}  // namespace blixard
