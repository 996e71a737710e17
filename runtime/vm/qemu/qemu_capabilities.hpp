// Detects the named CPU models and versioned machine types that this host's QEMU supports. The
// cluster chooses from those that all nodes support (runtime/state/placement/mobility.hpp).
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
  std::vector<std::string> cpus;   // fully supported models, best first
  std::vector<std::string> types;  // q35 versions, newest first
  std::string vendor;              // the host CPU's vendor; set only under KVM
  unsigned address_bits = 0;
  std::vector<std::string> cpu_flags;  // see pb::Machine.cpu_flags
  bool has_queue_reset = false;        // virtio devices have this property, from QEMU 7.2 on
  /// True from QEMU 9.0 on. Earlier versions lock an I/O thread wrongly during block jobs, and 7.2
  /// was seen to abort in a snapshot.
  bool has_safe_io_threads = false;
  /// The models that are supported once `tsx_features` are taken out, best first. Only Intel hosts
  /// with KVM have any.
  std::vector<std::string> cpus_without_tsx;
  std::vector<std::string> host_features;  // see notable_features_in(); set only under KVM
};

/// Queries a QEMU that has no machine. Under KVM, also drops the best models until one starts with
/// two vCPUs. Blocks for about 50 ms per run of QEMU. Without a model, VMs get the host's CPU.
[[nodiscard]] qemu_capabilities query_capabilities(const std::string& binary,
                                                   const std::string& accelerator);
/// Parses QEMU's responses to the queries of query_capabilities(), one per line. Pure.
[[nodiscard]] qemu_capabilities parse_capabilities(std::string_view answers);
/// Returns the vendor in /proc/cpuinfo, such as "AuthenticAMD". Pure.
[[nodiscard]] std::string vendor_in(std::string_view cpuinfo);
/// Returns those flags in /proc/cpuinfo that make common work markedly faster. Pure.
[[nodiscard]] std::vector<std::string> notable_features_in(std::string_view cpuinfo);

/// Sets the CPU model and machine type that the cluster has chosen for the VM. A choice that this
/// host does not support falls back to the host's best. The exception is a CPU model that the
/// user named, for which QEMU reports the error. Returns the guest's physical address bits.
[[nodiscard]] unsigned choose_machine(const pb::Vm& vm, const qemu_capabilities& offer,
                                      qemu_request& r);
/// Returns the machine type and CPU that a QEMU command line gives the guest.
[[nodiscard]] pb::Machine machine_in(const std::vector<std::string>& argv);

}  // namespace blixard::vm
