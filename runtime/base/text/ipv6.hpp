// IPv6 addresses that stand beside IPv4 ones: those of one range (a /48), with the IPv4 address at
// the end. fd12:3456:789a:: and 10.77.0.5 make fd12:3456:789a::a4d:5.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "runtime/base/text/ipv4.hpp"

namespace blixard {

/// The bytes as they are in packets.
using ipv6 = std::array<std::uint8_t, 16>;

[[nodiscard]] std::optional<ipv6> parse_ipv6(std::string_view text);
/// The shortest way to write it (RFC 5952), as the kernel's tools do.
[[nodiscard]] std::string to_text(const ipv6& address);

/// A range of its own for whoever has these 40 bits, with "/48" (RFC 4193).
[[nodiscard]] std::string unique_range(std::uint64_t bits);
/// The address in `range` that stands beside that one; empty where there is no range.
[[nodiscard]] std::string beside(std::string_view range, ipv4 address);
/// The same of a subnet, with the number of its bits.
[[nodiscard]] std::string beside(std::string_view range, const ipv4_range& subnet);

}  // namespace blixard
