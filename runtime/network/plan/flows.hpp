// Connections that this host remembers (conntrack), of whatever protocol: where the first packet
// went all others go, and what has begun once goes on. Some are to be forgotten: who sent the last
// packet finds the way anew with the next one.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <string>

namespace blixard::network {

/// Addresses are as in packets: 4 or 16 bytes.
struct flow {
  std::uint8_t protocol = 0;  // IPPROTO_TCP, ...
  std::string from, to;       // of its first packet
  std::uint16_t to_port = 0;  // 0: its protocol has none
  /// Where answers come from and go to: other addresses where they are translated on the way.
  std::string answers_from, answers_to;
  std::uint16_t answers_from_port = 0;

  /// It goes to another place than was asked for.
  [[nodiscard]] bool is_led() const noexcept {
    return answers_from != to || answers_from_port != to_port;
  }
};

/// Forgets those of the calling thread's network namespace of which `is_wrong` says so, and says
/// how many they were.
std::size_t forget_flows(const std::function<bool(const flow&)>& is_wrong);

/// How many were refused there because a VM had its share, by IPv4 and IPv6, since the tables were
/// last written whole.
[[nodiscard]] std::uint64_t refused_flows();

}  // namespace blixard::network
