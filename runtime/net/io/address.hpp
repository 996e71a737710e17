// A numeric socket address: an IP address and a port.
//
// The text form that users type and nodes exchange is `blixard::endpoint`
// (runtime/base/text/endpoint.hpp). It is converted to this type before it is used with a socket.
#pragma once

#include <array>
#include <cstdint>
#include <string>
#include <string_view>
#include <tl/expected.hpp>

#include "messages/errc.hpp"

namespace blixard::net {

/// An IPv4 or IPv6 address and a port. A default-constructed address is not `valid()`.
class address {
 public:
  enum class family : std::uint8_t { none, v4, v6 };

  constexpr address() noexcept = default;

  /// Parses `127.0.0.1:7001`, `[::1]:7001` or `localhost:7001` (127.0.0.1). Other host names are
  /// not resolved, because that could block the loop for seconds. Port 0 means any free port. Fails
  /// with invalid_argument, quoting the text.
  [[nodiscard]] static tl::expected<address, error> parse(std::string_view text);
  [[nodiscard]] static address loopback(std::uint16_t port) noexcept;
  /// Builds an address from 4 (IPv4) or 16 (IPv6) bytes in network order.
  [[nodiscard]] static address from_bytes(family f, const std::uint8_t* bytes,
                                          std::uint16_t port) noexcept;

  [[nodiscard]] family kind() const noexcept { return family_; }
  [[nodiscard]] const std::array<std::uint8_t, 16>& bytes() const noexcept { return bytes_; }
  [[nodiscard]] std::uint16_t port() const noexcept { return port_; }
  [[nodiscard]] bool valid() const noexcept { return family_ != family::none; }
  /// Returns `host:port` in the form that `parse` accepts.
  [[nodiscard]] std::string to_string() const;

  friend bool operator==(const address&, const address&) noexcept = default;

 private:
  std::array<std::uint8_t, 16> bytes_{};
  std::uint16_t port_ = 0;
  family family_ = family::none;
};

/// Returns true for 127.0.0.0/8 (also IPv4-mapped) and ::1. Only these may be bound without TLS.
[[nodiscard]] bool is_loopback(const address& e) noexcept;
/// Returns false for port 0 and for the wildcard addresses 0.0.0.0 and [::], which are only valid
/// for listening.
[[nodiscard]] bool can_be_dialled(const address& e) noexcept;

}  // namespace blixard::net
