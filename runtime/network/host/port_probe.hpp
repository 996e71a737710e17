// Tests whether a VM on this host listens on a TCP port, by connecting and closing immediately.
#pragma once

#include <cstdint>
#include <string_view>

#include "runtime/base/text/ipv4.hpp"

namespace blixard::network {

enum class port_answer {
  open,
  refused,  // nothing listens on the port
  silent,   // no reply within one second
  nowhere   // the host has no route to the address
};

/// Connects from the calling thread's network namespace. Blocks for at most one second.
[[nodiscard]] port_answer probe_port(ipv4 address, std::uint16_t port);

/// Explains the result to a user who wants to connect to the VM.
[[nodiscard]] std::string_view meaning_of(port_answer a) noexcept;

}  // namespace blixard::network
