// Applies the changes of `vm set` that are possible while a QEMU is running:
//
//   ports    those that QEMU forwards itself
//   vCPUs    can only be added
//   memory   can only be added, in whole memory blocks
//
// All other changes wait for the next start. The guest has to bring new vCPUs and memory online,
// which resize_hook requests through the guest agent.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <vector>

#include "runtime/guard/shared/machine_shape.hpp"
#include "runtime/guard/shared/qmp.hpp"

namespace blixard::vm {

struct machine_size {
  std::uint32_t vcpus = 0;
  std::uint64_t memory_bytes = 0;
  std::vector<std::string> forwards;  // formatted by text_of_forward()
  friend bool operator==(const machine_size&, const machine_size&) = default;
};

/// Returns the block size in which Linux accepts hot-plugged memory. It is larger for guests that
/// started with 62 GiB or more.
[[nodiscard]] std::uint64_t memory_block_of(std::uint64_t started_with_bytes) noexcept;

/// Brings the machine as close to `wanted` as is possible without a restart. `now` is its last
/// known size, which is checked against QEMU. `most` holds the hot-plug limits. `done` is called
/// once, with the resulting size.
void resize(qmp_execute execute, machine_size now, const machine_size& wanted,
            const machine_size& most, std::function<void(const machine_size&)> done);

}  // namespace blixard::vm
