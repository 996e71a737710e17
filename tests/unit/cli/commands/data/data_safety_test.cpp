// Tests the confirmation prompt of `trash delete`, and how `disk verify` reports a replica that it
// skipped.
#include "runtime/cli/commands/data/data_safety.hpp"

#include <gmock/gmock.h>

#include "runtime/cli/core/task.hpp"
#include "tests/unit/cli/answers.hpp"

namespace blixard::cli {
namespace {

using ::testing::HasSubstr;

TEST(trash_delete, prompts_an_interactive_user_unless_yes_is_given) {
  for (const bool confirmed : {true, false}) {
    task asked(test::command("trash delete db"), {}, 1000);
    EXPECT_EQ(asked.start({}).question, "Delete db permanently, with its disks?");
    EXPECT_EQ(asked.on_confirmation(confirmed, {}).send.size(), confirmed ? 1U : 0U);
  }
  EXPECT_EQ(task(test::command("trash delete db --yes"), {}, 1000).start({}).send.size(), 1U);
  EXPECT_EQ(task(test::command("trash delete db"), {}, 1000, caller::program).start({}).send.size(),
            1U);
}

TEST(confirmation, deleting_a_disk_and_rolling_back_ask_a_person) {
  for (const std::string line : {"disk delete data", "snapshot restore web before --discard"}) {
    task asked(test::command(line), {}, 1000);
    EXPECT_THAT(asked.start({}).question, HasSubstr("?")) << line;
    EXPECT_TRUE(asked.on_confirmation(false, {}).send.empty());
    EXPECT_EQ(task(test::command(line + " --yes"), {}, 1000).start({}).send.size(), 1U);
    EXPECT_EQ(task(test::command(line), {}, 1000, caller::program).start({}).send.size(), 1U);
  }
}

TEST(disk_verify, reports_the_date_of_a_difference_found_by_an_earlier_run) {
  pb::NamedDisk disk;
  disk.mutable_verified()->set_node(1);
  auto& replica = *disk.mutable_verified()->add_copies();
  replica.set_node(3);
  replica.set_differing(1);
  replica.set_earlier_node(2);
  replica.set_earlier_ms(1000);
  EXPECT_THAT(verify_text(disk, test::command("disk show db").names()),
              HasSubstr("node 3 differs from node 2 in 1 block of 64K, detected 1970-01-01"));
}

}  // namespace
}  // namespace blixard::cli
