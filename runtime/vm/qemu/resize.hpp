// What `vm set` can change of a virtual machine while it runs.
//
//   ports        where its QEMU forwards them itself
//   processors   more of them
//   memory       more of it, in blocks as guests take them
//
// The rest waits for its next start. A guest uses what is new once something in it says so: its
// agent is asked to (agent.hpp).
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
  std::vector<std::string> forwards;  // as text_of_forward()
  friend bool operator==(const machine_size&, const machine_size&) = default;
};

/// Of memory that comes while a guest runs: Linux takes no other pieces. Those of one that was
/// started with 62 GiB or more are larger.
[[nodiscard]] std::uint64_t memory_block_of(std::uint64_t started_with_bytes) noexcept;

/// Brings the machine as near to `wanted` as it gets without a start. `now`: what is known of it;
/// its QEMU is asked. `most`: processors and memory that it has room for. `done` is told once what
/// it has then.
void resize(qmp_execute execute, machine_size now, const machine_size& wanted,
            const machine_size& most, std::function<void(const machine_size&)> done);

}  // namespace blixard::vm
