// Parses and formats HOST:PORT addresses, as users type them and as nodes advertise them.
//
// The host is kept as a string: a DNS name, an IPv4 address or an IPv6 address (written
// "[::1]:7001", stored as "::1"). This file does not resolve names.
#pragma once

#include <compare>
#include <cstdint>
#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"

namespace blixard {

/// An address to listen on or connect to. For listening, port 0 means any free port.
struct endpoint {
  std::string host;  // without brackets
  std::uint16_t port = 0;

  friend auto operator<=>(const endpoint&, const endpoint&) = default;
};

/// Parses "host:port" or "[v6]:port". Errors: errc::invalid_argument, with the reason and an
/// example.
[[nodiscard]] tl::expected<endpoint, error> parse_endpoint(std::string_view text);
/// Parses a comma-separated list of one or more endpoints. Spaces around the items are ignored.
[[nodiscard]] tl::expected<std::vector<endpoint>, error> parse_endpoints(std::string_view text);
/// Returns "host:port", with brackets around an IPv6 host. parse_endpoint() accepts the result.
[[nodiscard]] std::string to_string(const endpoint& e);
/// Returns true if `text` can be a host name in a certificate: an IP address or a DNS name.
[[nodiscard]] bool is_host_name(std::string_view text);
/// Returns true for 127.0.0.0/8, ::1 and "localhost", and false for any other name.
[[nodiscard]] bool is_loopback(const endpoint& e) noexcept;

}  // namespace blixard
