// Tests the list of the files that `disk recover` can use.
#include "runtime/cli/commands/data/disk_recover.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace blixard::cli {
namespace {

pb::Node node_with_a_found_disk(std::uint64_t id, pb::NodeState state) {
  pb::Node node;
  node.set_id(id);
  node.set_state(state);
  node.add_found()->set_id("0123456789-disks");
  return node;
}

TEST(found_files, those_of_a_node_that_is_down_are_listed_but_do_not_count_as_a_replica) {
  found_files all;
  all.add(node_with_a_found_disk(1, pb::NODE_DOWN));
  EXPECT_THAT(found_text(all.rows(), {}), ::testing::HasSubstr("(node down)"));
  all.add(node_with_a_found_disk(2, pb::NODE_READY));
  const auto rows = all.rows();
  EXPECT_THAT(found_text(rows, {}), ::testing::Not(::testing::HasSubstr("(node down)")));
  EXPECT_THAT(rows.at(0).nodes, ::testing::ElementsAre(1U, 2U));
  EXPECT_EQ(rows.at(0).nodes_up, 1U);
}

}  // namespace
}  // namespace blixard::cli
