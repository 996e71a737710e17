// Determines why a VM exited, from what its guard observed. Pure.
//
// QEMU exits with code 0 after a power-off. With direct kernel boot (-no-reboot), it also does so
// after a reset or a panic. The reason in its SHUTDOWN event distinguishes these cases.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace blixard::vm {

struct exit_observation {
  int exit_code = -1;  // -1 if it was killed by a signal
  int signal = 0;
  bool qemu = false;
  std::string_view shutdown;       // the reason in QEMU's SHUTDOWN event, if any
  std::string_view console;        // the last console output since the start
  std::uint64_t memory_bytes = 0;  // the guest's memory or the process's limit; 0: unknown
  bool out_of_memory = false;      // the host's OOM killer killed one of its processes
};

/// Returns true if a process exited with code 0, or a guest powered off.
[[nodiscard]] bool is_clean_exit(const exit_observation& e);
/// Returns a description for the user: "exited with code 3", "the guest's kernel panicked: ...".
[[nodiscard]] std::string describe(const exit_observation& e);

}  // namespace blixard::vm
