// Tests what --accept-loss uses and keeps, and the problems and advice around it.
#include "runtime/state/rules/data/rescue.hpp"
#include "runtime/state/placement/replica_placement.hpp"

#include <gmock/gmock.h>

#include <algorithm>

#include "messages/domain/vm_replicas.hpp"
#include "runtime/state/rules/cluster/problems.hpp"
#include "tests/unit/state/named_disks.hpp"

namespace blixard::state {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;

/// The stopped VM "db" and its disk "data" are in sync on `own`, and out of date on `other`.
struct rescues : testing::named_disks {
  void SetUp() override {
    if (testing::tested_level() < std::max(first_level, rescue_level))
      GTEST_SKIP() << "requires a higher feature level";
    for (const std::uint64_t id : {1, 2, 3}) join_node(id, id * 100);
    execute("cluster_level { level: " + std::to_string(first_level) + " }");
    create_vm("db", testing::GiB, 'a', 2);
    create_disk("data");
    attach("data", "db");
    run_in_sync("db");
    own = f.vm("db").node();
    other = disk("db").copies(1).node();
    f.clock_ms = 5'000;
    change_replicas("db", change::OUT, other);
    stop("db");
    before = f.vm("db");
  }
  pb::Answer execute(const std::string& text) {
    return f.run(testing::from_text<pb::Command>(text));
  }
  pb::Answer accept_loss() {
    return execute("vm_action { name: 'db' action: VM_START accept_loss: true }");
  }
  pb::Answer migrate_back() {
    return execute("vm_move { name: 'db' to: " + std::to_string(own) + " }");
  }
  [[nodiscard]] pb::Node record() const { return *f.sm.node(node_id{own}); }
  void come_back() {
    auto node = record();
    node.set_incarnation(node.incarnation() + 1);
    ASSERT_EQ(f.register_node(node).message(), "");
  }
  void lose_file(const std::string& name, std::uint64_t node, std::uint64_t stamps_ago = 0) {
    pb::Command c;
    c.mutable_node_pools()->set_node(node);
    c.mutable_node_pools()->set_incarnation(node * 100);
    auto& replica = *c.mutable_node_pools()->add_replicas();
    replica.set_disk(disk(name).id());
    replica.set_file(pb::FILE_MISSING);
    replica.set_stamp(replica_on(disk(name).copies(), node_id{node})->stamp() - stamps_ago);
    ASSERT_EQ(f.run(c).message(), "");
  }
  void list(const std::string& id, bool is_partial = false) {
    pb::Command c;
    auto& page = *c.mutable_node_disks();
    page.set_node(own);
    page.set_incarnation(record().incarnation());
    page.set_index(record().survey().index());
    page.set_is_last(true);
    page.set_is_partial(is_partial);
    page.add_held()->set_id(id);
    page.mutable_held(0)->set_has_data(true);
    ASSERT_EQ(f.run(c).message(), "");
  }
  void report_leftover(const std::string& id, bool is_renamed = false) {
    pb::Command c;
    c.mutable_node_files()->set_node(own);
    c.mutable_node_files()->set_incarnation(record().incarnation());
    auto& kept = *c.mutable_node_files()->add_kept();
    kept.set_id(id);
    *kept.mutable_found() =
        testing::from_text<pb::FoundDisk>("name: 'db' tenant: 'default' bytes: 9");
    kept.mutable_found()->set_id(id);
    kept.mutable_found()->set_is_foreign(is_renamed);
    ASSERT_EQ(f.run(c).message(), "");
  }
  pb::Answer recover(const std::string& id) {
    pb::Command c;
    c.mutable_disk_recover()->set_id(id);
    return f.run(c);
  }
  std::string fix_of(std::string_view kind) {
    for (const auto found = find_problems({f.sm.contents(), {}});
         const auto& [key, one] : found.all)
      if (one.kind() == kind) return one.fix();
    return {};
  }
  static std::vector<pb::Rescue::Source> sources(const pb::Answer& answer) {
    std::vector<pb::Rescue::Source> out;
    for (const auto& one : answer.rescue().disks()) out.push_back(one.source());
    return out;
  }

  std::uint32_t first_level = rescue_level;
  std::uint64_t own = 0;
  std::uint64_t other = 0;
  pb::Vm before;
};

TEST_F(rescues, a_failure_or_a_stale_report_is_no_loss) {
  lose_file("data", own, 1);
  act("db", pb::VM_START);
  f.observe("db", pb::PHASE_FAILED);
  EXPECT_EQ(fix_of("disk.lost"), "");
  EXPECT_THAT(sources(accept_loss()), ElementsAre(pb::Rescue::CURRENT, pb::Rescue::CURRENT));
  EXPECT_EQ(disk("db").copies(0).stamp(), before.disks(0).copies(0).stamp());
}

TEST_F(rescues, a_complete_older_replica_comes_before_a_partial_current_one) {
  lose_file("data", own);
  EXPECT_EQ(fix_of("disk.lost"), "to start from an older replica, run `vm start db --accept-loss`");
  const auto answer = accept_loss();
  ASSERT_THAT(sources(answer), ElementsAre(pb::Rescue::OLDER, pb::Rescue::OLDER));
  EXPECT_EQ(answer.rescue().disks(0).as_of_ms(), 5'000);
  EXPECT_THAT(answer.rescue().kept_on(), ElementsAre(own));
  EXPECT_EQ(replica_on(f.vm("db"), node_id{own}), nullptr);
  EXPECT_EQ(removals(), 0U);
}

TEST_F(rescues, only_the_missing_disk_becomes_new) {
  lose_file("data", own);
  lose_file("db", other);
  EXPECT_THAT(sources(accept_loss()), ElementsAre(pb::Rescue::CURRENT, pb::Rescue::EMPTY));
  EXPECT_EQ(disk("db").id(), before.disks(0).id());
  EXPECT_NE(disk("data").id(), before.disks(1).id());
}

TEST_F(rescues, a_newer_snapshot_is_advised_and_not_chosen) {
  f.clock_ms = 6'000;
  execute("image_add { node: " + std::to_string(other) + " image { name: 'db@new' files { hash: '" +
          std::string(32, 'h') +
          "' disk_bytes: 1 format: 'raw' } source { vm: 'db' vm_id: 1 } } }");
  lose_file("db", own);
  EXPECT_THAT(fix_of("disk.lost"), HasSubstr("db@new`"));
  EXPECT_THAT(accept_loss().rescue().snapshot(), HasSubstr("db@new"));
  EXPECT_EQ(disk("db").base(), "");
}

TEST_F(rescues, a_node_gets_no_replica_until_it_has_renamed_what_was_given_up) {
  f.node_down(own, own * 100);
  accept_loss();
  f.observe("db", pb::PHASE_RUNNING);
  come_back();
  const auto new_id = record().survey().diverged(0).new_id();
  EXPECT_THAT(migrate_back().message(), HasSubstr("still listing"));
  list(before.disks(0).id());
  EXPECT_THAT(migrate_back().message(), HasSubstr("still listing"));
  list(new_id);
  EXPECT_EQ(migrate_back().message(), "");
}

TEST_F(rescues, a_listing_that_misses_a_pool_does_not_free_the_node) {
  lose_file("data", own);
  accept_loss();
  list({}, true);
  EXPECT_FALSE(record().survey().is_wanted());
  EXPECT_THAT(migrate_back().message(), HasSubstr("still listing"));
}

TEST_F(rescues, a_lost_disk_that_turns_up_is_a_problem_until_it_is_recovered) {
  for (const auto node : {own, other}) f.node_down(node, node * 100);
  accept_loss();
  come_back();
  report_leftover(before.disks(0).id());
  EXPECT_THAT(fix_of("disk.copy_kept"), HasSubstr("run `disk recover 62626262"));
  EXPECT_EQ(recover(before.disks(0).id()).message(), "");
  EXPECT_EQ(disk("db-62626262").id(), before.disks(0).id());
  EXPECT_EQ(fix_of("disk.copy_kept"), "");
}

TEST_F(rescues, a_copy_in_the_directory_of_a_former_node_is_recovered_under_a_new_id) {
  f.node_down(own, own * 100);
  accept_loss();
  const auto node = std::to_string(other);
  execute("node_pools { node: " + node + " incarnation: " + node + "00 pools { found { id: '" +
          before.disks(0).id() + "' name: 'db' tenant: 'default' bytes: 9 } } }");
  EXPECT_THAT(fix_of("disk.copy_kept"), HasSubstr("`disk recover "));
  const auto answer = recover(before.disks(0).id());
  ASSERT_EQ(answer.message(), "");
  const auto renaming = f.sm.node(node_id{other})->survey().diverged(0);
  EXPECT_TRUE(renaming.is_in_former_root());
  EXPECT_EQ(renaming.new_id(), answer.disks().items(0).disk().id());
}

/// The node `own` has been removed while it was down.
struct removed_replicas : rescues {
  removed_replicas() { first_level = limits::level; }
  void change_members(const std::string& op) {
    auto entry = testing::from_text<pb::ConfChange>("changes { op: " + op +
                                                    " node: " + std::to_string(own) + " }");
    entry.set_context(
        testing::from_text<pb::NodeAddress>("address: '127.0.0.1:1' node: " + std::to_string(own))
            .SerializeAsString());
    if (op == "CONF_REMOVE") entry.clear_context();
    f.apply_bytes(entry.SerializeAsString(), entry_kind::conf);
  }
  void remove() {
    f.node_down(own, own * 100);
    change_members("CONF_REMOVE");
  }
  void rejoin() {
    change_members("CONF_LEARNER");
    join_node(own, own * 100);
  }
  /// Lets the node report its old file, rename it, and report it again.
  void find_old_file() {
    report_leftover(before.disks(0).id());
    const auto new_id = record().survey().diverged(0).new_id();
    list(new_id);
    report_leftover(new_id, true);
  }
};

TEST_F(removed_replicas, the_first_advice_is_to_join_again_which_brings_the_disk_back) {
  remove();
  const auto found = find_problems({f.sm.contents(), {.has_tls = true}});
  const auto id = std::to_string(own);
  EXPECT_THAT(
      found.all.at("lost/default/db").fix(),
      ::testing::StartsWith("if the removed host still has its disks, run `node invite --id " + id +
                            "`, then let the host of node " + id + " join again"));
  rejoin();
  EXPECT_EQ(fix_of("disk.lost"), "");
  EXPECT_EQ(act("db", pb::VM_START).vm().node(), own);
}

TEST_F(removed_replicas, a_file_that_was_given_up_is_a_problem_when_its_node_returns) {
  remove();
  ASSERT_EQ(accept_loss().message(), "");
  rejoin();
  find_old_file();
  EXPECT_NE(fix_of("disk.copy_kept"), "");
}

TEST_F(removed_replicas, a_file_that_another_replica_has_replaced_is_kept_but_no_problem) {
  run_in_sync("db");
  stop("db");
  remove();
  const auto vm = f.vm("db");
  ASSERT_EQ(
      execute("copy_place { vm: " + std::to_string(vm.id()) + " drop: " + std::to_string(own) +
              " generation: " + std::to_string(vm.copies_generation()) + " }")
          .message(),
      "");
  rejoin();
  find_old_file();
  EXPECT_EQ(record().kept_size(), 1);
  EXPECT_EQ(record().removals_size(), 0);
  EXPECT_EQ(fix_of("disk.copy_kept"), "");
}

TEST_F(removed_replicas, the_leftover_files_of_a_removed_node_are_not_shown) {
  run_in_sync("db");
  remove();
  auto shown = f.vm("db");
  ASSERT_THAT(shown.traces(), ::testing::Contains(own));
  show_removed_replicas(f.sm.contents().vms_and_nodes.inventory(), shown);
  EXPECT_THAT(shown.traces(), ::testing::IsEmpty());
}

struct earlier_rescues : rescues {
  earlier_rescues() { first_level = rescue_level - 1; }
  void update() { ASSERT_EQ(execute("cluster_level { level: 5 }").message(), ""); }
};

TEST_F(earlier_rescues, a_copy_that_was_kept_under_its_id_is_renamed_after_the_update) {
  f.node_down(own, own * 100);
  accept_loss();
  come_back();
  report_leftover(before.disks(0).id());
  EXPECT_FALSE(record().has_survey());
  update();
  EXPECT_EQ(record().survey().diverged_size(), 1);
  EXPECT_NE(migrate_back().message(), "");
}

TEST_F(earlier_rescues, a_recovered_disk_is_not_deleted_with_the_vm_that_gave_it_up) {
  for (const auto node : {own, other}) f.node_down(node, node * 100);
  accept_loss();
  come_back();
  update();
  report_leftover(before.disks(0).id());
  EXPECT_NE(fix_of("disk.copy_kept"), "");
  EXPECT_EQ(recover(before.disks(0).id()).message(), "");
  EXPECT_THAT(f.vm("db").given_up_files(), ElementsAre(before.disks(1).id()));
}

}  // namespace
}  // namespace blixard::state
