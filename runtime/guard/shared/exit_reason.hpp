// Why a VM ended, from what its guard saw: pure.
//
// QEMU ends with code 0 after a power-off, and, where a kernel was booted (-no-reboot), after a
// reset or a panic, too: what tells them apart is the reason in its SHUTDOWN event.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace blixard::vm {

struct ending {
  int exit_code = -1;  // -1: a signal killed it
  int signal = 0;
  bool qemu = false;
  std::string_view shutdown;       // QEMU's reason; empty: it told none
  std::string_view console;        // the end of what it printed since its start
  std::uint64_t memory_bytes = 0;  // that the guest had, or the process might use; 0: not known
  bool out_of_memory = false;      // the host's kernel killed something of it for its memory
};

/// True where it ended in good order: a process with code 0, a guest that powered itself off.
[[nodiscard]] bool in_good_order(const ending& e);
/// For a person: "exited with code 3", "the guest's kernel panicked: ...".
[[nodiscard]] std::string describe(const ending& e);

}  // namespace blixard::vm
