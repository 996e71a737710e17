// Decides whether a node gives its VMs a routed network, and sets that network up.
//
// By default a node does so if other hosts can reach it. A node that listens only on loopback is
// probably a test setup, possibly one of several on the host, so it creates no host-wide
// interfaces. --network overrides the default. If the network is unavailable, `node show` gives the
// reason.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "runtime/base/config/config.hpp"
#include "runtime/network/host/host_network.hpp"

namespace blixard::apps {

struct node_network {
  /// Null if VMs have at most QEMU's user-mode network.
  std::unique_ptr<network::host_network> host;
  std::shared_ptr<network::floating_addresses> floating;
  std::uint32_t link_mtu = 0;
  bool has_ipv6 = false;
  bool has_nat = false;     // --network nat
  std::string space;        // network namespace (see vm::launch_plan); empty means the host's
  std::string reason;       // shown by `node show`
  std::string tunnel_key;   // WireGuard public key; empty if traffic is not encrypted
  bool is_alone = false;    // other hosts cannot reach this node's VMs
  bool is_relayed = false;  // tunnel traffic passes through slirp4netns

  void describe(pb::Node& self) const;
};

/// The private network namespace that an unprivileged node uses instead of the host's network.
using network_space = tl::expected<std::shared_ptr<network::private_namespace>, error>;

/// Enters the private namespace, or returns null if the node needs none. Must be called before any
/// thread is started.
[[nodiscard]] network_space enter_network_space(const node_config& config);

/// `advertise` is host:port, and `ports` are the ports on which the node itself listens. The data
/// directory must already be open.
[[nodiscard]] node_network open_network(const node_config& config, const std::string& advertise,
                                        const std::vector<std::uint16_t>& ports,
                                        const network_space& space);

/// Removes the VM network that this process created. Called when the node has been removed from the
/// cluster.
void leave_network();

}  // namespace blixard::apps
