// Tests how a VM's exit is described, and which exits count as clean.
#include "runtime/guard/shared/exit_reason.hpp"

#include <gtest/gtest.h>

#include <vector>

#include "messages/limits.hpp"

namespace blixard::vm {
namespace {

constexpr const char* panic =
    "[    3.8] Run /init as init process\n"
    "[    3.9] Kernel panic - not syncing: No working init found.\n"
    "[    3.9] CPU: 0 PID: 1 Comm: swapper/0\n"
    "[    3.9] Rebooting in 1 seconds..\n";

exit_observation qemu_exit(const char* shutdown, const char* console) {
  return {.exit_code = 0,
          .qemu = true,
          .shutdown = shutdown,
          .console = console,
          .memory_bytes = 64 * limits::MiB};
}

TEST(exit_observation, each_exit_has_a_description_and_only_some_are_clean) {
  struct row {
    exit_observation e;
    bool clean;
    std::string text;
  };
  const std::vector<row> rows{
      {{.exit_code = 0}, true, "exited with code 0"},
      {{.exit_code = 3}, false, "exited with code 3"},
      {{.signal = 11}, false, "killed by signal 11 (SIGSEGV)"},
      {{.signal = 9, .memory_bytes = 64 * limits::MiB, .out_of_memory = true},
       false,
       "killed by the host's kernel, since it needed more than its 64M of memory"},
      {{.signal = 9, .qemu = true, .memory_bytes = 1, .out_of_memory = true},
       false,
       "killed by the host's kernel, which had no memory left"},
      {{.exit_code = 0, .out_of_memory = true}, true, "exited with code 0"},
      {qemu_exit("guest-shutdown", "login: "), true, "the guest powered off"},
      {qemu_exit("guest-reset", "login: "), false, "the guest reset itself"},
      {qemu_exit("guest-reset", ""), false,
       "the guest reset itself before it printed anything; it has 64M of memory, which may be "
       "too little"},
      {qemu_exit("guest-reset", panic), false,
       "the guest's kernel panicked: No working init found."},
      {qemu_exit("guest-panic", ""), false, "the guest's kernel panicked"},
      {qemu_exit("host-signal", "up"), false, "QEMU was shut down from outside (host-signal)"},
      {qemu_exit("host-qmp-quit", "up"), false, "QEMU was shut down from outside (host-qmp-quit)"},
      // Without a QEMU monitor, as with guards of the first release, the cause is unknown.
      {qemu_exit("", "up"), false, "exited with code 0"},
      {{.exit_code = 1, .qemu = true}, false, "exited with code 1"},
  };
  for (const auto& row : rows) {
    EXPECT_EQ(describe(row.e), row.text);
    EXPECT_EQ(is_clean_exit(row.e), row.clean) << row.text;
  }
}

}  // namespace
}  // namespace blixard::vm
