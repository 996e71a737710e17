// Tests the list of the files that `disk recover` can use, and its warnings.
#include "runtime/cli/commands/data/disk_recover.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "messages/uuid.hpp"
#include "tests/unit/cli/procedure_fixture.hpp"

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

using disk_recover_test = procedure_test;

TEST_F(disk_recover_test, warns_if_fewer_than_two_replicas_are_on_nodes_that_are_up) {
  for (const std::uint64_t nodes_up : {0U, 1U, 2U}) {
    const auto answer = [&](const request& r) {
      pb::Answer a;
      if (query_of(r).has_vm_list()) a.mutable_vms();
      if (query_of(r).has_disk_list()) a.mutable_disks();
      if (!query_of(r).has_node_list()) return a;
      for (const std::uint64_t id : {1U, 2U})
        *a.mutable_nodes()->add_nodes() =
            node_with_a_found_disk(id, id <= nodes_up ? pb::NODE_READY : pb::NODE_DOWN);
      return a;
    };
    const auto declined = run("disk recover " + uuid_text("0123456789-disks"), answer, false);
    EXPECT_EQ(declined.failure.code, errc::cancelled) << declined.failure.message;
  }
  using ::testing::HasSubstr;
  EXPECT_THAT(questions, ::testing::ElementsAre(HasSubstr("none of its replicas is on a node"),
                                                HasSubstr("only one replica was found"),
                                                ::testing::Not(HasSubstr("on a node"))));
  EXPECT_THAT(questions.back(),
              ::testing::StartsWith(std::string{inv.spec->declares.causes.sentence}));
  EXPECT_THAT(questions.back(), ::testing::EndsWith("Run `disk recover " + inv.args[0] + "`?"));
}

}  // namespace
}  // namespace blixard::cli
