// Lists and deletes entries in the host's connection tracking table (conntrack), for all protocols.
// The first packet of a flow determines whether it is allowed and how it is translated. Once an
// entry is deleted, the flow's next packet is evaluated against the current rules.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <string>

namespace blixard::network {

/// A conntrack entry. Addresses are 4 or 16 raw bytes in network order.
struct flow {
  std::uint8_t protocol = 0;  // IPPROTO_TCP, ...
  std::string from, to;       // addresses of the first packet
  std::uint16_t to_port = 0;  // 0 if the protocol has no ports
  /// Addresses of the reply direction. They differ from `to` and `from` if NAT applies.
  std::string reply_from, reply_to;
  std::uint16_t reply_from_port = 0;

  /// Returns true if the destination is translated (DNAT).
  [[nodiscard]] bool is_dnat() const noexcept {
    return reply_from != to || reply_from_port != to_port;
  }
};

/// Deletes the entries for which `should_delete` returns true, in the calling thread's network
/// namespace. Returns the number of deleted entries.
std::size_t delete_flows(const std::function<bool(const flow&)>& should_delete);

/// Returns how many IPv4 and IPv6 packets a counter of our tables has seen since they were last
/// rewritten in full.
[[nodiscard]] std::uint64_t refused_flows(const char* counter);

}  // namespace blixard::network
