// QEMU's user-mode network, which provides guests with NICs on a node with `--network nat`.
//
// Each NIC has a separate network inside QEMU. QEMU assigns the VM's address by DHCP, applies NAT
// to outbound connections, and forwards ports on 127.0.0.1 to the first NIC (nat_ports_hook.hpp).
// VMs cannot reach each other, and firewall rules do not apply. A filter keeps the guest away from
// the host's loopback interface (runtime/guard/process/nic_filter.hpp). Pure.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "runtime/guard/shared/record.hpp"

namespace blixard::pb {
class Vm;
}

namespace blixard::vm {

/// Returns the `-netdev user` options that give a guest `address`; without an address, QEMU chooses
/// one. The subnet is the address's /16 regardless of the VM's network, so that a warm-started
/// clone has the same gateway as its template.
[[nodiscard]] std::string user_network_options(std::string_view address, std::string_view hostname,
                                               bool has_nat);

/// Returns the gateway and the name server that those options give a guest with `address`.
[[nodiscard]] host_aliases host_aliases_of(std::string_view address);

/// Returns the ports that should currently be forwarded to the VM, in QEMU's notation: those of
/// `--port`, and those of `--publish` while the VM is healthy.
[[nodiscard]] std::vector<std::string> wanted_forwards(const pb::Vm& vm);

}  // namespace blixard::vm
