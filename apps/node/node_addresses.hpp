// The addresses at which a node listens, and at which it dials its peers besides their first ones.
#pragma once

#include "actors/links.hpp"
#include "apps/node/node_disk.hpp"
#include "runtime/base/config/config.hpp"
#include "runtime/net/transport/transport.hpp"

namespace blixard::apps {

[[nodiscard]] start_result<net::address> to_address(const endpoint& e);
/// The result is not valid() if the node has none.
[[nodiscard]] net::address second_address_of(const node_config& config);
[[nodiscard]] start_result<void> set_dial_overrides(const node_config& config, net::transport& io);

/// Peers learn each other's second addresses when they connect. This loads them from the data
/// directory and saves every change, so that nodes can start while the first network is down. Call
/// it once the transport knows the members, and before the loop runs.
void remember_second_addresses(const actors::shared_info& info, net::loop& loop,
                               net::transport& io);

}  // namespace blixard::apps
