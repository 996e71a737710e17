// Tests the second fence's last resort. supervisor_test.cpp has the cases with real guards.
#include "runtime/vm/host/second_fence.hpp"

#include <linux/filter.h>
#include <linux/seccomp.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>

#include <array>
#include <future>

#include "runtime/base/os/process.hpp"
#include "tests/unit/vm/support.hpp"

namespace blixard::vm {
namespace {

using namespace test;

/// Keeps this thread, and the threads that it starts, from stopping other processes.
void forbid_tgkill() {
  std::array<sock_filter, 4> steps{{BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(seccomp_data, nr)),
                                    BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_tgkill, 0, 1),
                                    BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | EPERM),
                                    BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW)}};
  const sock_fprog program{steps.size(), steps.data()};
  ASSERT_EQ(::prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0), 0);
  ASSERT_EQ(::prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program), 0);
}

TEST(second_fence, kills_a_vm_that_cannot_be_frozen_and_its_guard) {
  const temp_dir directory;
  auto page = lease_page::open(directory / "lease");
  ASSERT_TRUE(page);
  const pid_t guard = ::fork();
  if (guard == 0) {
    ::execl("/bin/sh", "sh", "-c", "sleep 1000 & wait", nullptr);
    ::_exit(1);
  }
  ASSERT_TRUE(eventually([&] { return !descendants_of(guard).empty(); }));
  const auto vm = watch_process(static_cast<std::uint64_t>(descendants_of(guard).front().pid));
  std::promise<second_fence::action> done;
  std::thread{[&] {
    forbid_tgkill();
    second_fence fence{std::make_shared<const lease_page>(std::move(*page))};
    fence.watch(1, {.guard = guard,
                    .guard_start = process_start_time(guard).value_or(0),
                    .notify = [&](second_fence::action what) { done.set_value(what); }});
    EXPECT_EQ(done.get_future().get(), second_fence::action::kills);
  }}.join();
  EXPECT_TRUE(ends(vm));
  int status = 0;
  ASSERT_EQ(::waitpid(guard, &status, 0), guard);
  EXPECT_TRUE(WIFSIGNALED(status));
}

}  // namespace
}  // namespace blixard::vm
