// Tests how a restored state finds the newest replica of each disk, and `disk recover`.
#include "runtime/state/rules/data/survey.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "messages/domain/disk_description.hpp"
#include "messages/domain/newest_replica.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "runtime/state/rules/cluster/recovery.hpp"
#include "tests/unit/state/named_disks.hpp"

namespace blixard::state {
namespace {

using testing::code_of;
using testing::from_text;
using testing::GiB;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using ::testing::SizeIs;

/// The stopped VM "db" has in-sync replicas on `first` and `second`.
struct survey : testing::named_disks {
  void SetUp() override {
    if (testing::tested_level() < 4) GTEST_SKIP() << "requires a higher feature level";
    named_disks::SetUp();
    ASSERT_EQ(create_vm("db", GiB, 'a', 2).message(), "");
    run_in_sync("db");
    stop("db");
    before = f.vm("db");
    first = in_sync_nodes(before.disks(0)).at(0);
    second = in_sync_nodes(before.disks(0)).at(1);
    third = 6 - first - second;
  }
  pb::Answer execute(const std::string& text) { return f.run(from_text<pb::Command>(text)); }
  void restore() {
    f.sm.begin_cluster({.former = cluster_id{9}, .member = node_id{first}});
    for (const std::uint64_t id : {0, 1, 2, 3}) f.node_down(id, id == 0 ? 1 : id * 100);
    for (const std::uint64_t id : {1, 2, 3}) rejoin(id);
  }
  void rejoin(std::uint64_t id) {
    auto change = from_text<pb::ConfChange>("changes { op: CONF_LEARNER }");
    change.mutable_changes(0)->set_node(id);
    change.set_context(from_text<pb::NodeAddress>("address: 'a:1' node: " + std::to_string(id))
                           .SerializeAsString());
    f.apply_bytes(change.SerializeAsString(), entry_kind::conf);
    join_node(id, id * 100 + 1);
  }
  /// Returns a file of the VM's disk that is `newer` generations ahead of the old state.
  pb::HeldDisk file(std::uint64_t newer, const std::string& more = "") const {
    auto out = from_text<pb::HeldDisk>("has_data: true " + more);
    if (out.id().empty()) out.set_id(before.disks(0).id());
    if (out.bytes() == 0) out.set_bytes(GiB);
    out.set_generation(before.copies_generation() + newer);
    return out;
  }
  errc list(std::uint64_t on, const std::vector<pb::HeldDisk>& files,
            const std::string& more = "is_last: true") {
    auto c = from_text<pb::Command>("node_disks { " + more + " }");
    auto& page = *c.mutable_node_disks();
    page.set_node(on);
    page.set_incarnation(node(on).incarnation());
    if (page.index() == 0) page.set_index(node(on).survey().index());
    page.mutable_held()->Add(files.begin(), files.end());
    return code_of(f.run(c));
  }
  void list_unchanged_replicas() {
    for (const auto on : {first, second}) ASSERT_EQ(list(on, {file(0)}), errc::ok);
  }
  /// Returns what the survey waits for, or an empty string if it has ended.
  std::string try_to_end(const std::string& name = "db") {
    execute("survey_end { vm: " + std::to_string(f.vm(name).id()) + " }");
    return is_surveyed(f.vm(name)) ? "waits: " + f.vm(name).reason() : "";
  }
  void plan_rollback() {
    execute("image_add { node: 1 image { name: 'db@good' files { hash: '" + std::string(32, 'h') +
            "' disk_bytes: 1 format: 'raw' disk_id: '" + before.disks(0).id() +
            "' } source { vm: 'db' vm_id: " + std::to_string(before.id()) + " } } }");
    ASSERT_EQ(execute("snapshot_restore { discard: true vm: 'db' image: 'db@good' }").message(),
              "");
    before = f.vm("db");
    ASSERT_TRUE(before.disks(0).has_rollback());
  }
  pb::Node node(std::uint64_t id) const { return *f.sm.node(node_id{id}); }
  std::vector<std::uint64_t> in_sync() { return in_sync_nodes(disk("db")); }

  pb::Vm before;
  std::uint64_t first = 0;
  std::uint64_t second = 0;
  std::uint64_t third = 0;
};

TEST_F(survey, the_newest_file_wins_with_its_size_and_pool_even_on_a_node_that_is_not_listed) {
  restore();
  list_unchanged_replicas();
  list(third, {file(5, "bytes: 3221225472 pool: 'ssd'")},
       "is_last: true pools { name: 'ssd' directory: '/mnt/ssd' }");
  ASSERT_EQ(try_to_end(), "");
  EXPECT_EQ(in_sync(), std::vector{third});
  EXPECT_EQ(disk("db").copies_size(), 3) << "its ancestors are resynchronised";
  EXPECT_EQ(disk("db").bytes(), 3 * GiB);
  EXPECT_EQ(f.vm("db").spec().disk_bytes(), 3 * GiB);
  EXPECT_EQ(disk("db").pool(), "ssd");
  EXPECT_EQ(node(third).pools(node(third).pools_size() - 1).directory(), "/mnt/ssd");
  ASSERT_EQ(act("db", pb::VM_START).message(), "");
  EXPECT_EQ(f.vm("db").node(), third);
}

TEST_F(survey, an_inconsistent_file_never_wins) {
  restore();
  list_unchanged_replicas();
  list(third, {file(5, "condition: INCONSISTENT")});
  ASSERT_EQ(try_to_end(), "");
  EXPECT_THAT(in_sync(), ::testing::ElementsAre(::testing::Ne(third)));
}

TEST_F(survey, a_listed_replica_is_awaited_without_limit_and_another_node_for_a_minute) {
  restore();
  ASSERT_EQ(act("db", pb::VM_START).message(), "");
  list(first, {file(0)});
  f.clock_ms += 10 * other_nodes_timeout_ms;
  EXPECT_THAT(try_to_end(), HasSubstr("waits for node " + std::to_string(second)));
  f.place(f.vm("db").id(), f.vm("db").generation(), first);
  EXPECT_EQ(f.vm("db").node(), 0U);

  list(second, {file(0)});
  f.clock_ms += other_nodes_timeout_ms - 1;
  EXPECT_THAT(try_to_end(), HasSubstr("up to a minute for node " + std::to_string(third)));
  f.clock_ms += 1;
  EXPECT_EQ(try_to_end(), "");
}

TEST_F(survey, a_node_with_an_unavailable_pool_has_not_reported_its_replica) {
  restore();
  list(first, {file(0)});
  list(third, {});
  list(second, {}, "is_last: true is_partial: true");
  EXPECT_THAT(try_to_end(), HasSubstr("waits for node " + std::to_string(second)));
}

TEST_F(survey, a_pool_that_is_not_mounted_cannot_be_accepted_as_lost) {
  if (testing::tested_level() < 5) GTEST_SKIP() << "requires a higher feature level";
  const auto added = execute("pool_add { name: 'ssd' directory: '/mnt' nodes: [1, 2, 3] }");
  const auto report_pools = [&](const std::string& problem) {
    for (const std::uint64_t id : {1, 2, 3})
      EXPECT_EQ(execute("node_pools { node: " + std::to_string(id) +
                        " incarnation: " + std::to_string(node(id).incarnation()) +
                        " pools { size_bytes: 107374182400 } pools { name: 'ssd' added_index: " +
                        std::to_string(added.index()) + " size_bytes: 107374182400 problem: '" +
                        problem + "' } }")
                    .message(),
                "");
  };

  report_pools("");
  auto c = testing::fixture::create_command(
      from_text<pb::VmSpec>("name: 'in-ssd' backend: BACKEND_QEMU desired: DESIRED_STOPPED "
                            "disk_bytes: 1048576 pool: 'ssd'"),
      0);
  c.mutable_vm_create()->set_uuid(std::string(uuid_bytes, 'x'));
  c.mutable_vm_create()->set_disk_id(std::string(uuid_bytes, 'y'));
  ASSERT_EQ(f.run(c).message(), "");
  run_in_sync("in-ssd");
  stop("in-ssd");
  restore();
  report_pools("not mounted");
  for (const std::uint64_t on : {1, 2, 3}) list(on, {}, "is_last: true is_partial: true");
  EXPECT_THAT(execute("vm_action { name: 'in-ssd' action: VM_START accept_loss: true }").message(),
              HasSubstr("only unavailable"));
}

TEST_F(survey, a_page_that_is_repeated_or_belongs_to_another_listing_is_refused) {
  restore();
  EXPECT_EQ(list(first, {file(0)}, "index: 1"), errc::conflict);
  EXPECT_EQ(list(first, {file(0)}, ""), errc::ok);
  EXPECT_EQ(list(first, {file(0)}, ""), errc::conflict);
  EXPECT_EQ(list(first, {}, "is_last: true after: '" + before.disks(0).id() + "'"), errc::ok);
  EXPECT_FALSE(node(first).survey().is_wanted());
}

TEST_F(survey, a_disk_that_no_node_has_is_not_created_again_unless_the_loss_is_accepted) {
  restore();
  for (const std::uint64_t on : {1, 2, 3}) list(on, {});
  act("db", pb::VM_START);
  EXPECT_THAT(try_to_end(), HasSubstr("no node"));
  ASSERT_EQ(execute("vm_action { name: 'db' action: VM_START accept_loss: true }").message(), "");
  EXPECT_NE(f.vm("db").node(), 0U);
}

TEST_F(survey, a_file_from_before_another_recovery_is_kept_although_its_generation_is_lower) {
  restore();
  list(first, {file(recovery_step + 1)});
  list(second, {file(1)});
  list(third, {});
  ASSERT_EQ(try_to_end(), "");
  EXPECT_EQ(disk("db").copies_size(), 1);
  ASSERT_THAT(node(second).survey().diverged(), SizeIs(1));
  EXPECT_NE(node(second).survey().diverged(0).new_id(), before.disks(0).id());
  EXPECT_EQ(removals(), 0U);
}

TEST_F(survey, a_newer_file_that_turns_up_later_is_kept_and_its_node_gets_no_replica_until_then) {
  restore();
  list_unchanged_replicas();
  f.clock_ms += other_nodes_timeout_ms;
  ASSERT_EQ(try_to_end(), "");
  EXPECT_TRUE(may_hold_diverged_file(node(third), f.vm("db"))) << "it has not reported";
  list(third, {file(1)});
  EXPECT_THAT(node(third).survey().diverged(), SizeIs(1));
  EXPECT_TRUE(may_hold_diverged_file(node(third), f.vm("db")));
  list(third, {});
  EXPECT_FALSE(may_hold_diverged_file(node(third), f.vm("db")));
}

TEST_F(survey, a_late_file_is_kept_if_it_has_the_same_generation_or_is_from_another_recovery) {
  for (const bool is_same : {true, false}) {
    const auto saved = f.sm.view().encode({});
    restore();
    list_unchanged_replicas();
    f.clock_ms += other_nodes_timeout_ms;
    ASSERT_EQ(try_to_end(), "");
    list(third, {file(is_same ? 0 : f.vm("db").copies_generation() + recovery_step)});
    EXPECT_THAT(node(third).survey().diverged(), SizeIs(1)) << is_same;
    ASSERT_TRUE(f.sm.load(saved.bytes()));
  }
}

TEST_F(survey, two_recoveries_of_one_state_start_different_histories_even_with_a_wrong_clock) {
  restore();
  list_unchanged_replicas();
  list(third, {});
  const auto saved = f.sm.view().encode({});
  ASSERT_EQ(try_to_end(), "");
  const auto one = f.vm("db").copies_generation();
  ASSERT_TRUE(f.sm.load(saved.bytes()));
  f.clock_ms += 1;
  ASSERT_EQ(try_to_end(), "");
  EXPECT_GE(f.vm("db").copies_generation(), one + recovery_step);
}

TEST_F(survey, a_pool_that_is_added_later_is_searched_too) {
  restore();
  list(first, {});
  const auto on = "node: " + std::to_string(first);
  const auto added = execute("pool_add { name: 'ssd' directory: '/mnt' nodes: [1, 2, 3] }");
  ASSERT_EQ(added.message(), "");
  execute("node_pools { " + on + " incarnation: " + std::to_string(node(first).incarnation()) +
          " pools { name: 'ssd' size_bytes: 9 added_index: " + std::to_string(added.index()) +
          " } }");
  EXPECT_TRUE(node(first).survey().is_wanted());
}

TEST_F(survey, a_missing_disk_can_be_taken_over_from_the_directory_of_a_former_node) {
  restore();
  const auto on = "node: " + std::to_string(third);
  const auto id = "id: '" + before.disks(0).id() + "'";
  const auto added = execute("pool_add { name: 'ssd' directory: '/mnt' nodes: [1, 2, 3] }");
  execute("node_pools { " + on + " incarnation: " + std::to_string(node(third).incarnation()) +
          " pools { name: 'ssd' size_bytes: 9 added_index: " + std::to_string(added.index()) +
          " found { " + id + " } } }");
  ASSERT_EQ(execute("disk_recover { " + id + " }").message(), "");
  EXPECT_THAT(node(third).survey().adopted(), SizeIs(1));
}

TEST_F(survey, an_ancestor_that_turns_up_later_may_be_overwritten) {
  restore();
  for (const auto on : {first, second}) list(on, {file(3)});
  f.clock_ms += other_nodes_timeout_ms;
  ASSERT_EQ(try_to_end(), "");
  list(third, {file(2)});
  EXPECT_THAT(node(third).survey().diverged(), IsEmpty());
}

TEST_F(survey, a_pending_rollback_waits_for_the_owner_unless_a_file_shows_that_it_was_completed) {
  plan_rollback();
  restore();
  list_unchanged_replicas();
  list(third, {}, "");
  f.clock_ms += other_nodes_timeout_ms;
  EXPECT_THAT(try_to_end(), HasSubstr("rollback"));
  list(third, {file(0, "rollback: " + std::to_string(before.disks(0).rollback().index()))});
  ASSERT_EQ(try_to_end(), "");
  EXPECT_EQ(in_sync(), std::vector{third});
  EXPECT_FALSE(disk("db").has_rollback());
}

TEST_F(survey, a_disk_that_has_replaced_the_recorded_one_is_recognised_by_its_description) {
  restore();
  const std::string new_id(uuid_bytes, 'n');
  list(first, {file(0)});
  list(second, {});
  list(third, {file(4, "id: '" + new_id + "' vm: '" + before.uuid() + "'")});
  ASSERT_EQ(try_to_end(), "");
  EXPECT_EQ(disk("db").id(), new_id);
  EXPECT_EQ(in_sync(), std::vector{third});
  EXPECT_EQ(removals(), 0U);
}

TEST_F(survey, a_disk_records_at_most_16_files_and_keeps_the_newest) {
  restore();
  std::vector<pb::HeldDisk> files;
  for (std::uint64_t i = 1; i <= 20; ++i)
    files.push_back(file(21 - i, "id: '" + std::string(uuid_bytes, static_cast<char>('A' + i)) +
                                     "' vm: '" + before.uuid() + "'"));
  list_unchanged_replicas();
  list(third, files);
  EXPECT_THAT(f.vm("db").disks(0).survey().held(), SizeIs(16));
  f.clock_ms += other_nodes_timeout_ms;
  EXPECT_EQ(try_to_end(), "");
  EXPECT_EQ(disk("db").id(), files.front().id());
}

TEST_F(survey, pending_deletions_are_not_repeated) {
  ASSERT_EQ(f.delete_now("db").message(), "");
  report_gone("db");
  ASSERT_NE(removals(), 0U);
  restore();
  EXPECT_EQ(removals(), 0U);
}

TEST_F(survey, no_file_of_a_disk_can_be_deleted_before_its_survey_has_ended) {
  restore();
  const auto id = "id: '" + before.disks(0).id() + "'";
  execute("node_files { node: " + std::to_string(third) + " incarnation: " +
          std::to_string(node(third).incarnation()) + " kept { disk: true " + id + " } }");
  EXPECT_NE(code_of(execute("disk_remove { " + id + " }")), errc::ok);
  EXPECT_EQ(removals(), 0U);
}

// ---------------------------------------------------------------- disk recover

/// Node 1 has found the disk of "shop", a VM like "db" that the cluster does not know.
struct found_disk : survey {
  void SetUp() override {
    survey::SetUp();
    if (IsSkipped()) return;
    described = description_of(before);
    described.set_uuid(std::string(uuid_bytes, 'u'));
    described.mutable_spec()->set_name("shop");
    described.mutable_disks(0)->set_id(id);
  }
  void find(const std::string& description, const std::string& more = "") {
    auto c =
        from_text<pb::Command>("node_files { node: 1 incarnation: 100 kept { disk: true id: '" +
                               id + "' found { bytes: 512 id: '" + id + "' " + more + " } } }");
    c.mutable_node_files()->mutable_kept(0)->mutable_found()->set_description(description);
    ASSERT_EQ(f.run(c).message(), "");
  }
  std::string recover(const std::string& more = "") {
    return execute("disk_recover { id: '" + id + "' " + more + " }").message();
  }

  const std::string id = std::string(uuid_bytes, 'f');
  pb::Vm described;
};

TEST_F(found_disk, its_vm_comes_back_stopped_and_only_once) {
  EXPECT_THAT(recover(), HasSubstr("no node that is up has found"));
  find(described.SerializeAsString());
  ASSERT_EQ(recover(), "");
  EXPECT_EQ(f.vm("shop").desired(), pb::DESIRED_STOPPED);
  EXPECT_EQ(f.vm("shop").uuid(), described.uuid());
  list(1, {file(0, "id: '" + id + "'")});
  ASSERT_EQ(try_to_end("shop"), "");
  EXPECT_EQ(in_sync_nodes(disk("shop")), std::vector<std::uint64_t>{1});
  EXPECT_THAT(recover("name: 'again'"), HasSubstr("belongs to VM 'shop'"));

  act("shop", pb::VM_DELETE);
  report_gone("shop");
  EXPECT_THAT(recover("name: 'again'"), HasSubstr("in the trash"));
}

TEST_F(found_disk, a_name_that_is_taken_a_lock_and_a_damaged_description_are_refused) {
  described.mutable_spec()->set_name("db");
  find(described.SerializeAsString(), "is_locked: true");
  EXPECT_THAT(recover("name: 'other'"), HasSubstr("is in use by a process"));
  find(described.SerializeAsString());
  EXPECT_THAT(recover(), HasSubstr("'db'"));
  described.add_disks()->set_id("short");
  find(described.SerializeAsString());
  EXPECT_THAT(recover("name: 'other'"), HasSubstr("description is damaged"));
  EXPECT_EQ(f.vm("other").id(), 0U);
}

TEST_F(found_disk, its_vm_comes_back_without_an_attached_disk_whose_name_is_taken) {
  if (testing::tested_level() < 5) GTEST_SKIP() << "requires a higher feature level";
  ASSERT_EQ(create_disk("logs").message(), "");
  *described.add_disks() = from_text<pb::Disk>("name: 'logs' id: 'another disk  id'");
  find(described.SerializeAsString());
  ASSERT_EQ(recover(), "");
  EXPECT_EQ(f.vm("shop").disks_size(), 1);
}

TEST_F(found_disk, one_that_was_attached_to_a_known_vm_becomes_a_detached_disk) {
  described = description_of(before);
  *described.add_disks() = from_text<pb::Disk>("name: 'later' id: '" + id + "'");
  find(described.SerializeAsString(), "name: 'db'");
  ASSERT_EQ(recover(), "");
  EXPECT_EQ(disk("later").id(), id);
}

TEST_F(found_disk, one_without_a_readable_description_becomes_a_detached_disk) {
  find("\xff\xff");
  EXPECT_NE(recover("name: 'No Name'"), "");
  ASSERT_EQ(recover("name: 'plain'"), "");
  EXPECT_EQ(disk("plain").id(), id);
  EXPECT_EQ(disk("plain").bytes(), 512U);
}

}  // namespace
}  // namespace blixard::state
