// Which named processor models and versioned machine types the QEMU of this host can give to
// guests. The cluster chooses among them what all nodes have
// (runtime/state/placement/mobility.hpp).
#pragma once

#include <string>
#include <string_view>
#include <vector>

namespace blixard::pb {
class Machine;
class Vm;
}  // namespace blixard::pb

namespace blixard::vm {

struct qemu_request;

struct qemu_capabilities {
  std::vector<std::string> cpus;   // of which the host lacks nothing, the best first
  std::vector<std::string> types;  // versions of q35, the newest first
  std::string vendor;              // of the host's processor, under KVM
  unsigned address_bits = 0;
};

/// Asks a QEMU without a machine, which takes about 50 ms. Blocks. Where it does not answer,
/// nothing is offered, and VMs get what the host has.
[[nodiscard]] qemu_capabilities ask_for_offer(const std::string& binary,
                                              const std::string& accelerator);
/// Of QEMU's answers to `query-cpu-definitions` and `query-machines`, one in each line. Pure.
[[nodiscard]] qemu_capabilities offer_in(std::string_view answers);
/// "AuthenticAMD", as /proc/cpuinfo says. Pure.
[[nodiscard]] std::string vendor_in(std::string_view cpuinfo);

/// Gives the request the processor and the machine type that the cluster has chosen for the VM.
/// What is not offered any more is left to the host, unless the VM's owner has named it: QEMU says
/// why. Returns how many address bits the guest has.
[[nodiscard]] unsigned choose_machine(const pb::Vm& vm, const qemu_capabilities& offer,
                                      qemu_request& r);
/// What a QEMU with that command line gives its guest.
[[nodiscard]] pb::Machine machine_in(const std::vector<std::string>& argv);

}  // namespace blixard::vm
