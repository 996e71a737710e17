// Whether a VM of this host listens on a port: a connection is tried, and ended at once.
#pragma once

#include <cstdint>
#include <string_view>

#include "runtime/base/text/ipv4.hpp"

namespace blixard::network {

enum class port_answer {
  open,
  refused,  // nothing listens there
  silent,   // nothing came back in a second
  nowhere   // the host has no way to that address
};

/// From the calling thread's network. Blocks for a second at most.
[[nodiscard]] port_answer probe_port(ipv4 address, std::uint16_t port);

/// For a person: what it means for who wanted to connect to that VM.
[[nodiscard]] std::string_view meaning_of(port_answer a) noexcept;

}  // namespace blixard::network
