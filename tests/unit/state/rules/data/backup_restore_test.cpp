// Tests restoring a VM from a backup target, and restore tests. A restore is atomic. The temporary
// VM of a restore test is isolated and does not outlive its task.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <functional>
#include <random>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "messages/domain/levels.hpp"
#include "messages/domain/restores.hpp"
#include "runtime/state/rules/data/restores.hpp"
#include "runtime/state/tables/required_permissions.hpp"
#include "tests/unit/state/named_disks.hpp"

namespace blixard::state {
namespace {

using testing::code_of;
using testing::from_text;
using ::testing::HasSubstr;

struct backup_restore : testing::named_disks {
  void SetUp() override {
    named_disks::SetUp();
    if (testing::tested_level() < restores_level)
      GTEST_SKIP() << "restoring from a backup target requires a higher feature level";
  }

  pb::Answer run_text(const std::string& text) { return f.run(from_text<pb::Command>(text)); }
  void begin(const std::string& kind) {
    const auto a = run_text("task_begin { task { node: 2 incarnation: 200 tenant: 'default' " +
                            std::string{"vm: 'web' kind: "} + kind + " } }");
    ASSERT_EQ(a.message(), "");
    task = a.index();
    name = kind == "RESTORE" ? "web" : vm_of_test(task);
  }
  /// Proposes the restored VM, which has two disks, and its image.
  pb::Answer restore_vm(const std::string& spec = {}, const std::string& more = {}) {
    const auto file = [](char content, const std::string& disk) {
      return " files { hash: '" + std::string(32, content) +
             "' disk_bytes: 1048576 format: 'qcow2' disk: '" + disk + "' }";
    };
    const bool is_test = name != "web";
    return run_text(
        "backup_return { task: " + std::to_string(task) + " of: 'web' taken_ms: 1000 " + more +
        " create { spec { name: 'web' " + spec +
        " } restored { nics { network: 'default' address: '10.77.0.9' mac: 'abcdef' } " +
        (is_test ? "test {}" : "") + " } } image {" + file('a', "") +
        file('b', is_test ? "data-" + name : "data") + " } }");
  }
  pb::Answer query_text(const std::string& text) { return f.ask(from_text<pb::Query>(text)); }
  /// Counts the objects in the state, as in "1 VMs, 1 images, 0 detached disks, 0 in the trash, 1
  /// tasks".
  std::string object_counts() {
    return std::to_string(query_text("vm_list {}").vms().vms_size()) + " VMs, " +
           std::to_string(query_text("image_list {}").images().items_size()) + " images, " +
           std::to_string(query_text("disk_list {}").disks().items_size()) + " detached disks, " +
           std::to_string(query_text("trash_list {}").trash().items_size()) + " in the trash, " +
           std::to_string(query_text("task_list { only_jobs: true }").tasks().items_size()) +
           " tasks";
  }
  /// Registers a new incarnation of the node with the same data directory.
  void restart(std::uint64_t id, std::uint64_t incarnation) {
    auto node = testing::fixture::node_of(id);
    node.set_level(limits::level);
    node.set_disk(id * 100);
    node.set_incarnation(incarnation);
    ASSERT_EQ(f.register_node(node).message(), "");
  }
  void finish_deletion() {
    if (!f.sm.vm("default", name)) return;
    ASSERT_EQ(f.vm(name).desired(), pb::DESIRED_DELETED);
    auto one = f.vm_report_for(name, pb::PHASE_STOPPED);
    one.set_gone(true);
    f.report(f.vm(name).node(), one);
  }

  std::uint64_t task = 0;
  std::string name;  // name of the restored VM
  const std::string nothing = "0 VMs, 0 images, 0 detached disks, 0 in the trash, 0 tasks";
  const std::string only_task = "0 VMs, 0 images, 0 detached disks, 0 in the trash, 1 tasks";
};

TEST_F(backup_restore, one_idempotent_entry_creates_the_image_and_the_vm_and_ends_the_task) {
  begin("RESTORE");
  EXPECT_EQ(restore_vm("", "only_check: true").vm().nics(0).address(), "10.77.0.9");
  EXPECT_EQ(object_counts(), only_task);
  const auto restored_vm = restore_vm().vm();
  EXPECT_EQ(restored_vm.nics(0).address(), "10.77.0.9");
  EXPECT_EQ(restored_vm.disks(1).name(), "data");
  EXPECT_EQ(restored_vm.events().rbegin()->text(),
            "restored from a backup of VM 'web', taken at 1970-01-01 00:00:01Z");
  EXPECT_EQ(restore_vm().vm().id(), restored_vm.id());
  EXPECT_EQ(object_counts(), "1 VMs, 1 images, 0 detached disks, 0 in the trash, 0 tasks");
}

TEST_F(backup_restore, leaves_no_image_if_the_vm_is_rejected_or_the_task_was_cancelled) {
  begin("RESTORE");
  EXPECT_EQ(code_of(restore_vm("memory_bytes: 99999999999")), errc::unplaceable);
  EXPECT_EQ(code_of(restore_vm("tenant: 'shop'")), errc::invalid_argument);
  run_text("task_cancel: " + std::to_string(task));
  EXPECT_EQ(code_of(restore_vm()), errc::cancelled);
  EXPECT_EQ(object_counts(), only_task);
}

TEST_F(backup_restore, a_test_vm_has_no_access_to_the_host_or_to_other_vms) {
  begin("BACKUP_TEST");
  const auto a = restore_vm(
      "vcpus: 2 copies: 3 labels { key: 'env' value: 'prod' } ports { host: 22 guest: 22 } "
      "publish { host: 80 guest: 80 } nics { network: 'bridge:br0' } priority: 1000 after: 'db' "
      "process { argv: 'true' } qemu { disk_image: '/k' } first_boot { user_data: 'mail' }");
  ASSERT_EQ(a.message(), "");
  auto spec = a.vm().spec();
  for (const auto* field : {"restart", "health", "stop_timeout_seconds", "name", "image"})
    spec.GetReflection()->ClearField(&spec, spec.GetDescriptor()->FindFieldByName(field));
  EXPECT_EQ(spec.ShortDebugString(),
            "tenant: \"default\" vcpus: 2 memory_bytes: 268435456 disk_bytes: 1048576 backend: "
            "BACKEND_QEMU qemu { } placement { node: 2 } priority: 0 copies: 1 attached_bytes: "
            "1048576 first_boot { }");
  EXPECT_EQ(a.vm().nics_size(), 0);
  EXPECT_EQ(a.vm().test().macs(0), "abcdef");
  EXPECT_THAT(run_text("vm_set { name: '" + name + "' spec { nics {} } fields: 22 }").message(),
              HasSubstr("is a temporary VM for a restore test"));
  create_disk("mine");
  EXPECT_THAT(attach("mine", name).message(), HasSubstr("is a temporary VM for a restore test"));
  EXPECT_EQ(run_text("vm_create { spec { name: 'x' } restored { test { task: 1 } } }").message(),
            "this VM does not belong to a running restore test");
}

TEST_F(backup_restore, a_test_vm_can_boot_only_the_kernel_of_the_existing_vm) {
  begin("BACKUP_TEST");
  EXPECT_THAT(restore_vm("qemu { kernel: '/key' }").message(), HasSubstr("a kernel from the host"));
  run_text("vm_create { spec { name: 'web' qemu { kernel: '/boot/k' } } }");
  EXPECT_EQ(restore_vm("qemu { kernel: '/key' initrd: '/key' }").vm().spec().qemu().DebugString(),
            "kernel: \"/boot/k\"\n");
}

TEST_F(backup_restore, a_test_vm_falls_back_to_another_node_and_fails_if_none_fits) {
  begin("BACKUP_TEST");
  for (const std::uint64_t node : {1, 2, 3}) f.cordon(node);
  EXPECT_EQ(code_of(restore_vm()), errc::unplaceable);
  EXPECT_EQ(object_counts(), only_task);
  f.cordon(3, false);
  EXPECT_EQ(restore_vm().vm().spec().placement().node(), 3U);
}

TEST_F(backup_restore, a_test_leaves_nothing_behind_however_it_ends) {
  const auto id = [this] { return std::to_string(task); };
  const auto node_gives_up = [&] {
    run_text("task_say { id: " + id() + " ended: true error: 1 }");
  };
  const std::vector<std::pair<std::string, std::function<void()>>> ends{
      {"verdict",
       [&] { run_text("backup_tested { task: " + id() + " test { verdict: PASSED } }"); }},
      {"cancel", [&] { run_text("task_cancel: " + id()), node_gives_up(); }},
      {"VM deleted", [&] { f.act(name, pb::VM_DELETE), node_gives_up(); }},
      {"node restarts", [&] { restart(2, 201); }},
      {"node down", [&] { f.node_down(2, 200); }}};
  const auto before = f.sm.view().encode({});
  for (const auto& [how, end] : ends) {
    SCOPED_TRACE(how);
    ASSERT_TRUE(f.sm.load(before.bytes()));
    begin("BACKUP_TEST");
    ASSERT_EQ(restore_vm().message(), "");
    f.observe(name, pb::PHASE_RUNNING);
    ASSERT_EQ(f.vm(name).disks(1).format(), "raw") << "its guest has used both disks";
    end();
    finish_deletion();
    EXPECT_EQ(object_counts(), nothing);
    EXPECT_NE(code_of(restore_vm()), errc::ok) << "a late proposal from the node is rejected";
  }
}

/// Leader changes and node failures can only lose, repeat or delay these entries, so a random order
/// covers them.
TEST_F(backup_restore, a_test_vm_never_outlives_its_task_in_any_order_of_events) {
  std::mt19937 generator{37};
  std::vector<std::uint64_t> tasks;
  std::uint64_t incarnation = 200;  // the incarnation of node 2, which runs the tests
  std::uint64_t other = 100;
  const auto begin_test = [&] {
    const auto a = run_text("task_begin { task { node: 2 tenant: 'default' kind: BACKUP_TEST " +
                            ("vm: 'web' incarnation: " + std::to_string(incarnation)) + " } }");
    tasks.push_back(a.index());
  };
  const std::vector<std::function<void()>> steps{
      begin_test,
      [&] { begin_test(), task = tasks.back(), name = vm_of_test(task), restore_vm(); },
      [&] { restore_vm(); },
      [&] { f.observe(name, pb::PHASE_RUNNING); },
      [&] { f.observe(name, pb::PHASE_FAILED); },
      [&] { f.act(name, pb::VM_STOP); },
      [&] { f.act(name, pb::VM_START); },
      [&] { f.act(name, pb::VM_DELETE); },
      [&] { f.cordon(2, generator() % 2 == 0); },
      [&] { run_text("task_cancel: " + std::to_string(task)); },
      [&] { run_text("task_say { ended: true id: " + std::to_string(task) + " }"); },
      [&] { run_text("backup_tested { task: " + std::to_string(task) + " }"); },
      [&] { f.node_down(1, other), restart(1, ++other); },
      [&] { f.node_down(2, incarnation); },
      [&] { restart(2, ++incarnation); },
      [&] {
        if (f.vm(name).desired() == pb::DESIRED_DELETED) finish_deletion();
      }};
  begin_test();
  std::set<std::uint64_t> booted;
  for (int i = 0; i < 3000; ++i) {
    task = tasks[tasks.size() - 1 - generator() % std::min<std::size_t>(tasks.size(), 3)];
    name = vm_of_test(task);
    steps[generator() % steps.size()]();
    const bool task_exists = !f.sm.refusal_of(
        from_text<pb::Query>("who { node: 1 } task_show: " + std::to_string(task)));
    const auto vm = f.sm.vm("default", name);
    if (vm) booted.insert(task);
    ASSERT_TRUE(!vm ||
                (vm->nics().empty() && (task_exists || vm->desired() == pb::DESIRED_DELETED)))
        << i;
    ASSERT_TRUE(task_exists || query_text("image_show: '" + image_of_task(task) + "'").error() != 0)
        << i;
  }
  EXPECT_GT(booted.size(), 30U);
  f.node_down(2, incarnation);
  for (const auto one : booted) name = vm_of_test(one), finish_deletion();
  EXPECT_EQ(object_counts(), nothing);
}

TEST_F(backup_restore, requires_a_tenant_operator_or_an_admin_for_another_target) {
  run_text("access_set { name: 'olga' tenant: 'shop' role: ROLE_OPERATOR }");
  const auto for_olga = [this](const std::string& fetch) {
    const auto q = "who { name: 'olga' } job_start { restore { vm: 'web' " + fetch + " } }";
    return !f.sm.refusal_of(from_text<pb::Query>(q), needs::job_start);
  };
  EXPECT_TRUE(for_olga("tenant: 'shop' restore {}"));
  EXPECT_TRUE(for_olga("tenant: 'shop' test {}"));
  EXPECT_FALSE(for_olga("tenant: 'crm' restore {}"));
  EXPECT_FALSE(for_olga("test {}"));
  EXPECT_FALSE(for_olga("tenant: 'shop' restore {} from { url: '/mnt' }"));
}

}  // namespace
}  // namespace blixard::state
