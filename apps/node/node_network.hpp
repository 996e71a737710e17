// Whether a node gives its VMs a network of their own, and what keeps it.
//
// By itself a node does where other hosts can reach it: one that listens on loopback alone is
// somebody's trial, several of which may share a host, and makes no host-wide links. --network says
// otherwise. Where it cannot be had, `node show` tells why.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "runtime/base/config/config.hpp"
#include "runtime/network/host/host_network.hpp"

namespace blixard::apps {

struct node_network {
  std::unique_ptr<network::host_network> host;  // null: VMs have QEMU's user-mode network at most
  std::uint32_t link_mtu = 0;
  bool has_ipv6 = false;
  bool has_nat = false;     // --network nat
  std::string space;        // where it is (vm::launch_plan); empty: on the host
  std::string reason;       // for a person
  std::string tunnel_key;   // others encrypt for it; empty: nothing is
  bool is_alone = false;    // other hosts do not reach its VMs
  bool is_relayed = false;  // pb::Node.relayed

  void describe(pb::Node& self) const;
};

/// What a node without root's rights has instead of the host's network, if it is to have one.
using network_space = tl::expected<std::shared_ptr<network::private_namespace>, error>;

/// Null: it needs none. Before there are threads.
[[nodiscard]] network_space enter_network_space(const node_config& config);

/// `advertise`: host:port; `ports`: on which the node itself listens. The node has its data
/// directory by now.
[[nodiscard]] node_network open_network(const node_config& config, const std::string& advertise,
                                        const std::vector<std::uint16_t>& ports,
                                        const network_space& space);

/// Removes what this process has made of networks: the node is no member any more.
void leave_network();

}  // namespace blixard::apps
