// The machine that a guest's memory fits: as it was started, and what was plugged in since.
//
//   qemu_request ─ shape_of ─► launch_plan.shape ─ describe_machine ─► another node, or a file
//                                                      (asks QEMU)         │
//   the VM's spec there ─► qemu_request ◄─ take_shape ─────────────────────┘
//
// A shape is numbers and a few checked words, never a command line or a path: whoever takes it up
// builds the machine from its own files, and the shape says how much of everything. QEMU does not
// notice another processor, hardware address, UUID or MTU, so these are compared here.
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

/// To the network of its node.
struct qemu_link {
  std::string address;    // hardware address, as text
  std::uint32_t mtu = 0;  // that the guest is told; 0: none
  friend bool operator==(const qemu_link&, const qemu_link&) = default;
};

/// What a machine has got while it ran (resize.hpp), and where.
struct plugged_processor {
  std::uint32_t number = 0;  // in its name
  std::uint32_t socket = 0;
  std::uint32_t core = 0;
  std::uint32_t thread = 0;
  friend bool operator==(const plugged_processor&, const plugged_processor&) = default;
};
struct plugged_memory {
  std::uint64_t number = 0;  // in its name
  std::uint32_t slot = 0;
  std::uint64_t address = 0;
  std::uint64_t bytes = 0;
  friend bool operator==(const plugged_memory&, const plugged_memory&) = default;
};

/// What a machine has because its guest is Windows (runtime/vm/qemu/windows.hpp).
struct windows_machine {
  bool is = false;
  bool sata_disk = false;  // its own disk; else virtio
  bool e1000e = false;     // its links; else virtio
  bool probe_disk = false;
  std::string generation_id;  // a UUID
  friend bool operator==(const windows_machine&, const windows_machine&) = default;
};

struct machine_shape {
  // As in qemu_request.
  std::string accelerator;
  std::string machine;
  std::string cpu;
  std::string uuid;
  std::uint32_t vcpus = 0;
  std::uint32_t vcpus_max = 0;
  std::uint64_t memory_bytes = 0;
  std::uint64_t memory_max_bytes = 0;
  bool kernel = false;  // whether it has one of each
  bool disk_image = false;
  bool own_disk = false;
  bool seed = false;
  bool screen = false;
  bool copied = false;
  bool user_network = false;
  bool tpm = false;
  windows_machine windows;
  std::vector<qemu_link> links;
  std::vector<std::string> detached_cards;
  std::vector<std::string> forwards;  // as in launch_plan
  std::vector<plugged_processor> more_processors;
  std::vector<plugged_memory> more_memory;
  std::vector<std::string> disk_ports;
  std::vector<std::string> attached;  // ids of the disks that it has beside its own
  /// All that its processor tells the guest that it can do (`cpu_features_in`).
  std::string cpu_features;
  /// As in launch_plan: a guest that goes on is the same run.
  struct of_run {
    std::uint64_t memory_bytes = 0;
    std::uint64_t restarts = 0;
    std::uint64_t set_index = 0;
    std::uint64_t started_index = 0;
    friend bool operator==(const of_run&, const of_run&) = default;
  } run;
  friend bool operator==(const machine_shape&, const machine_shape&) = default;
};

/// A JSON object of one line.
[[nodiscard]] std::string encode(const machine_shape& shape);
/// Errors: errc::invalid_argument, with what is wrong.
[[nodiscard]] tl::expected<machine_shape, error> decode_shape(std::string_view text);

/// Gives QEMU a command; the handler gets the "return" value as JSON, once.
using qmp_execute = std::function<void(const char* command, std::string arguments,
                                       std::function<void(tl::expected<std::string, error>)>)>;

/// Asks the QEMU of a plan what it is now. `done` is told once. Errors: errc::unsupported (an
/// earlier version has started it; its guest has suspended itself), those of `execute`.
void describe_machine(qmp_execute execute, const launch_plan& plan, const guard_state& state,
                      std::function<void(tl::expected<machine_shape, error>)> done);

/// Of QEMU's answer to `query-version`: "7.2.15". Pure.
[[nodiscard]] std::string qemu_version_in(const std::string& answer);
/// Of QEMU's answer about the property `feature-words` of a processor. Pure.
[[nodiscard]] std::string cpu_features_in(std::string_view json);
/// Whether a guest of `wanted` may go on in a QEMU that was started for it and is `has`. Pure.
/// Errors: errc::conflict, with what is different.
[[nodiscard]] tl::expected<void, error> check_same_processor(const machine_shape& wanted,
                                                             const machine_shape& has);

}  // namespace blixard::vm
