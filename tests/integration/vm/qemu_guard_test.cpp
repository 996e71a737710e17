// Tests a guard with real QEMU and no node: the reason that it reports for the guest's exit, and a
// graceful shutdown.
#include "runtime/guard/shared/files.hpp"
#include "runtime/vm/host/host.hpp"
#include "runtime/vm/qemu/qemu.hpp"
#include "tests/unit/guard/lone_guard.hpp"

namespace blixard::vm {
namespace {

using namespace test;

class qemu_guard : public ::testing::Test {
 protected:
  void SetUp() override {
    if (detect_qemu().binary.empty()) GTEST_SKIP() << detect_qemu().why;
    ASSERT_EQ(std::system(SCRIPTS_GUEST), 0) << "scripts/guest failed";
  }
  /// Returns a launch plan for the default guest with extra kernel arguments.
  static launch_plan plan(std::uint64_t memory_bytes, const std::string& append) {
    const auto guest = default_guest();
    qemu_request r;
    r.binary = detect_qemu().binary;
    r.accelerator = detect_qemu().accelerator;
    r.name = "guest";
    r.uuid = random_uuid();
    r.memory_bytes = memory_bytes;
    r.kernel = guest->kernel;
    r.initrd = guest->initrd;
    r.append = append;
    launch_plan plan;
    plan.vm = 1;
    plan.name = r.name;
    plan.backend = backend_kind::qemu;
    plan.argv = qemu_argv(r).value();
    plan.passed = passed_files_of(r);
    plan.env = {"PATH=/usr/bin:/bin"};
    plan.memory_bytes = memory_bytes;
    plan.guard_qmp = true;
    return plan;
  }
  temp_dir dir_;
};

TEST_F(qemu_guard, reports_a_guest_with_too_little_memory) {
  const auto end = lone_guard{dir_.path(), plan(64 * limits::MiB, "")}.end();
  EXPECT_EQ(end.shutdown, "guest-reset");
  EXPECT_FALSE(end.finished);
  EXPECT_EQ(end.reason,
            "the guest reset itself before it printed anything; it has 64M of memory, which may "
            "be too little");
}

TEST_F(qemu_guard, a_guest_that_powers_itself_off_is_finished) {
  const auto end =
      lone_guard{dir_.path(), plan(192 * limits::MiB, "rdinit=/bin/busybox -- poweroff -f")}.end();
  EXPECT_EQ(end.shutdown, "guest-shutdown");
  EXPECT_TRUE(end.finished);
  EXPECT_EQ(end.reason, "the guest powered off");
}

TEST_F(qemu_guard, a_panic_is_a_failure_with_the_kernels_own_reason) {
  const auto end = lone_guard{dir_.path(), plan(192 * limits::MiB, "rdinit=/bin/busybox")}.end();
  EXPECT_EQ(end.exit_code, 0) << "QEMU exits with 0, so only its event reveals the panic";
  EXPECT_FALSE(end.finished);
  EXPECT_EQ(end.reason.rfind("the guest's kernel panicked: Attempted to kill init!", 0), 0U)
      << end.reason;
}

TEST_F(qemu_guard, detects_a_panic_even_if_the_guest_would_hang_forever) {
  const std::string script =
      "cd /lib/modules; busybox mount -t proc proc /proc; busybox insmod pvpanic.ko; "
      "busybox insmod pvpanic-mmio.ko; echo c >/proc/sysrq-trigger";
  const auto end =
      lone_guard{dir_.path(),
                 plan(192 * limits::MiB, "panic=0 rdinit=/bin/busybox -- sh -c \"" + script + "\"")}
          .end();
  EXPECT_EQ(end.shutdown, "guest-panic");
  EXPECT_FALSE(end.finished);
  EXPECT_EQ(end.reason, "the guest's kernel panicked: sysrq triggered crash");
}

TEST_F(qemu_guard, sigterm_to_all_processes_while_a_guest_boots_lets_it_power_off) {
  lone_guard guard{dir_.path(), plan(192 * limits::MiB, "")};
  ASSERT_TRUE(guard.prints("Linux version"));  // the guest cannot handle the power button yet
  ::kill(static_cast<pid_t>(guard.state().pid), SIGTERM);
  guard.signal(SIGTERM);
  const auto end = guard.end();
  EXPECT_EQ(end.shutdown, "guest-shutdown");
  EXPECT_TRUE(end.stopping);
  EXPECT_FALSE(end.finished);
  EXPECT_TRUE(guard.prints("blixard guest powers off"));
}

}  // namespace
}  // namespace blixard::vm
