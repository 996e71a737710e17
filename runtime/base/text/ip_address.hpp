// Addresses and ranges of either IP version, for settings that accept both.
#pragma once

#include <compare>
#include <optional>
#include <string>
#include <string_view>

namespace blixard {

/// All IPv4 addresses sort before all IPv6 addresses.
struct ip_address {
  bool is_6 = false;
  unsigned __int128 number = 0;  // the first byte of the address is the most significant

  friend auto operator<=>(const ip_address&, const ip_address&) = default;
};

[[nodiscard]] std::optional<ip_address> parse_ip(std::string_view text);
/// Returns the canonical form, which Linux tools also print.
[[nodiscard]] std::string to_text(const ip_address& address);
/// Returns the 4 or 16 bytes in network order.
[[nodiscard]] std::string bytes_of(const ip_address& address);
/// Precondition: there are 4 or 16 bytes.
[[nodiscard]] ip_address ip_from_bytes(std::string_view bytes) noexcept;

/// A range that includes both `first` and `last`, which have the same version.
struct ip_range {
  ip_address first, last;

  [[nodiscard]] bool is_6() const noexcept { return first.is_6; }
  [[nodiscard]] bool has(const ip_address& a) const noexcept { return first <= a && a <= last; }
  [[nodiscard]] bool has(const ip_range& o) const noexcept { return has(o.first) && has(o.last); }
  [[nodiscard]] bool meets(const ip_range& o) const noexcept {
    return first <= o.last && o.first <= last;
  }
};

/// Parses CIDR notation such as "fd00::/64". The host bits must be zero.
[[nodiscard]] std::optional<ip_range> parse_prefix(std::string_view text);
/// Returns the prefix of this length that contains the address; nothing if the length is too large.
[[nodiscard]] std::optional<ip_range> prefix_around(const ip_address& address, unsigned bits);
[[nodiscard]] unsigned prefix_length(const ip_range& prefix) noexcept;
[[nodiscard]] std::string prefix_text(const ip_range& prefix);
/// Parses a single address, a range "A-B" or a prefix.
[[nodiscard]] std::optional<ip_range> parse_ip_range(std::string_view text);
/// Returns "A-B", or "A" for a single address.
[[nodiscard]] std::string range_text(const ip_range& range);

}  // namespace blixard
