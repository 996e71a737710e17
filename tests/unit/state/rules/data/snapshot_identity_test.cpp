// Tests that a rollback distinguishes VMs, disks and images that have had the same name.
#include "runtime/state/rules/data/snapshot_identity.hpp"
#include "messages/domain/levels.hpp"

#include <gmock/gmock.h>

#include "tests/unit/state/named_disks.hpp"

namespace blixard::state {
namespace {

using testing::code_of;
using testing::from_text;
using testing::GiB;
using ::testing::HasSubstr;

struct rollback : testing::named_disks {
  void SetUp() override {
    if (testing::tested_level() < snapshot_identity_level)
      GTEST_SKIP() << "requires a higher feature level";
    named_disks::SetUp();
    ASSERT_EQ(create_vm("db", GiB).message(), "");
  }
  pb::Answer execute(const std::string& text) { return f.run(from_text<pb::Command>(text)); }
  /// Adds a snapshot of all disks of the VM. The hashes of its files start at `hash`.
  void snapshot(const std::string& name, const std::string& of = "db", char hash = 'h') {
    const auto vm = f.vm(of);
    std::string files;
    for (const auto& one : vm.disks())
      files += "files { hash: '" + std::string(32, hash++) +
               "' disk_bytes: 1 format: 'raw' disk: '" + one.name() + "' } ";
    ASSERT_EQ(execute("image_add { node: 1 image { name: '" + name + "' " + files +
                      "source { vm: '" + of + "' vm_id: " + std::to_string(vm.id()) + " } } }")
                  .message(),
              "");
  }
  pb::Answer restore(const std::string& image, const std::string& vm = "db",
                     const std::string& more = "") {
    return execute("snapshot_restore { discard: true vm: '" + vm + "' image: '" + image + "' " +
                   more + " }");
  }
  void clone(const std::string& name, const std::string& image) {
    ASSERT_EQ(execute("vm_create { spec { name: '" + name + "' desired: DESIRED_STOPPED image: '" +
                      image + "' } }")
                  .message(),
              "");
  }
  void add_ledger() {
    ASSERT_EQ(create_disk("ledger").message(), "");
    ASSERT_EQ(attach("ledger", "db").message(), "");
  }
};

TEST_F(rollback, a_missing_snapshot_is_not_called_an_image) {
  EXPECT_EQ(restore("db@nope").message(), "there is no snapshot 'db@nope'");
}

TEST_F(rollback, a_snapshot_shows_the_new_name_of_its_vm) {
  snapshot("db@good");
  act("db", pb::VM_DELETE);
  ASSERT_EQ(execute("vm_undelete { which { name: 'db' } name: 'old-db' force: true }").message(),
            "");
  EXPECT_EQ(f.ask(from_text<pb::Query>("image_list {}")).images().items(0).source().vm(), "old-db");
}

TEST_F(rollback, a_snapshot_of_an_earlier_vm_with_the_same_name_requires_force) {
  snapshot("db@good");
  act("db", pb::VM_DELETE);
  EXPECT_TRUE(f.ask(from_text<pb::Query>("image_list {}")).images().items(0).source().vm_deleted());
  ASSERT_EQ(create_vm("db", GiB, 'c').message(), "");
  const auto disk_id = f.vm("db").disks(0).id();
  for (const char* name : {"db@good", "good"})
    EXPECT_EQ(restore(name).message(),
              "snapshot 'db@good' was taken from an earlier VM called 'db'");
  EXPECT_EQ(f.vm("db").disks(0).id(), disk_id);
  EXPECT_THAT(restore("db@good").hint(), HasSubstr("`vm create db-old --image db@good`"));

  ASSERT_EQ(execute("vm_undelete { which { name: 'db' } name: 'former' }").message(), "");
  EXPECT_THAT(restore("db@good").hint(), HasSubstr("`snapshot restore former db@good`"));
  EXPECT_EQ(restore("db@good", "former").message(), "");
  EXPECT_EQ(restore("db@good", "db", "force: true").message(), "");
}

struct restored_rollback : rollback {
  void SetUp() override {
    if (testing::tested_level() < origin_level) GTEST_SKIP() << "requires a higher feature level";
    rollback::SetUp();
  }
  /// Creates a VM from the snapshot "db@good", as a restore does from a backup of `original`.
  void bring_back(const pb::Vm& original, const std::string& name,
                  const std::string& tenant = "default") {
    auto c = from_text<pb::Command>("vm_create { spec { name: '" + name + "' tenant: '" + tenant +
                                    "' desired: DESIRED_STOPPED image: 'db@good' } }");
    c.mutable_vm_create()->set_uuid(std::string(16, ++uuid_));
    auto& had = *c.mutable_vm_create()->mutable_restored();
    had.set_beside(original.spec().name());
    had.set_uuid(original.uuid());
    if (original.has_origin()) *had.mutable_origin() = original.origin();
    ASSERT_EQ(f.run(c).message(), "");
  }
  /// Returns what the list says about the VM of the snapshot "db@late".
  std::string owner() {
    const auto source = f.ask(from_text<pb::Query>("image_list {}")).images().items(1).source();
    return source.vm() + (source.vm_deleted() ? " deleted" : "") +
           (source.is_of_earlier_vm() ? " earlier" : "");
  }
  pb::Vm take_snapshots() {
    snapshot("db@good");
    snapshot("db@late", "db", 'p');
    return f.vm("db");
  }
  void rename(const std::string& from, const std::string& to) {
    ASSERT_EQ(execute("vm_rename { name: '" + from + "' new_name: '" + to + "' }").message(), "");
  }

  char uuid_ = 'A';
};

TEST_F(restored_rollback, a_renamed_vm_finds_its_snapshots_by_either_name) {
  take_snapshots();
  rename("db", "sql");
  EXPECT_EQ(owner(), "sql");
  for (const char* name : {"db@late", "sql@late", "late"})
    EXPECT_EQ(restore(name, "sql").message(), "");
  EXPECT_THAT(restore("db@late").hint(), HasSubstr("`snapshot restore sql db@late`"));
  ASSERT_EQ(create_vm("db", GiB, 'c').message(), "");
  EXPECT_EQ(owner(), "sql");
  EXPECT_EQ(code_of(restore("db@late")), errc::conflict);

  snapshot("sql@late", "sql", 't');
  rename("sql", "third");
  EXPECT_EQ(code_of(restore("late", "third")), errc::not_found) << "the name is ambiguous";
}

TEST_F(restored_rollback, a_restored_vm_has_its_snapshots_even_if_the_trash_has_its_uuid) {
  add_ledger();
  auto original = take_snapshots();
  act("db", pb::VM_DELETE);
  EXPECT_EQ(owner(), "db deleted");
  for (int round = 0; round < 2; ++round) {
    bring_back(original, "db");
    EXPECT_EQ(owner(), "db");
    EXPECT_EQ(restore("db@late").message(), "");
    original = f.vm("db");
    rename("db", "sql");
    EXPECT_EQ(owner(), "sql");
    f.delete_now("sql");
  }
  ASSERT_EQ(create_vm("db", GiB, 'c').message(), "");
  EXPECT_EQ(owner(), "db deleted earlier");
}

TEST_F(restored_rollback, neither_a_copy_nor_another_tenants_vm_takes_the_snapshots_over) {
  const auto original = take_snapshots();
  f.delete_now("db");
  bring_back(original, "copy");
  bring_back(original, "db", "shop");
  EXPECT_EQ(owner(), "db deleted");
  bring_back(original, "db");
  EXPECT_EQ(owner(), "db");
  rename("db", "sql");
  bring_back(original, "db");
  EXPECT_EQ(owner(), "sql");
}

TEST_F(rollback, a_vm_that_was_created_from_its_namesakes_snapshot_can_return_to_it) {
  snapshot("db@good");
  f.delete_now("db");
  clone("db", "db@good");
  EXPECT_EQ(restore("db@good").message(), "");
}

TEST_F(rollback, a_cluster_wide_name_does_not_hide_the_vms_own_snapshot) {
  ASSERT_EQ(create_vm("web", GiB, 'c').message(), "");
  snapshot("before", "web");
  EXPECT_EQ(restore("before").message(), "");
  snapshot("db@before", "db", 'p');
  EXPECT_THAT(restore("before").hint(), HasSubstr("`snapshot restore db@before`"));
  EXPECT_EQ(restore("db@before").message(), "");
}

TEST_F(rollback, a_new_disk_with_the_name_of_a_snapshots_disk_is_not_overwritten) {
  add_ledger();
  snapshot("db@both");
  for (int i = 0; i < 2; ++i)
    EXPECT_EQ(restore("db@both").message(), "") << "the disk's id changes";
  clone("copy", "db@both");
  EXPECT_EQ(restore("db@both", "copy").message(), "");
  detach("ledger");
  ASSERT_EQ(delete_disk("ledger").message(), "");
  add_ledger();
  const auto refused = restore("db@both");
  EXPECT_EQ(code_of(refused), errc::conflict);
  EXPECT_THAT(refused.hint(), HasSubstr("`disk detach ledger`"));
  EXPECT_EQ(restore("db@both", "db", "force: true").message(), "");
  detach("ledger");
  EXPECT_EQ(restore("db@both").message(), "");
}

TEST_F(rollback, names_the_disks_that_are_left_out_until_they_are_attached_again) {
  add_ledger();
  create_disk("logs");
  attach("logs", "db");
  snapshot("db@all");
  for (const char* name : {"ledger", "logs"}) detach(name);
  ASSERT_EQ(restore("db@all").message(), "");
  EXPECT_EQ(f.vm("db").events().rbegin()->text(), "restored without disk 'ledger', disk 'logs'");
  for (const char* name : {"ledger", "logs"}) attach(name, "db");
  ASSERT_EQ(restore("db@all").message(), "");
  EXPECT_EQ(f.vm("db").events().rbegin()->why().code(), pb::Why::GOES_BACK);
  EXPECT_EQ(disk("ledger").base(), std::string(32, 'i'));
}

TEST_F(rollback, a_restored_disk_outlives_its_vm_but_an_unused_disk_of_a_clone_does_not) {
  add_ledger();
  snapshot("db@all");
  clone("copy", "db@all");
  ASSERT_EQ(restore("db@all").message(), "");
  for (const char* name : {"copy", "db"}) f.act(name, pb::VM_DELETE);
  EXPECT_EQ(disk("ledger").base(), std::string(32, 'i'));
  EXPECT_EQ(create_disk("ledger-copy").message(), "") << "the name is free";
}

TEST_F(rollback, a_lost_disk_is_not_created_from_a_later_image_with_the_same_name) {
  snapshot("golden");
  clone("web", "golden");
  run_in_sync("web");
  ASSERT_EQ(execute("image_delete: 'golden'").message(), "");
  snapshot("golden", "db", 'p');
  for (const auto node : in_sync_nodes(f.vm("web").disks(0))) f.node_down(node, node * 100);
  ASSERT_EQ(execute("vm_action { name: 'web' action: VM_START accept_loss: true }").message(), "");
  EXPECT_EQ(f.vm("web").disks(0).base(), "");
}

}  // namespace
}  // namespace blixard::state
