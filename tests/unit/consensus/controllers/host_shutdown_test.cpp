// Tests what a host's shutdown does to the state, and for how long its node is needed.
#include <gtest/gtest.h>

#include <cstdint>
#include <string>

#include "messages/domain/levels.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/rules/cluster/drains.hpp"
#include "tests/unit/state/named_disks.hpp"

namespace blixard::state::testing {
namespace {

struct a_host_shutdown : named_disks {
  void SetUp() override {
    named_disks::SetUp();
    if (tested_level() < host_shutdown_level) GTEST_SKIP() << "needs feature level 4";
    create_vm("web", GiB, 'a', 2);
    run_in_sync("web");
    home = f.vm("web").node();
    const auto holders = in_sync_nodes(f.vm("web").disks(0));
    holder = holders.at(0) + holders.at(1) - home;
    idle = 6 - home - holder;
  }
  errc report(const std::string& command, std::uint64_t node, const std::string& fields) {
    return code_of(f.run(from_text<pb::Command>(
        command + " { node: " + std::to_string(node) +
        " incarnation: " + std::to_string(f.node(node).incarnation()) + " " + fields + " }")));
  }
  void begin(std::uint64_t node) {
    ASSERT_EQ(report("node_lease", node, "shuts_down: true"), errc::ok);
  }
  void leave(std::uint64_t node) { ASSERT_EQ(report("node_down", node, ""), errc::ok); }
  errc migrate() {
    return code_of(f.run(from_text<pb::Command>(
        "vm_move { name: 'web' cold: true to: " + std::to_string(holder) + " }")));
  }
  [[nodiscard]] stay_for reason_of(std::uint64_t node) const {
    return reason_to_stay(f.sm, node_id{node}, [](node_id /*each*/) {
      node_observation seen;
      seen.answers = seen.votes = true;
      return seen;
    });
  }
  std::uint64_t home = 0;
  std::uint64_t holder = 0;  // of the second replica
  std::uint64_t idle = 0;
};

TEST_F(a_host_shutdown, lets_the_first_node_leave_and_keeps_the_second_for_its_vote) {
  begin(holder);
  leave(holder);
  EXPECT_EQ(reason_of(holder), stay_for::nothing);
  begin(idle);
  leave(idle);
  EXPECT_EQ(reason_of(idle), stay_for::running_guests);
  begin(home);
  EXPECT_EQ(reason_of(idle), stay_for::stopping_guests);
  leave(home);
  for (const auto node : {home, holder, idle}) EXPECT_EQ(reason_of(node), stay_for::nothing);
}

TEST_F(a_host_shutdown, keeps_a_replica_until_a_stopping_guest_has_closed_it) {
  for (const std::uint64_t id : {4, 5}) join_node(id, id * 100);
  begin(home);
  EXPECT_EQ(reason_of(holder), stay_for::stopping_guests);
  EXPECT_EQ(reason_of(idle), stay_for::nothing);
}

TEST_F(a_host_shutdown, cancels_migrations_to_the_node_and_lasts_until_it_registers_again) {
  ASSERT_EQ(migrate(), errc::ok);
  auto node = f.node(holder);
  begin(holder);
  EXPECT_EQ(f.node(holder).lease_seconds(), node.lease_seconds());
  EXPECT_EQ(f.vm("web").move_to(), 0U);
  ASSERT_EQ(report("node_disk", holder, "full: true"), errc::ok);
  ASSERT_EQ(report("node_disk", holder, ""), errc::ok);
  EXPECT_NE(migrate(), errc::ok);
  node.set_incarnation(node.incarnation() + 1);
  ASSERT_EQ(code_of(f.register_node(node)), errc::ok);
  EXPECT_EQ(migrate(), errc::ok);
}

}  // namespace
}  // namespace blixard::state::testing
