// Tests the confirmation prompt of `trash delete`, and how `disk verify` reports a replica that it
// skipped.
#include "runtime/cli/commands/data/data_safety.hpp"

#include <gmock/gmock.h>

#include "runtime/cli/core/task.hpp"
#include "tests/unit/cli/answers.hpp"

namespace blixard::cli {
namespace {

using ::testing::HasSubstr;

TEST(confirmation, a_person_is_asked_after_a_dry_run_unless_yes_is_given) {
  const auto sends = [](task& work) { return work.start({}).send.at(0).kind; };
  pb::Answer found;
  found.mutable_consequences()->add_destroys("It is lost.");
  const auto bytes = found.SerializeAsString();
  for (const std::string line : {"trash delete db", "disk delete data", "policy clear site",
                                 "snapshot restore web before --discard"}) {
    for (const bool confirmed : {true, false}) {
      task asked(test::command(line), {}, 1000);
      ASSERT_EQ(sends(asked), frame_kind::query) << line;
      EXPECT_THAT(asked.on_reply(std::as_bytes(std::span(bytes)), {}).question,
                  HasSubstr(std::string{asked.shown().spec->declares.causes.sentence} +
                            "\nIt is lost.\nRun `"));
      EXPECT_EQ(asked.on_confirmation(confirmed, {}).send.size(), confirmed ? 1U : 0U);
    }
    task agreed(test::command(line + " --yes"), {}, 1000);
    EXPECT_EQ(sends(agreed), frame_kind::command);
    task program(test::command(line), {}, 1000, caller::program);
    EXPECT_EQ(sends(program), frame_kind::command);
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
