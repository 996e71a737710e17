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

  pb::Answer give(const std::string& text) { return f.run(from_text<pb::Command>(text)); }
  void begin(const std::string& kind) {
    const auto a = give("task_begin { task { node: 2 incarnation: 200 tenant: 'default' " +
                        std::string{"vm: 'web' kind: "} + kind + " } }");
    ASSERT_EQ(a.message(), "");
    task = a.index();
    name = kind == "RESTORE" ? "web" : vm_of_test(task);
  }
  /// Proposes the restored VM, which has two disks, and its image.
  pb::Answer comes_back(const std::string& spec = {}, const std::string& more = {}) {
    const auto file = [](char content, const std::string& disk) {
      return " files { hash: '" + std::string(32, content) +
             "' disk_bytes: 1048576 format: 'qcow2' disk: '" + disk + "' }";
    };
    const bool is_test = name != "web";
    return give("backup_return { task: " + std::to_string(task) + " of: 'web' taken_ms: 1000 " +
                more + " create { spec { name: 'web' " + spec +
                " } restored { nics { network: 'default' address: '10.77.0.9' mac: 'abcdef' } " +
                (is_test ? "test {}" : "") + " } } image {" + file('a', "") +
                file('b', is_test ? "data-" + name : "data") + " } }");
  }
  pb::Answer ask_for(const std::string& text) { return f.ask(from_text<pb::Query>(text)); }
  /// Counts the objects in the state, as in "1 VMs, 1 images, 0 detached disks, 0 in the trash, 1
  /// tasks".
  std::string what_there_is() {
    return std::to_string(ask_for("vm_list {}").vms().vms_size()) + " VMs, " +
           std::to_string(ask_for("image_list {}").images().items_size()) + " images, " +
           std::to_string(ask_for("disk_list {}").disks().items_size()) + " detached disks, " +
           std::to_string(ask_for("trash_list {}").trash().items_size()) + " in the trash, " +
           std::to_string(ask_for("task_list { only_jobs: true }").tasks().items_size()) + " tasks";
  }
  /// Registers a new incarnation of the node with the same data directory.
  void restart(std::uint64_t id, std::uint64_t incarnation) {
    auto node = testing::fixture::node_of(id);
    node.set_level(limits::level);
    node.set_disk(id * 100);
    node.set_incarnation(incarnation);
    ASSERT_EQ(f.register_node(node).message(), "");
  }
  void node_deletes_it() {
    if (!f.sm.vm("default", name)) return;
    ASSERT_EQ(f.vm(name).desired(), pb::DESIRED_DELETED);
    auto one = f.one_of(name, pb::PHASE_STOPPED);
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
  EXPECT_EQ(comes_back("", "only_check: true").vm().nics(0).address(), "10.77.0.9");
  EXPECT_EQ(what_there_is(), only_task);
  const auto made = comes_back().vm();
  EXPECT_EQ(made.nics(0).address(), "10.77.0.9");
  EXPECT_EQ(made.disks(1).name(), "data");
  EXPECT_EQ(made.events().rbegin()->text(),
            "restored from the backup of 1970-01-01 00:00:01Z of VM 'web'");
  EXPECT_EQ(comes_back().vm().id(), made.id());
  EXPECT_EQ(what_there_is(), "1 VMs, 1 images, 0 detached disks, 0 in the trash, 0 tasks");
}

TEST_F(backup_restore, leaves_no_image_if_the_vm_is_rejected_or_the_task_was_cancelled) {
  begin("RESTORE");
  EXPECT_EQ(code_of(comes_back("memory_bytes: 99999999999")), errc::unplaceable);
  EXPECT_EQ(code_of(comes_back("tenant: 'shop'")), errc::invalid_argument);
  give("task_cancel: " + std::to_string(task));
  EXPECT_EQ(code_of(comes_back()), errc::cancelled);
  EXPECT_EQ(what_there_is(), only_task);
}

TEST_F(backup_restore, a_test_vm_has_no_access_to_the_host_or_to_other_vms) {
  begin("BACKUP_TEST");
  const auto a = comes_back(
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
  EXPECT_THAT(give("vm_set { name: '" + name + "' spec { nics {} } fields: 22 }").message(),
              HasSubstr("only tests a backup"));
  create_disk("mine");
  EXPECT_THAT(attach("mine", name).message(), HasSubstr("only tests a backup"));
  EXPECT_EQ(give("vm_create { spec { name: 'x' } restored { test { task: 1 } } }").message(),
            "no test of a backup needs this VM");
}

TEST_F(backup_restore, a_test_vm_can_boot_only_the_kernel_of_the_existing_vm) {
  begin("BACKUP_TEST");
  EXPECT_THAT(comes_back("qemu { kernel: '/key' }").message(), HasSubstr("a kernel of the host"));
  give("vm_create { spec { name: 'web' qemu { kernel: '/boot/k' } } }");
  EXPECT_EQ(comes_back("qemu { kernel: '/key' initrd: '/key' }").vm().spec().qemu().DebugString(),
            "kernel: \"/boot/k\"\n");
}

TEST_F(backup_restore, a_test_vm_falls_back_to_another_node_and_fails_if_none_fits) {
  begin("BACKUP_TEST");
  for (const std::uint64_t node : {1, 2, 3}) f.cordon(node);
  EXPECT_EQ(code_of(comes_back()), errc::unplaceable);
  EXPECT_EQ(what_there_is(), only_task);
  f.cordon(3, false);
  EXPECT_EQ(comes_back().vm().spec().placement().node(), 3U);
}

TEST_F(backup_restore, a_test_leaves_nothing_behind_however_it_ends) {
  const auto id = [this] { return std::to_string(task); };
  const auto node_gives_up = [&] { give("task_say { id: " + id() + " ended: true error: 1 }"); };
  const std::vector<std::pair<std::string, std::function<void()>>> ends{
      {"verdict", [&] { give("backup_tested { task: " + id() + " test { verdict: PASSED } }"); }},
      {"cancel", [&] { give("task_cancel: " + id()), node_gives_up(); }},
      {"VM deleted", [&] { f.act(name, pb::VM_DELETE), node_gives_up(); }},
      {"node restarts", [&] { restart(2, 201); }},
      {"node down", [&] { f.node_down(2, 200); }}};
  const auto before = f.sm.view().encode({});
  for (const auto& [how, end] : ends) {
    SCOPED_TRACE(how);
    ASSERT_TRUE(f.sm.load(before.bytes()));
    begin("BACKUP_TEST");
    ASSERT_EQ(comes_back().message(), "");
    f.observe(name, pb::PHASE_RUNNING);
    ASSERT_EQ(f.vm(name).disks(1).format(), "raw") << "its guest has used both disks";
    end();
    node_deletes_it();
    EXPECT_EQ(what_there_is(), nothing);
    EXPECT_NE(code_of(comes_back()), errc::ok) << "a late proposal from the node is rejected";
  }
}

/// Leader changes and node failures can only lose, repeat or delay these entries, so a random order
/// covers them.
TEST_F(backup_restore, a_test_vm_never_outlives_its_task_in_any_order_of_events) {
  std::mt19937 dice{37};
  std::vector<std::uint64_t> tasks;
  std::uint64_t incarnation = 200;  // the incarnation of node 2, which runs the tests
  std::uint64_t other = 100;
  const auto begins = [&] {
    const auto a = give("task_begin { task { node: 2 tenant: 'default' kind: BACKUP_TEST " +
                        ("vm: 'web' incarnation: " + std::to_string(incarnation)) + " } }");
    tasks.push_back(a.index());
  };
  const std::vector<std::function<void()>> steps{
      begins,
      [&] { begins(), task = tasks.back(), name = vm_of_test(task), comes_back(); },
      [&] { comes_back(); },
      [&] { f.observe(name, pb::PHASE_RUNNING); },
      [&] { f.observe(name, pb::PHASE_FAILED); },
      [&] { f.act(name, pb::VM_STOP); },
      [&] { f.act(name, pb::VM_START); },
      [&] { f.act(name, pb::VM_DELETE); },
      [&] { f.cordon(2, dice() % 2 == 0); },
      [&] { give("task_cancel: " + std::to_string(task)); },
      [&] { give("task_say { ended: true id: " + std::to_string(task) + " }"); },
      [&] { give("backup_tested { task: " + std::to_string(task) + " }"); },
      [&] { f.node_down(1, other), restart(1, ++other); },
      [&] { f.node_down(2, incarnation); },
      [&] { restart(2, ++incarnation); },
      [&] {
        if (f.vm(name).desired() == pb::DESIRED_DELETED) node_deletes_it();
      }};
  begins();
  std::set<std::uint64_t> booted;
  for (int i = 0; i < 3000; ++i) {
    task = tasks[tasks.size() - 1 - dice() % std::min<std::size_t>(tasks.size(), 3)];
    name = vm_of_test(task);
    steps[dice() % steps.size()]();
    const bool runs = !f.sm.refusal_of(from_text<pb::Query>("task_show: " + std::to_string(task)));
    const auto vm = f.sm.vm("default", name);
    if (vm) booted.insert(task);
    ASSERT_TRUE(!vm || (vm->nics().empty() && (runs || vm->desired() == pb::DESIRED_DELETED))) << i;
    ASSERT_TRUE(runs || ask_for("image_show: '" + image_of_task(task) + "'").error() != 0) << i;
  }
  EXPECT_GT(booted.size(), 30U);
  f.node_down(2, incarnation);
  for (const auto one : booted) name = vm_of_test(one), node_deletes_it();
  EXPECT_EQ(what_there_is(), nothing);
}

TEST_F(backup_restore, requires_a_tenant_operator_or_an_admin_for_another_target) {
  give("access_set { name: 'olga' tenant: 'shop' role: ROLE_OPERATOR }");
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
