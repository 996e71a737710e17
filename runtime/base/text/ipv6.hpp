// IPv6 addresses, and their derivation from IPv4 addresses. The IPv6 address consists of a /48
// range with the IPv4 address in the last 32 bits: fd12:3456:789a:: and 10.77.0.5 give
// fd12:3456:789a::a4d:5.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "runtime/base/text/ipv4.hpp"

namespace blixard {

/// The bytes are in network order.
using ipv6 = std::array<std::uint8_t, 16>;

[[nodiscard]] std::optional<ipv6> parse_ipv6(std::string_view text);
/// Returns the canonical short form (RFC 5952), which Linux tools also print.
[[nodiscard]] std::string to_text(const ipv6& address);

/// Returns the unique local range (RFC 4193) whose global id is the low 40 of `bits`, with the
/// suffix "/48".
[[nodiscard]] std::string unique_local_range(std::uint64_t bits);
/// Returns the IPv6 address in `range` that corresponds to `address`. Returns an empty string if
/// `range` is empty or invalid.
[[nodiscard]] std::string ipv6_for(std::string_view range, ipv4 address);
/// Returns the IPv6 subnet in `range` that corresponds to `subnet`, with its prefix length.
[[nodiscard]] std::string ipv6_for(std::string_view range, const ipv4_range& subnet);

}  // namespace blixard
