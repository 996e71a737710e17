// IPv4 addresses and address ranges as integers, with parsing and formatting.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace blixard {

/// The first octet is the most significant byte: 10.0.0.1 is 0x0a000001.
using ipv4 = std::uint32_t;

/// Parses dotted decimal notation. Rejects leading zeros.
[[nodiscard]] std::optional<ipv4> parse_ipv4(std::string_view text) noexcept;
[[nodiscard]] std::string to_text(ipv4 address);

/// A range of addresses that includes both `first` and `last`.
struct ipv4_range {
  ipv4 first = 0;
  ipv4 last = 0;

  [[nodiscard]] constexpr bool has(ipv4 a) const noexcept { return first <= a && a <= last; }
  [[nodiscard]] constexpr bool meets(const ipv4_range& o) const noexcept {
    return first <= o.last && o.first <= last;
  }
  [[nodiscard]] constexpr std::uint64_t size() const noexcept {
    return std::uint64_t{last} - first + 1;
  }
  friend bool operator==(const ipv4_range&, const ipv4_range&) = default;
};

/// Parses CIDR notation such as "10.77.0.0/16". The host bits must be zero, so 10.77.0.5/16 is
/// rejected.
[[nodiscard]] std::optional<ipv4_range> parse_subnet(std::string_view text) noexcept;
/// Parses a single address ("10.77.0.9") or a range ("10.77.0.9-10.77.0.20").
[[nodiscard]] std::optional<ipv4_range> parse_range(std::string_view text) noexcept;
/// Returns the subnet's prefix length in bits.
[[nodiscard]] unsigned prefix_of(const ipv4_range& subnet) noexcept;

}  // namespace blixard
