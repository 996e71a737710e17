// Tests rolling disks back in place, replacing them from a backup, and snapshots during a drain.
#include "runtime/state/rules/data/rollback.hpp"
#include "messages/domain/levels.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/rules/cluster/problems.hpp"

#include <gmock/gmock.h>

#include "tests/unit/state/named_disks.hpp"

namespace blixard::state {
namespace {

using testing::from_text;
using ::testing::HasSubstr;

/// The stopped VM "db" has two in-sync replicas, and the snapshot "db@good" is on the third node.
struct in_place : testing::named_disks {
  void SetUp() override {
    if (testing::tested_level() < rollback_level) GTEST_SKIP() << "requires a higher feature level";
    named_disks::SetUp();
    ASSERT_EQ(create_vm("db", testing::GiB, 'a', 2).message(), "");
    run_in_sync("db");
    stop("db");
    before = f.vm("db");
    replicas = in_sync_nodes(before.disks(0));
    third = 6 - replicas.at(0) - replicas.at(1);
    ASSERT_EQ(add_snapshot("db@good", "raw"), "");
  }
  pb::Answer execute(const std::string& text) { return f.run(from_text<pb::Command>(text)); }
  pb::Answer query(const std::string& text) { return f.ask(from_text<pb::Query>(text)); }
  static std::string file_text(char hash, const std::string& more) {
    return "files { hash: '" + std::string(32, hash) + "' disk_bytes: 1 " + more + " }";
  }
  std::string add_snapshot(const std::string& name, const std::string& format) {
    const auto file =
        file_text('h', "format: '" + format + "' mark: 7 disk_id: '" + before.disks(0).id() + "'");
    return execute("image_add { node: " + std::to_string(third) + " image { name: '" + name + "' " +
                   file + " source { vm: 'db' vm_id: " + std::to_string(before.id()) + " } } }")
        .message();
  }
  std::string roll_back(const std::string& image = "db@good") {
    return execute("snapshot_restore { discard: true vm: 'db' image: '" + image + "' }").message();
  }
  void lose_replica_nodes() {
    for (const auto node : replicas) f.node_down(node, node * 100);
  }
  void report_snapshot_on(std::uint64_t node, const std::string& more = "") {
    ASSERT_EQ(execute("image_files { node: " + std::to_string(node) +
                      " incarnation: " + std::to_string(node * 100) + " here: '" +
                      std::string(32, 'h') + "' " + more + " }")
                  .message(),
              "");
  }
  std::uint64_t begin_restore() {
    return execute("task_begin { task { node: " + std::to_string(third) + " incarnation: " +
                   std::to_string(third * 100) + " tenant: 'default' vm: 'db' kind: RESTORE } }")
        .index();
  }
  pb::Answer replace(std::uint64_t task, const std::string& more = "") {
    return execute("backup_return { task: " + std::to_string(task) +
                   " of: 'db' replace { vm: " + std::to_string(before.id()) +
                   " generation: " + std::to_string(before.generation()) + " " + more +
                   " } create { spec { name: 'db' desired: DESIRED_RUNNING vcpus: 3 } } image { " +
                   file_text('r', "format: 'raw'") + " } }");
  }
  [[nodiscard]] bool has_its_disk() const {
    return f.vm("db").disks(0).id() == before.disks(0).id();
  }

  pb::Vm before;
  std::vector<std::uint64_t> replicas;
  std::uint64_t third = 0;
};

TEST_F(in_place, the_replica_that_starts_is_rolled_back_and_the_other_is_resynchronised) {
  ASSERT_EQ(roll_back(), "");
  EXPECT_TRUE(has_its_disk());
  EXPECT_EQ(disk("db").rollback().mark(), testing::tested_level() < kept_states_level ? 7U : 0U);
  EXPECT_EQ(in_sync_nodes(disk("db")), replicas);
  EXPECT_EQ(removals(), 0U);
  EXPECT_THAT(execute("image_delete: 'db@good'").message(), HasSubstr("is in use"));

  act("db", pb::VM_START);
  ASSERT_EQ(change_replicas("db", change::OPEN), errc::ok);
  EXPECT_EQ(in_sync_nodes(disk("db")), std::vector{f.vm("db").node()});
  EXPECT_FALSE(disk("db").has_rollback()) << "a failover must not undo the guest's writes";
  EXPECT_EQ(execute("image_delete: 'db@good'").message(), "");
}

TEST_F(in_place, a_disk_that_moves_to_another_vm_before_its_rollback_is_still_resynchronised) {
  ASSERT_EQ(roll_back(), "");
  ASSERT_EQ(detach("db").message(), "");
  ASSERT_EQ(create_vm("other", 0, 'c').message(), "");
  ASSERT_EQ(attach("db", "other").message(), "");
  act("other", pb::VM_START);
  ASSERT_EQ(change_replicas("other", change::OPEN), errc::ok);
  EXPECT_EQ(in_sync_nodes(disk("db")).size(), 1U);
}

TEST_F(in_place, a_qcow2_image_gives_the_vm_new_disks) {
  ASSERT_EQ(add_snapshot("packed", "qcow2"), "");
  ASSERT_EQ(roll_back(), "");
  ASSERT_EQ(roll_back("packed"), "");
  EXPECT_FALSE(has_its_disk());
  EXPECT_FALSE(disk("db").has_rollback());
  EXPECT_EQ(removals(), testing::tested_level() < rescue_level ? 2U : 0U);
  run_in_sync("db");
  EXPECT_EQ(removals(), 2U);
}

TEST_F(in_place, deleting_a_damaged_image_gives_the_vm_its_former_disks_back) {
  if (testing::tested_level() < rescue_level) GTEST_SKIP() << "requires a higher feature level";
  ASSERT_EQ(add_snapshot("packed", "qcow2"), "");
  ASSERT_EQ(roll_back("packed"), "");
  ASSERT_EQ(roll_back("packed"), "");
  report_snapshot_on(third, "damage { hash: '" + std::string(32, 'h') + "' }");
  ASSERT_EQ(execute("image_delete: 'packed'").message(), "");
  EXPECT_EQ(f.vm("db").disks(0).SerializeAsString(), before.disks(0).SerializeAsString());
}

TEST_F(in_place, a_cancelled_rollback_leaves_the_replicas_their_stamps) {
  if (testing::tested_level() < rescue_level) GTEST_SKIP() << "requires a higher feature level";
  ASSERT_EQ(roll_back(), "");
  report_snapshot_on(third, "damage { hash: '" + std::string(32, 'h') + "' }");
  ASSERT_EQ(execute("image_delete: 'db@good'").message(), "");
  EXPECT_EQ(f.vm("db").disks(0).SerializeAsString(), before.disks(0).SerializeAsString());
}

TEST_F(in_place, deleting_a_damaged_image_gives_a_detached_disk_its_data_back) {
  if (testing::tested_level() < rescue_level) GTEST_SKIP() << "requires a higher feature level";
  ASSERT_EQ(add_snapshot("packed", "qcow2"), "");
  ASSERT_EQ(roll_back(), "");
  ASSERT_EQ(roll_back("packed"), "");
  ASSERT_EQ(detach("db").message(), "");
  report_snapshot_on(third, "damage { hash: '" + std::string(32, 'h') + "' }");
  ASSERT_EQ(execute("image_delete: 'packed'").message(), "");
  EXPECT_EQ(disk("db").id(), before.disks(0).id());
  EXPECT_EQ(disk("db").format(), "raw");
  EXPECT_EQ(in_sync_nodes(disk("db")), replicas);
}

TEST_F(in_place, accept_loss_does_not_promise_the_data_that_a_rollback_will_replace) {
  if (testing::tested_level() < rescue_level) GTEST_SKIP() << "requires a higher feature level";
  ASSERT_EQ(roll_back(), "");
  EXPECT_THAT(execute("vm_action { name: 'db' action: VM_START accept_loss: true }").warnings(),
              ::testing::Contains(HasSubstr("gets the content of its snapshot")));
}

TEST_F(in_place, a_kept_disk_without_a_file_has_no_replica_to_lose) {
  if (testing::tested_level() < rescue_level) GTEST_SKIP() << "requires a higher feature level";
  ASSERT_EQ(execute("vm_create { spec { name: 'new' image: 'db@good' copies: 2 desired: "
                    "DESIRED_RUNNING } }")
                .message(),
            "");
  ASSERT_EQ(act("new", pb::VM_DELETE, true).message(), "");
  ASSERT_EQ(report_gone("new").message(), "");
  ASSERT_EQ(disk("new").copies_size(), 2);
  const auto found = find_problems({f.sm.contents(), {.now_ms = f.clock_ms + 3'600'000}});
  for (const auto& [key, problem] : found.all) EXPECT_NE(problem.name(), "new") << problem.text();
}

TEST_F(in_place, the_vm_starts_from_the_snapshot_if_its_replicas_are_lost_meanwhile) {
  ASSERT_EQ(roll_back(), "");
  lose_replica_nodes();
  ASSERT_EQ(act("db", pb::VM_START).message(), "");
  EXPECT_EQ(f.vm("db").node(), third);
  EXPECT_FALSE(has_its_disk());
  EXPECT_EQ(disk("db").base(), std::string(32, 'h'));
}

TEST_F(in_place, a_pending_rollback_does_not_hold_up_a_drain) {
  ASSERT_EQ(roll_back(), "");
  execute("node_drain { drain: true node: " + std::to_string(before.node()) + " }");
  EXPECT_FALSE(f.node(before.node()).has_drain());
  EXPECT_TRUE(disk("db").copies().empty());
}

TEST_F(in_place, a_drain_waits_until_two_other_nodes_have_its_snapshots) {
  execute("node_drain { drain: true node: " + std::to_string(third) + " }");
  for (const auto node : replicas) {
    ASSERT_TRUE(f.node(third).has_drain());
    EXPECT_EQ(query("task_list {}").tasks().items(0).waiting(0),
              "snapshot db@good is being copied to another node");
    report_snapshot_on(node);
  }
  EXPECT_FALSE(f.node(third).has_drain());
}

TEST_F(in_place, a_snapshot_records_the_replicas_of_its_disk_and_its_space) {
  report_snapshot_on(third, "space { hash: '" + std::string(32, 'h') + "' own_bytes: 9 }");
  const auto image = query("image_show: 'db@good'").images().items(0);
  EXPECT_THAT(image.source().replicas(), ::testing::ElementsAreArray(replicas));
  EXPECT_EQ(image.files(0).own_bytes(), 9U);
  EXPECT_THAT(image.files(0).nodes(), ::testing::ElementsAre(third));
}

TEST_F(in_place, a_replica_starts_even_if_snapshots_have_taken_the_capacity_of_its_pool) {
  for (const std::uint64_t node : {1, 2, 3})
    execute("node_pools { node: " + std::to_string(node) +
            " incarnation: " + std::to_string(node * 100) + " pools { size_bytes: 1048576 } }");
  ASSERT_EQ(create_vm("more", testing::GiB, 'c').message(), "");
  EXPECT_EQ(testing::code_of(act("more", pb::VM_START)), errc::unplaceable);
  f.node_down(before.node(), before.node() * 100);
  EXPECT_EQ(act("db", pb::VM_START).message(), "");
}

TEST_F(in_place, a_backup_replaces_the_disks_once_and_keeps_the_settings) {
  const auto task = begin_restore();
  ASSERT_EQ(replace(task).message(), "");
  const auto after = f.vm("db");
  EXPECT_EQ(after.disks(0).base(), std::string(32, 'r'));
  EXPECT_EQ(after.disks(0).rollback().mark(), 0U);
  EXPECT_EQ(after.spec().vcpus(), before.spec().vcpus());
  EXPECT_EQ(after.desired(), pb::DESIRED_RUNNING);
  EXPECT_EQ(replace(task).message(), "");
  EXPECT_EQ(f.vm("db").generation(), after.generation());
}

TEST_F(in_place, a_backup_replaces_nothing_if_the_vm_has_run_since_its_disks_were_saved) {
  const auto task = begin_restore();
  run_in_sync("db");
  stop("db");
  EXPECT_THAT(replace(task).message(), HasSubstr("was started or changed during the restore"));
  EXPECT_EQ(disk("db").base(), "");
  EXPECT_EQ(query("image_list {}").images().items_size(), 1);
}

TEST_F(in_place, lost_disks_are_replaced_only_with_consent_and_only_if_they_are_lost) {
  const auto task = begin_restore();
  EXPECT_THAT(replace(task, "accept_loss: true").message(), HasSubstr("are not lost"));
  run_in_sync("db");
  lose_replica_nodes();
  before = f.vm("db");
  EXPECT_THAT(replace(task).hint(), HasSubstr("--accept-loss"));
  ASSERT_EQ(replace(task, "accept_loss: true").message(), "");
  EXPECT_EQ(f.vm("db").node(), third);
  EXPECT_FALSE(has_its_disk());
  EXPECT_EQ(removals(), 0U) << "the old disks may come back";
}

TEST_F(in_place, a_disk_that_is_made_from_an_image_is_in_sync_only_where_it_is_made) {
  if (testing::tested_level() < damage_level) GTEST_SKIP() << "requires a higher feature level";
  ASSERT_EQ(detach("db").message(), "");
  ASSERT_EQ(execute("vm_create { spec { name: 'new' image: 'db@good' copies: 2 desired: "
                    "DESIRED_STOPPED } }")
                .message(),
            "");
  ASSERT_EQ(attach("db", "new").message(), "");
  ASSERT_EQ(act("new", pb::VM_START).message(), "");
  ASSERT_EQ(change_replicas("new", pb::CopiesChange::OPEN), errc::ok);
  EXPECT_THAT(in_sync_nodes(f.vm("new").disks(0)), ::testing::ElementsAre(f.vm("new").node()));
}

TEST_F(in_place, the_first_checksum_of_a_file_stays) {
  for (const char first : {'a', 'b'})
    report_snapshot_on(third, "checksums { hash: '" + std::string(32, 'h') + "' checksum: '" +
                                  std::string(32, first) + "' }");
  EXPECT_EQ(query("image_show: 'db@good'").images().items(0).files(0).checksum(),
            std::string(testing::tested_level() < damage_level ? 0 : 32, 'a'));
}

}  // namespace
}  // namespace blixard::state
