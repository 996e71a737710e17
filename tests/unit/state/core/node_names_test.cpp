// Tests that no two members get one name, and that events keep the names of their time.
#include "runtime/state/core/node_names.hpp"

#include <gmock/gmock.h>

#include <string>

#include "messages/domain/levels.hpp"
#include "tests/unit/state/helpers.hpp"

namespace blixard::state {
namespace {

using testing::from_text;
using ::testing::StartsWith;

struct named_nodes : ::testing::Test {
  void SetUp() override {
    if (testing::tested_level() < node_names_level)
      GTEST_SKIP() << "requires a higher feature level";
    start(1, "alpha");
    f.run(from_text<pb::Command>("cluster_level { level: " + std::to_string(limits::level) + " }"));
  }
  /// Registers a new process of the node, or with `is_update` the last one, and returns its name.
  std::string start(std::uint64_t id, const std::string& name, bool is_update = false) {
    auto node = testing::fixture::node_of(id);
    node.set_level(limits::level);
    node.set_name(name);
    node.set_incarnation(is_update ? f.node(id).incarnation() : ++incarnation);
    EXPECT_EQ(f.register_node(node).message(), "");
    return f.node(id).name();
  }

  testing::fixture f;
  std::uint64_t incarnation = 0;
};

TEST_F(named_nodes, a_name_that_is_taken_gets_the_id_until_a_restart_finds_it_free) {
  EXPECT_EQ(start(2, "alpha"), "alpha-2");
  EXPECT_EQ(start(1, "alpha"), "alpha");
  EXPECT_EQ(start(1, "alpha-3"), "alpha-3");
  EXPECT_EQ(start(2, "alpha", true), "alpha-2");
  EXPECT_EQ(start(2, "alpha"), "alpha");
  EXPECT_EQ(start(3, "alpha"), "node-3");
}

TEST_F(named_nodes, an_event_shows_the_name_that_the_node_had_then) {
  f.cordon(1);
  start(1, "beta");
  f.cordon(1, false);
  const auto events = f.ask(from_text<pb::Query>("event_list { node: 1 }")).events().items();
  ASSERT_GE(events.size(), 2);
  EXPECT_THAT(events.begin()->text(), StartsWith("node alpha"));
  EXPECT_THAT(events.rbegin()->text(), StartsWith("node beta"));
}

TEST_F(named_nodes, the_last_eight_names_are_kept) {
  for (int i = 1; i <= 9; ++i) start(1, "name" + std::to_string(i));
  ASSERT_EQ(f.node(1).former_names_size(), 8);
  EXPECT_EQ(f.node(1).former_names(0).name(), "name1");
}

}  // namespace
}  // namespace blixard::state
