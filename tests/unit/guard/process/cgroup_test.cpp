// Tests reading and writing cgroups, using directory trees that imitate the cgroup file system.
#include "runtime/guard/process/cgroup.hpp"

#include <sys/wait.h>
#include <sys/xattr.h>

#include "messages/limits.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/guard/shared/record.hpp"
#include "tests/unit/guard/fake_host.hpp"

namespace blixard::vm {
namespace {

using test::eventually;
using test::fake_host;
using test::temp_dir;

constexpr std::uint64_t MiB = 1U << 20U;
constexpr std::uint64_t GiB = 1U << 30U;

cgroup_limits limits_of(const fake_host& h) { return limits_of_own_cgroup(h.root.path()); }

constexpr const char* unified = "30 22 0:26 / /sys/fs/cgroup rw,nosuid - cgroup2 cgroup2 rw\n";

TEST(cgroup, the_lowest_limit_among_the_ancestors_applies) {
  const fake_host h;
  h.runs_in("0::/system.slice/blixard.service\n", unified);
  EXPECT_EQ(limits_of(h).memory_bytes, 0U);
  EXPECT_EQ(limits_of(h).vcpus, 0U);
  h.write("/sys/fs/cgroup/system.slice/blixard.service/memory.max", "max\n");
  h.write("/sys/fs/cgroup/system.slice/blixard.service/cpu.max", "250000 100000\n");
  h.write("/sys/fs/cgroup/system.slice/memory.max", "2147483648\n");
  h.write("/sys/fs/cgroup/system.slice/cpu.max", "max 100000\n");
  EXPECT_EQ(limits_of(h).memory_bytes, 2 * GiB);
  EXPECT_EQ(limits_of(h).vcpus, 3U) << "2.5 CPUs are rounded up";
  h.write("/sys/fs/cgroup/system.slice/blixard.service/memory.max", "1073741824\n");
  EXPECT_EQ(limits_of(h).memory_bytes, GiB);
}

TEST(cgroup, version_1_is_read_where_each_controller_is_mounted) {
  const fake_host h;
  h.runs_in("4:memory:/a/b\n3:cpu,cpuacct:/a\n1:name=systemd:/a\n0::/\n",
            "31 22 0:1 / /cg/memory rw - cgroup cgroup rw,memory\n"
            "32 22 0:2 / /cg/cpu,cpuacct rw - cgroup cgroup rw,cpu,cpuacct\n");
  h.write("/cg/memory/memory.limit_in_bytes", "9223372036854771712\n");
  h.write("/cg/memory/a/memory.limit_in_bytes", "1048576\n");
  h.write("/cg/memory/a/b/memory.limit_in_bytes", "9223372036854771712\n");
  h.write("/cg/cpu,cpuacct/a/cpu.cfs_quota_us", "50000\n");
  h.write("/cg/cpu,cpuacct/a/cpu.cfs_period_us", "100000\n");
  h.write("/cg/cpu,cpuacct/cpu.cfs_quota_us", "-1\n");
  EXPECT_EQ(limits_of(h).memory_bytes, MiB);
  EXPECT_EQ(limits_of(h).vcpus, 1U);
}

TEST(cgroup, a_containers_cgroup_is_the_root_of_its_mount) {
  const fake_host h;
  h.runs_in("4:memory:/docker/12\n",
            "31 22 0:1 /docker/12 /cg/memory ro - cgroup cgroup rw,memory\n");
  h.write("/cg/memory/memory.limit_in_bytes", "1073741824\n");
  EXPECT_EQ(limits_of(h).memory_bytes, GiB);
}

/// Enables the controllers in a child process that then exits, so that the test can check the
/// cleanup after the exit.
void take_controllers(const std::string& root) {
  const auto pid = ::fork();
  if (pid == 0) {
    const vm_controllers held{root};
    ::_exit(held.group().ends_with("/blixard.service") ? 0 : 1);
  }
  int status = 0;
  ::waitpid(pid, &status, 0);
  EXPECT_EQ(status, 0);
}

TEST(cgroup, a_service_has_controllers_enabled_only_while_its_daemon_runs) {
  const fake_host h;
  const std::string group = "/sys/fs/cgroup/system.slice/blixard.service";
  h.runs_in("0::/system.slice/blixard.service\n", unified);
  h.write(group + "/cgroup.procs", "17\n");
  h.write(group + "/cgroup.subtree_control", "");
  for (const char* file : {"cgroup.procs", "io.bfq.weight", "memory.swap.max"})
    h.write(group + "/blixard-node/" + file, "");
  ASSERT_EQ(::setxattr((h.root.path() + group).c_str(), "user.delegate", "1", 1, 0), 0);
  take_controllers(h.root.path());
  EXPECT_EQ(h.read(group + "/blixard-node/cgroup.procs"), "17")
      << "the process was moved to the leaf cgroup";
  EXPECT_EQ(h.read(group + "/blixard-node/io.bfq.weight"), "1000");
  EXPECT_EQ(h.read(group + "/blixard-node/memory.swap.max"), "0");
  EXPECT_TRUE(eventually([&] { return h.read(group + "/cgroup.subtree_control")[0] == '-'; }))
      << "systemd cannot start the next daemon while controllers are enabled";
}

/// cron's cgroup name also ends in ".service", and a node that cron starts as root has write access
/// to it.
TEST(cgroup, a_cgroup_that_systemd_has_not_delegated_is_left_alone) {
  for (const std::string own : {"/user.slice/session-3.scope", "/system.slice/cron.service"}) {
    const fake_host h;
    const std::string group = "/sys/fs/cgroup" + own;
    h.runs_in("0::" + own + "\n", unified);
    h.write(group + "/cgroup.procs", "17\n");
    h.write(group + "/cgroup.subtree_control", "");
    const vm_controllers none{h.root.path()};
    EXPECT_EQ(none.group(), "");
    EXPECT_FALSE(std::filesystem::exists(h.root.path() + group + "/blixard-node"));
  }
}

TEST(cgroup, the_next_daemon_restores_the_limits_of_a_vm) {
  const fake_host h;
  launch_plan plan;
  plan.vm = 7;
  plan.argv = {"qemu"};
  plan.backend = backend_kind::qemu;
  plan.accelerator = "kvm";
  plan.vcpus = 2;
  plan.memory_bytes = GiB;
  guard_state state;
  state.cgroup = h.root.path() + "/cg";
  h.write("/data/vms/7/spec.json", encode(plan));
  h.write("/data/vms/7/state.json", encode(state));
  for (const char* file : {"/cg/memory.max", "/cg/cpu.max", "/cg/pids.max"}) h.write(file, "");
  restore_vm_limits(h.root.path() + "/data");
  EXPECT_EQ(h.read("/cg/memory.max"), std::to_string(GiB + 512 * MiB + GiB / 32));
  EXPECT_EQ(h.read("/cg/cpu.max"), "300000 100000");
  EXPECT_EQ(h.read("/cg/pids.max"), "4096");
}

TEST(cgroup, vm_cgroups_are_siblings_of_the_daemons_cgroup) {
  EXPECT_EQ(cgroup_for_vms("/c/blixard.service/blixard-node"), "/c/blixard.service");
  EXPECT_EQ(cgroup_for_vms("/c/session.scope"), "/c/session.scope");
  EXPECT_EQ(cgroup_for_vms(""), "");
}

TEST(limits_of_a_process, cgroup_files_are_written_where_they_exist) {
  const temp_dir dir;
  EXPECT_EQ(vm_cgroup::make("", "x", {1, 1, 1}).path(), "");
  EXPECT_EQ(vm_cgroup::make(dir / "none", "x", {1, 1, 1}).path(), "");
  // Build a directory that imitates a cgroup with all controllers.
  auto first = vm_cgroup::make(dir.path(), "tag", {1, 1, 1});
  const std::string& path = first.path();
  ASSERT_FALSE(path.empty());
  EXPECT_EQ(first.limits().processes, 0U) << "no limit applies without the controller";
  for (const char* file :
       {"/memory.max", "/memory.oom.group", "/cpu.max", "/pids.max", "/cgroup.kill"})
    ASSERT_TRUE(write_file(path + file, "", false));
  const auto group = vm_cgroup::make(dir.path(), "tag", {64 * limits::MiB, 2, 100});
  EXPECT_EQ(group.limits().memory_bytes, 64 * limits::MiB);
  EXPECT_EQ(group.limits().vcpus, 2U);
  EXPECT_EQ(group.limits().processes, 100U);
  EXPECT_EQ(read_file(path + "/memory.max").value(), "67108864");
  EXPECT_EQ(read_file(path + "/cpu.max").value(), "200000 100000");
  EXPECT_EQ(read_file(path + "/pids.max").value(), "100");
  EXPECT_EQ(read_file(path + "/memory.oom.group").value(), "1")
      << "the OOM killer must kill the entire VM";
  EXPECT_FALSE(group.out_of_memory());
  ASSERT_TRUE(write_file(path + "/cgroup.kill", "0", false));
  ASSERT_TRUE(
      write_file(path + "/memory.events", "low 0\nhigh 0\nmax 9\noom 1\noom_kill 0\n", false));
  EXPECT_FALSE(group.out_of_memory());
  ASSERT_TRUE(
      write_file(path + "/memory.events", "low 0\nhigh 0\nmax 9\noom 1\noom_kill 2\n", false));
  EXPECT_TRUE(group.out_of_memory());
  group.kill();
  EXPECT_EQ(read_file(path + "/cgroup.kill").value(), "1");
}

TEST(limits_of_a_process, a_frozen_group_of_a_killed_guard_is_emptied_and_thawed) {
  const temp_dir dir;
  const auto old = vm_cgroup::make(dir.path(), "tag", {});
  ASSERT_TRUE(write_file(old.path() + "/cgroup.freeze", "1", false));
  ASSERT_TRUE(write_file(old.path() + "/cgroup.kill", "0", false));
  const auto group = vm_cgroup::make(dir.path(), "tag", {});
  EXPECT_EQ(read_file(group.path() + "/cgroup.kill").value(), "1");
  EXPECT_EQ(read_file(group.path() + "/cgroup.freeze").value(), "0");
}

TEST(limits_of_a_vm, include_headroom_for_qemu) {
  launch_plan plan;
  plan.vcpus = 2;
  plan.memory_bytes = 4 * limits::GiB;
  auto b = bounds_of(plan);
  EXPECT_EQ(b.memory_bytes, 4 * limits::GiB) << "a process VM gets no headroom";
  EXPECT_EQ(b.vcpus, 2U);
  EXPECT_EQ(b.processes, processes_max);
  plan.backend = backend_kind::qemu;
  plan.accelerator = "kvm";
  b = bounds_of(plan);
  EXPECT_EQ(b.memory_bytes, 4 * limits::GiB + 640 * limits::MiB);
  EXPECT_EQ(b.vcpus, 3U);
  plan.accelerator = "tcg";
  EXPECT_EQ(bounds_of(plan).memory_bytes, b.memory_bytes + limits::GiB)
      << "TCG needs memory for translated code";
  plan.vcpus = 0;  // a plan written by the first release
  plan.memory_bytes = 0;
  EXPECT_EQ(bounds_of(plan).memory_bytes, 0U) << "an unknown size means no limit";
  EXPECT_EQ(bounds_of(plan).vcpus, 0U);
}

}  // namespace
}  // namespace blixard::vm
