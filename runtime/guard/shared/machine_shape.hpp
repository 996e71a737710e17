// Describes the virtual hardware that a guest's saved or migrated memory requires: the machine as
// it was started, plus the devices that were hot-plugged since.
//
//   qemu_request ─ shape_of ─► launch_plan.shape ─ describe_machine ─► another node, or a file
//                                                    (queries QEMU)        │
//   the VM's spec there ─► qemu_request ◄─ apply_shape ────────────────────┘
//
// A shape contains numbers and a few validated names, never a command line or a path. The receiver
// builds the machine from its own files, and takes only counts and sizes from the shape. QEMU does
// not detect a different processor, MAC address, UUID or MTU when it loads memory, so Blixard
// compares those itself.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"

namespace blixard::vm {

struct guard_state;
struct launch_plan;

/// A NIC on the node's VM network.
struct qemu_link {
  std::string address;    // the MAC address as text
  std::uint32_t mtu = 0;  // advertised to the guest; 0: not advertised
  friend bool operator==(const qemu_link&, const qemu_link&) = default;
};

/// A processor that was hot-plugged (resize.hpp), and its position.
struct plugged_processor {
  std::uint32_t number = 0;  // the suffix of the device's id
  std::uint32_t socket = 0;
  std::uint32_t core = 0;
  std::uint32_t thread = 0;
  friend bool operator==(const plugged_processor&, const plugged_processor&) = default;
};
struct plugged_memory {
  std::uint64_t number = 0;  // the suffix of the device's id
  std::uint32_t slot = 0;
  std::uint64_t address = 0;
  std::uint64_t bytes = 0;
  friend bool operator==(const plugged_memory&, const plugged_memory&) = default;
};

/// The hardware options for a Windows guest (runtime/vm/qemu/windows.hpp).
struct windows_machine {
  bool is = false;
  bool sata_disk = false;  // the system disk is SATA instead of virtio
  bool e1000e = false;     // the NICs are e1000e instead of virtio
  bool probe_disk = false;
  std::string generation_id;  // a UUID
  friend bool operator==(const windows_machine&, const windows_machine&) = default;
};

/// Where the disks and NICs are, as in pb::PciLayout. QEMU gives a device without a slot the first
/// that is free, as it did for all devices in earlier releases.
struct pci_slots {
  struct nic {
    std::uint32_t slot = 0;
    std::uint32_t function = 0;     // only for Windows
    std::uint32_t acpi_number = 0;  // Linux calls it ensNUMBER; 0 if it has none
    friend bool operator==(const nic&, const nic&) = default;
  };
  std::uint32_t image = 0;
  std::uint32_t disk = 0;
  std::uint32_t seed = 0;
  std::vector<nic> nics;
  friend bool operator==(const pci_slots&, const pci_slots&) = default;
};

struct machine_shape {
  // These members have the same meaning as in qemu_request. `copied` is true if the disks are
  // replicated.
  std::string accelerator;
  std::string machine;
  std::string cpu;
  std::string uuid;
  std::uint32_t vcpus = 0;
  std::uint32_t vcpus_max = 0;
  std::uint64_t memory_bytes = 0;
  std::uint64_t memory_max_bytes = 0;
  bool kernel = false;  // this and the following: whether the machine has that feature
  bool disk_image = false;
  bool own_disk = false;
  bool seed = false;
  bool screen = false;
  bool copied = false;
  bool user_network = false;
  bool tpm = false;
  bool offers_s3 = false;  // true in the shapes of earlier releases, which lack the key
  bool vhost_compatible = false;
  bool offers_trim = false;
  bool has_4k_blocks = false;
  windows_machine windows;
  pci_slots slots;
  std::vector<qemu_link> links;
  std::vector<std::string> detached_cards;
  std::vector<std::string> forwards;  // the ports that QEMU forwards
  std::vector<plugged_processor> more_processors;
  std::vector<plugged_memory> more_memory;
  std::vector<std::string> disk_ports;
  std::vector<std::string> attached;  // ids of the disks other than the VM's own
  /// The CPUID features that the guest sees (`cpu_features_in`).
  std::string cpu_features;
  /// The values of the launch_plan members with the same names. They are carried over, because a
  /// resumed guest continues the same run.
  struct run_info {
    std::uint64_t memory_bytes = 0;
    std::uint64_t restarts = 0;
    std::uint64_t set_index = 0;
    std::uint64_t started_index = 0;
    friend bool operator==(const run_info&, const run_info&) = default;
  } run;
  bool owes_thaw = false;  // the guest's agent has yet to confirm a thaw of its file systems
  friend bool operator==(const machine_shape&, const machine_shape&) = default;
};

/// Returns a JSON object on one line.
[[nodiscard]] std::string encode(const machine_shape& shape);
/// Errors: errc::invalid_argument, with a description.
[[nodiscard]] tl::expected<machine_shape, error> decode_shape(std::string_view text);

/// Sends a command to QEMU. The handler is called once, with the "return" value as JSON.
using qmp_execute = std::function<void(const char* command, std::string arguments,
                                       std::function<void(tl::expected<std::string, error>)>)>;

/// Queries the running QEMU for its current shape, and calls `done` once. Errors: errc::unsupported
/// (the guest has suspended itself), and those of `execute`.
void describe_machine(qmp_execute execute, const launch_plan& plan, const guard_state& state,
                      std::function<void(tl::expected<machine_shape, error>)> done);

/// Extracts a version such as "7.2.15" from QEMU's reply to `query-version`. Pure.
[[nodiscard]] std::string qemu_version_in(const std::string& answer);
/// Converts a processor's `feature-words` property, as QEMU returns it, to canonical text. Pure.
[[nodiscard]] std::string cpu_features_in(std::string_view json);
/// Checks that a guest saved with the shape `wanted` can resume in a QEMU with the shape `has`.
/// Pure. Errors: errc::conflict, naming the difference.
[[nodiscard]] tl::expected<void, error> check_same_processor(const machine_shape& wanted,
                                                             const machine_shape& has);

}  // namespace blixard::vm
