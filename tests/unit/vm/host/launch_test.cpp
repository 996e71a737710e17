// Tests how a pb::Vm is turned into a launch plan.
#include "runtime/vm/host/launch.hpp"

#include <algorithm>
#include <fstream>

#include "runtime/vm/host/host.hpp"
#include "tests/unit/vm/support.hpp"

namespace blixard::vm {
namespace {

using test::temp_dir;

launch_context context(const temp_dir& dir) {
  return {dir.path(), dir / "lease", "", "", {backend_kind::process}};
}

TEST(launch, a_deleted_guest_shuts_down_first_if_it_writes_to_a_file_of_the_user) {
  pb::Vm vm;
  vm.set_desired(pb::DESIRED_DELETED);
  vm.add_disks();
  EXPECT_FALSE(desired_of(vm).shuts_down_first);
  vm.add_disks()->set_image("/srv/mine.qcow2");
  EXPECT_TRUE(desired_of(vm).shuts_down_first);
}

TEST(launch, defaults_of_the_restart_policy_are_filled_in) {
  pb::Vm vm;
  EXPECT_EQ(desired_of(vm).policy, (restart_policy{3, 5'000, 300'000}));
  vm.mutable_spec()->mutable_restart()->set_max_restarts(7);
  vm.mutable_spec()->mutable_restart()->set_backoff_seconds(2);
  vm.mutable_spec()->mutable_restart()->set_backoff_max_seconds(9);
  EXPECT_EQ(desired_of(vm).policy, (restart_policy{7, 2'000, 9'000}));
  vm.mutable_spec()->mutable_restart()->set_max_restarts(0);
  EXPECT_EQ(desired_of(vm).policy.max_restarts, 0u) << "an explicit 0 must not become the default";
  EXPECT_EQ(desired_of(vm).policy.when, restart_when::failed);
  vm.mutable_spec()->mutable_restart()->set_when(pb::RESTART_ALWAYS);
  vm.mutable_spec()->set_stop_timeout_seconds(7);
  EXPECT_EQ(desired_of(vm).policy.when, restart_when::always);
  EXPECT_EQ(desired_of(vm).stop_timeout_ms, 7'000U);
}

TEST(launch, the_backend_follows_the_spec_then_what_the_node_offers) {
  const temp_dir empty;
  ::setenv("BLIXARD_GUEST_DIR", empty.path().c_str(), 1);  // no default guest
  launch_context both{.guest_kernel = "/boot/k",
                      .backends = {backend_kind::qemu, backend_kind::process}};
  const launch_context one{.backends = {backend_kind::process}};
  pb::Vm vm;
  EXPECT_EQ(backend_of(vm, both), backend_kind::qemu);
  EXPECT_EQ(backend_of(vm, one), backend_kind::process);
  EXPECT_FALSE(is_placeholder(vm, both));
  EXPECT_TRUE(is_placeholder(vm, one)) << "the spec needs a VM, but the node has no QEMU";
  both.guest_kernel.clear();
  EXPECT_EQ(backend_of(vm, both), backend_kind::qemu)
      << "the launch plan reports the missing kernel";
  vm.mutable_spec()->mutable_qemu()->set_disk_image("/x.qcow2");
  EXPECT_EQ(backend_of(vm, both), backend_kind::qemu);
  vm.mutable_spec()->clear_qemu();
  both.backends = {backend_kind::qemu};
  EXPECT_EQ(backend_of(vm, both), backend_kind::qemu);
  both = {.guest_kernel = "/boot/k", .backends = {backend_kind::qemu, backend_kind::process}};
  vm.mutable_spec()->mutable_process()->add_argv("true");
  EXPECT_EQ(backend_of(vm, both), backend_kind::process) << "only a command is given";
  EXPECT_FALSE(is_placeholder(vm, one));
  vm.mutable_spec()->mutable_qemu();
  EXPECT_EQ(backend_of(vm, both), backend_kind::qemu);
  vm.mutable_spec()->set_backend(pb::BACKEND_PROCESS);
  EXPECT_EQ(backend_of(vm, both), backend_kind::process);
  ::unsetenv("BLIXARD_GUEST_DIR");
}

TEST(launch, a_disk_without_boot_code_is_an_error_and_no_other_system_boots_instead) {
  if (detect_qemu().binary.empty()) GTEST_SKIP() << "there is no QEMU";
  const temp_dir dir;
  std::ofstream(dir / "data") << std::string(4096, '\0');
  auto qemu = context(dir);
  qemu.backends = {backend_kind::qemu};
  qemu.scratch_disk = [&](std::uint64_t) { return dir / "data"; };
  pb::Vm vm;
  vm.mutable_spec()->set_image("debian");
  vm.mutable_spec()->set_disk_bytes(4096);
  vm.mutable_spec()->set_boots_own_disk(true);
  const auto plan = make_plan(vm, qemu);
  ASSERT_FALSE(plan);
  EXPECT_EQ(plan.error().message, "its disk has no boot code");
}

TEST(launch, a_process_plan_has_its_command_a_clean_environment_and_its_limits) {
  const temp_dir dir;
  auto vm = test::shell_vm(3, "x");
  vm->mutable_spec()->set_vcpus(2);
  vm->mutable_spec()->set_memory_bytes(5);
  auto* variable = vm->mutable_spec()->mutable_process()->add_env();
  variable->set_key("LANG");
  variable->set_value("de");
  const auto plan = make_plan(*vm, context(dir));
  ASSERT_TRUE(plan) << plan.error().message;
  EXPECT_EQ(plan->argv, (std::vector<std::string>{"/bin/sh", "-c", "x"}));
  EXPECT_EQ(std::count(plan->env.begin(), plan->env.end(), "LANG=de"), 1);
  EXPECT_EQ(std::count(plan->env.begin(), plan->env.end(), "LANG=C.UTF-8"), 0);
  EXPECT_EQ(plan->vcpus, 2U);
  EXPECT_EQ(plan->memory_bytes, 5U);
  variable->set_key("A=B");
  EXPECT_EQ(make_plan(*vm, context(dir)).error().code, errc::invalid_argument);
}

TEST(launch, a_nul_byte_in_an_argument_or_variable_is_rejected_and_not_truncated) {
  const temp_dir dir;
  auto vm = test::shell_vm(3, std::string("echo a\0b", 8));
  const auto refused = make_plan(*vm, context(dir));
  ASSERT_FALSE(refused);
  EXPECT_NE(refused.error().message.find("NUL"), std::string::npos);
  vm = test::shell_vm(3, "env");
  auto* variable = vm->mutable_spec()->mutable_process()->add_env();
  variable->set_key("A");
  variable->set_value(std::string("1\0 2", 4));
  EXPECT_EQ(make_plan(*vm, context(dir)).error().code, errc::invalid_argument);
}

TEST(launch, the_disk_format_can_be_read_from_a_plan_of_the_first_release) {
  launch_plan plan;
  plan.argv = {"qemu", "-blockdev", "driver=file,node-name=disk0-file,filename=/d/a,,b.img",
               "-blockdev", "driver=qcow2,node-name=disk0,file=disk0-file"};
  EXPECT_EQ(format_in(plan, "/d/a,b.img"), "qcow2");
  EXPECT_EQ(format_in(plan, "/d/other.img"), "");
  for (auto at : {2, 4}) plan.argv[static_cast<std::size_t>(at)] += ",discard=unmap";
  EXPECT_EQ(format_in(plan, "/d/a,b.img"), "qcow2") << "a plan from a later release";
}

}  // namespace
}  // namespace blixard::vm
