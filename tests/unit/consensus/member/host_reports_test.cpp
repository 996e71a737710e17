// Tests how long the leader delays the drop of a replica.
#include "runtime/consensus/member/host_reports.hpp"

#include <gtest/gtest.h>

#include "messages/proto.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard::consensus {
namespace {

struct replica_drop : ::testing::Test {
  static constexpr std::uint64_t second_ns = 1'000'000'000;
  static constexpr node_id proposer{2};
  static constexpr node_id replica{3};

  void SetUp() override {
    auto& change = *command.mutable_copies_change();
    change.set_what(pb::CopiesChange::OUT);
    change.set_node(proposer.value());
    change.set_copy(replica.value());
    change.add_stamped(proposer.value());
    hosts.lead(now);
    pass(10, {proposer, replica});
  }
  void pass(int seconds, std::initializer_list<node_id> renewing) {
    for (int i = 0; i < seconds; ++i) {
      now += second_ns;
      for (const auto id : renewing)
        hosts.add({id, 1, now, id == proposer ? report : host_report{}}, now);
      hosts.expire(now);
    }
  }
  int seconds_of_delay() {
    int out = 0;
    for (; out < 100 && hosts.delays(proposer, to_slice(command), now); ++out)
      pass(1, {proposer, replica});
    return out;
  }

  host_reports hosts{second_ns};
  host_report report;
  pb::Command command;
  std::uint64_t now = second_ns;
};

TEST_F(replica_drop, waits_until_the_contact_of_the_proposer_has_been_steady) {
  EXPECT_EQ(seconds_of_delay(), 0);
  pass(3, {replica});
  pass(1, {proposer, replica});
  EXPECT_EQ(seconds_of_delay(), 6);
}

TEST_F(replica_drop, does_not_wait_if_the_host_of_the_replica_is_silent) {
  report.paths.is_unsteady = true;
  pass(2, {proposer});
  EXPECT_EQ(seconds_of_delay(), 0);
}

TEST_F(replica_drop, does_not_wait_if_another_remote_replica_stays) {
  pass(3, {replica});
  command.mutable_copies_change()->add_stamped(4);
  EXPECT_EQ(seconds_of_delay(), 0);
}

TEST_F(replica_drop, waits_for_at_most_15_seconds_unless_the_vms_fail_over) {
  report.paths.is_unsteady = true;
  pass(1, {proposer, replica});
  EXPECT_EQ(seconds_of_delay(), 15);
  EXPECT_FALSE(hosts.withholds_lease_of(proposer));
  hosts.withhold_leases({proposer});
  EXPECT_EQ(seconds_of_delay(), 100);
  EXPECT_TRUE(hosts.withholds_lease_of(proposer));
  report = {};
  pass(1, {proposer, replica});
  EXPECT_FALSE(hosts.withholds_lease_of(proposer));
}

}  // namespace
}  // namespace blixard::consensus
