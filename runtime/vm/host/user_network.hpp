// QEMU's user-mode network, which gives guests network cards on a node with `--network nat`.
//
// Each card has a network of its own inside QEMU. QEMU gives the guest the VM's address there by
// DHCP, translates its connections to the outside, and forwards ports of 127.0.0.1 to the first
// card (nat_ports_hook.hpp). VMs do not reach each other, and rules do not apply. Pure.
#pragma once

#include <string>
#include <string_view>
#include <vector>

namespace blixard::pb {
class Vm;
}

namespace blixard::vm {

/// Returns the options of `-netdev user` that give a guest `address`; without an address QEMU
/// chooses one. The subnet is the address's /16 whatever the VM's network is, so that a warm clone
/// finds the gateway where its template had it.
[[nodiscard]] std::string user_network_options(std::string_view address, std::string_view hostname,
                                               bool has_nat);

/// Returns the ports that are to lead to the VM now, in QEMU's notation: those of `--port`, and
/// those of `--publish` while it is healthy.
[[nodiscard]] std::vector<std::string> wanted_forwards(const pb::Vm& vm);

}  // namespace blixard::vm
