// Tests a node's condition: a single status derived from the replicated state and from live
// observations of the node.
#include "runtime/state/core/condition.hpp"

#include <gtest/gtest.h>

#include "metrics/catalogue.hpp"
#include "tests/unit/state/helpers.hpp"

namespace blixard::state {
namespace {

using testing::code_of;
using testing::fixture;
using testing::GiB;

struct info {
  pb::NodeState state = pb::NODE_READY;
  bool cordoned = false;
  bool draining = false;
  bool disk_full = false;
  bool read_only = false;
  bool removed = false;
};

pb::Node node_with(const info& f) {
  pb::Node out;
  out.set_id(2);
  out.set_state(f.state);
  out.set_cordoned(f.cordoned);
  out.set_draining(f.draining);
  out.set_disk_full(f.disk_full);
  out.set_read_only(f.read_only);
  out.set_removed(f.removed);
  return out;
}

TEST(condition, is_derived_from_the_state_and_from_observations) {
  const node_observation fine;
  const node_observation gone{.answers = false};
  const struct {
    info state;
    node_observation seen;
    std::string_view is;
  } table[] = {
      {{}, fine, "ready"},
      {{}, gone, "unreachable"},
      {{.state = pb::NODE_DOWN}, gone, "down"},
      {{.state = pb::NODE_DOWN}, fine, "down"},
      {{.state = pb::NODE_JOINING}, fine, "joining"},
      {{.state = pb::NODE_JOINING}, gone, "joining"},
      {{.state = pb::NODE_JOINING}, {.witness = true}, "ready"},
      {{.state = pb::NODE_JOINING}, {.answers = false, .witness = true}, "down"},
      {{.state = pb::NODE_LEFT}, gone, "left"},
      {{.state = pb::NODE_DRAINING, .removed = true}, gone, "leaving"},
      {{.state = pb::NODE_CORDONED, .cordoned = true}, fine, "cordoned"},
      {{.state = pb::NODE_CORDONED, .cordoned = true, .draining = true}, fine, "draining"},
      {{.state = pb::NODE_CORDONED, .cordoned = true, .draining = true}, gone, "unreachable"},
      {{.state = pb::NODE_CORDONED}, fine, "stopping"},
      {{.state = pb::NODE_DISK_FULL, .disk_full = true}, fine, "disk_full"},
      {{.state = pb::NODE_DISK_FULL, .disk_full = true, .read_only = true}, fine, "read_only"},
      {{.state = pb::NODE_DISK_FULL, .disk_full = true}, gone, "unreachable"},
      {{.state = pb::NODE_DISK_FULL, .disk_full = true},
       {.answers = false, .linked = true},
       "disk_full"},
      {{}, {.answers = false, .linked = true}, "unreachable"},
      {{}, {.disk_full = true}, "disk_full"},
      {{}, {.recovering = true}, "recovering"},
      {{}, {.answers = false, .recovering = true}, "unreachable"},
      {{}, {.cut_off = true}, "cut_off"},
  };
  for (const auto& row : table)
    EXPECT_EQ(to_string(condition_of(node_with(row.state), row.seen)), row.is)
        << node_with(row.state).ShortDebugString();
}

TEST(condition, metric_labels_match_the_condition_names) {
  const auto& label = metrics::info(metrics::label::state);
  ASSERT_EQ(label.count, condition_count);
  for (std::size_t i = 0; i < condition_count; ++i)
    EXPECT_EQ(label.values[i], to_string(static_cast<condition>(i)));
}

TEST(condition, an_unreachable_node_is_not_healthy_and_adds_no_capacity) {
  fixture f;
  for (const std::uint64_t id : {1, 2, 3}) f.register_node(id);
  const node_observer observer = [](node_id id) {
    return node_observation{.answers = id == node_id{1}};
  };
  const auto seen = count_nodes(*f.sm.inventory(), observer);
  EXPECT_EQ(seen.healthy, 1U);
  EXPECT_EQ(seen.capacity.vcpus, 8U);
  EXPECT_EQ(seen.nodes[static_cast<std::size_t>(condition::unreachable)], 2U);
  EXPECT_EQ(count_nodes(*f.sm.inventory(), {}).healthy, 3U)
      << "according to the replicated state alone";
}

TEST(condition, a_disk_that_cannot_be_written_has_no_free_space) {
  fixture f;
  f.register_node(1);
  ASSERT_EQ(count_nodes(*f.sm.inventory(), {}).capacity.disk_bytes, 100 * GiB);
  const node_observer observer = [](node_id) { return node_observation{.disk_full = true}; };
  const auto seen = count_nodes(*f.sm.inventory(), observer);
  EXPECT_EQ(seen.capacity.disk_bytes, 0U);
  EXPECT_EQ(seen.capacity.vcpus, 8U);
  EXPECT_EQ(seen.healthy, 0U);
}

TEST(condition, node_list_and_node_show_report_the_same_condition) {
  fixture f;
  for (const std::uint64_t id : {1, 2}) f.register_node(id);
  const node_observer observer = [](node_id id) {
    return node_observation{.answers = id == node_id{1}};
  };
  pb::Query all;
  all.mutable_node_list();
  auto list = f.sm.list(all, {.without_lease = {}, .observer = observer});
  while (list->proceed()) {
  }
  std::string bytes;
  for (const auto& chunk : list->take({})) bytes += chunk.text();
  pb::Answer listed;
  ASSERT_TRUE(listed.ParseFromString(bytes));
  ASSERT_EQ(listed.nodes().nodes_size(), 2);
  EXPECT_EQ(listed.nodes().nodes(0).condition(), "ready");
  EXPECT_EQ(listed.nodes().nodes(1).condition(), "unreachable");
  pb::Query one;
  one.mutable_node_show()->set_id(2);
  auto shown = f.ask(one);
  show_conditions(observer, shown);
  EXPECT_EQ(shown.nodes().nodes(0).condition(), "unreachable");
}

TEST(condition, a_placement_refusal_names_the_condition_and_a_fix) {
  fixture f;
  auto node = fixture::node_of(1);
  node.set_level(limits::level);
  f.register_node(node);
  pb::Command raise_level;
  raise_level.mutable_cluster_level()->set_level(limits::level);
  f.run(raise_level);
  const auto refusal = [&] {
    const auto a = f.create("db");
    EXPECT_EQ(code_of(a), errc::unplaceable);
    return a.decision().rejected(0).reasons(0) + " > " + a.hint();
  };
  pb::Command disk;
  disk.mutable_node_disk()->set_node(1);
  disk.mutable_node_disk()->set_incarnation(1);
  disk.mutable_node_disk()->set_full(true);
  disk.mutable_node_disk()->set_read_only(true);
  f.run(disk);
  EXPECT_EQ(
      refusal(),
      "has a data directory that cannot be written > make the data directory of node 1 writable");
  f.disk_full(1, false);
  pb::Command drain;
  drain.mutable_node_drain()->set_node(1);
  drain.mutable_node_drain()->set_drain(true);
  f.run(drain);
  EXPECT_EQ(refusal(), "is draining > `node undrain 1`");
  drain.mutable_node_drain()->set_drain(false);
  f.run(drain);
  pb::Command lease;
  lease.mutable_node_lease()->set_node(1);
  lease.mutable_node_lease()->set_incarnation(1);
  lease.mutable_node_lease()->set_lease_seconds(60);
  f.run(lease);
  EXPECT_EQ(refusal(), "has announced a short stop > wait until node 1 is back");
}

}  // namespace
}  // namespace blixard::state
