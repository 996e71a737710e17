// What `trash delete` asks, and what `disk verify` says of a copy that was left out.
#include "runtime/cli/commands/data/data_safety.hpp"

#include <gmock/gmock.h>

#include "runtime/cli/core/task.hpp"
#include "tests/unit/cli/answers.hpp"

namespace blixard::cli {
namespace {

using ::testing::HasSubstr;

TEST(trash_delete, asks_a_person_who_has_not_said_yes) {
  for (const bool is_wanted : {true, false}) {
    task asked(test::command("trash delete db"), {}, 1000);
    EXPECT_EQ(asked.start({}).question, "Delete db for good, with its disks?");
    EXPECT_EQ(asked.on_choice(is_wanted, {}).send.size(), is_wanted ? 1U : 0U);
  }
  EXPECT_EQ(task(test::command("trash delete db --yes"), {}, 1000).start({}).send.size(), 1U);
  EXPECT_EQ(task(test::command("trash delete db"), {}, 1000, caller::program).start({}).send.size(),
            1U);
}

TEST(disk_verify, says_when_a_difference_was_found_that_it_has_not_seen_again) {
  pb::NamedDisk disk;
  disk.mutable_verified()->set_node(1);
  auto& copy = *disk.mutable_verified()->add_copies();
  copy.set_node(3);
  copy.set_differing(1);
  copy.set_earlier_node(2);
  copy.set_earlier_ms(1000);
  EXPECT_THAT(verify_text(disk, test::command("disk show db").names()),
              HasSubstr("node 3 differs from node 2 in 1 block of 64 KiB, as found 1970-01-01"));
}

}  // namespace
}  // namespace blixard::cli
