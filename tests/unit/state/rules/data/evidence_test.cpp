// Tests the cluster's record of damage and saved blocks, `disk verify --from` and `disk undo`.
#include <gmock/gmock.h>

#include "messages/domain/levels.hpp"
#include "runtime/state/core/damage.hpp"
#include "runtime/state/rules/cluster/problems.hpp"
#include "tests/unit/state/named_disks.hpp"

namespace blixard::state {
namespace {

using testing::code_of;
using ::testing::HasSubstr;

/// The VM `db` runs on node 1, and has its second replica on node 3.
struct recorded_evidence : testing::named_disks {
  void SetUp() override {
    if (testing::tested_level() < evidence_level) GTEST_SKIP() << "needs a higher feature level";
    named_disks::SetUp();
    create_vm("db", testing::GiB);
    run_in_sync("db");
  }
  pb::Command report_from(std::uint64_t node) {
    pb::Command c;
    c.mutable_copies_change()->set_what(change::DAMAGE);
    c.mutable_copies_change()->set_node(node);
    c.mutable_copies_change()->set_disk_id(disk("db").id());
    return c;
  }
  void report_damage(std::uint64_t node, int blocks) {
    auto c = report_from(node);
    for (int block = 0; block < blocks; ++block) {
      auto& one = *c.mutable_copies_change()->add_damage();
      one.set_block(static_cast<std::uint64_t>(block));
      one.set_damaged(node);
    }
    ASSERT_EQ(code_of(f.run(c)), errc::ok);
  }
  void report_saved(std::uint64_t blocks, std::uint64_t unsaved) {
    auto c = report_from(3);
    auto& set = *c.mutable_copies_change()->add_saved();
    set.set_blocks(blocks);
    set.set_unsaved(unsaved);
    set.set_time_ms(f.clock_ms);
    ASSERT_EQ(code_of(f.run(c)), errc::ok);
  }
  pb::Answer repair(std::uint64_t from) {
    pb::Command c;
    c.mutable_disk_verify()->set_name("db");
    c.mutable_disk_verify()->set_repair(true);
    c.mutable_disk_verify()->set_from(from);
    return f.run(c);
  }
  pb::Answer undo(const std::string& new_name, std::uint32_t set = 1) {
    pb::Command c;
    c.mutable_disk_undo()->set_name("db");
    c.mutable_disk_undo()->set_new_name(new_name);
    c.mutable_disk_undo()->set_set(set);
    return f.run(c);
  }
  std::string problem() {
    return find_problems({f.sm.contents(), {.now_ms = f.clock_ms}}).all["damage/default/db"].text();
  }
};

TEST_F(recorded_evidence, damage_that_a_copy_finds_is_a_problem_and_starts_a_repair) {
  report_damage(2, 1);
  EXPECT_EQ(problem(), "") << "that node has no replica";
  report_damage(1, listed_differences_max);
  EXPECT_THAT(problem(), HasSubstr("differ or cannot be read"));
  EXPECT_TRUE(f.vm("db").verifying().repairs_damage());
  EXPECT_FALSE(disk("db").has_more_differences());
  report_damage(3, 1);
  EXPECT_EQ(disk("db").differences_size(), listed_differences_max);
  EXPECT_TRUE(disk("db").has_more_differences());
}

TEST_F(recorded_evidence,
       damage_that_a_copy_has_repaired_is_a_problem_for_a_day_and_marks_no_replica) {
  auto c = report_from(1);
  c.mutable_copies_change()->mutable_verified()->set_rewritten(2);
  ASSERT_EQ(code_of(f.run(c)), errc::ok);
  EXPECT_FALSE(disk("db").differs());
  EXPECT_EQ(disk("db").differed_index(), 0U) << "a backup in progress would be suspect";
  EXPECT_FALSE(f.vm("db").has_verifying());
  EXPECT_THAT(problem(), HasSubstr("which was repaired"));
  f.clock_ms += 86'400'000;
  EXPECT_EQ(problem(), "");
}

TEST_F(recorded_evidence, an_old_guard_is_not_told_to_repair_from_a_damaged_or_overruled_replica) {
  const auto source = [this](std::uint64_t from) {
    return repair(from).disks().items(0).verifying().repair_from();
  };
  EXPECT_THAT(repair(2).message(), HasSubstr("no usable in-sync replica"));
  EXPECT_EQ(source(0), 1U);
  EXPECT_EQ(source(3), 0U);
  report_damage(1, 1);
  EXPECT_EQ(source(0), 0U);
  EXPECT_EQ(source(1), 1U);
}

TEST_F(recorded_evidence, undo_needs_a_saved_set_an_idle_disk_and_a_free_name) {
  EXPECT_THAT(undo("before").message(), HasSubstr("no saved blocks"));
  report_saved(4, 0);
  EXPECT_THAT(undo("before", 2).message(), HasSubstr("no set 2"));
  EXPECT_THAT(undo("before").hint(), HasSubstr("vm stop db"));
  stop("db");
  EXPECT_EQ(code_of(undo("No Name")), errc::invalid_argument);
  ASSERT_EQ(code_of(undo("before")), errc::ok);
  EXPECT_NE(code_of(undo("before")), errc::ok);
  EXPECT_THAT(in_sync_nodes(disk("before")), ::testing::ElementsAre(3));
  EXPECT_EQ(code_of(attach("before", "db")), errc::invalid_state) << "it has no file yet";
}

TEST_F(recorded_evidence, an_undo_is_a_problem_while_it_cannot_read_its_source) {
  const auto listed = [this] {
    return find_problems({f.sm.contents(), {}}).all["undo/default/before"].text();
  };
  report_saved(4, 0);
  stop("db");
  ASSERT_EQ(code_of(undo("before")), errc::ok);
  EXPECT_EQ(listed(), "");
  f.act("db", pb::VM_START);
  EXPECT_THAT(listed(), HasSubstr("is in use"));
}

TEST_F(recorded_evidence, blocks_that_could_not_be_saved_are_a_problem_for_a_day) {
  report_saved(0, 7);
  EXPECT_THAT(problem(), HasSubstr("than could be saved"));
  f.clock_ms += 86'400'000;
  EXPECT_EQ(problem(), "");
}

}  // namespace
}  // namespace blixard::state
