// Tests the network status of a node (from where its VMs are reachable, and any problems), both in
// the text format of feature levels 0 and 1 and in the structured format.
#include "runtime/state/core/network_status.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace blixard::state {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;

TEST(reach, is_also_stored_as_text_for_members_of_levels_0_and_1) {
  const std::pair<const char*, node_reach> all[] = {{"routed", {pb::Node::REACH_ALL, true}},
                                                    {"routed (IPv4)", {pb::Node::REACH_ALL, false}},
                                                    {"local", {pb::Node::REACH_HERE, true}},
                                                    {"local (IPv4)", {pb::Node::REACH_HERE, false}},
                                                    {"restricted", {pb::Node::REACH_NONE, false}},
                                                    {"", {pb::Node::REACH_NONE, false}}};
  for (const auto& [text, reach] : all) {
    pb::Node old;
    old.set_network(text);
    EXPECT_EQ(reach_of(old), reach) << text;
    pb::Node now;
    set_reach(now, reach);
    if (*text != '\0') {
      EXPECT_EQ(now.network(), text) << "older members read this field";
    }
    now.set_network("something else");
    EXPECT_EQ(reach_of(now), reach) << text;
  }
}

TEST(reach, problems_are_stored_separately_from_level_2) {
  pb::Node n;
  set_network_problems(n, "by VXLAN", {"a VPN is there", "so is a firewall"}, 1);
  EXPECT_EQ(n.network_reason(), "by VXLAN; but a VPN is there; so is a firewall");
  EXPECT_THAT(n.troubles(), IsEmpty()) << "the state must match that of level 1 members";
  EXPECT_THAT(problems_of(n), ElementsAre("a VPN is there; so is a firewall"));

  set_network_problems(n, "by VXLAN", {"a VPN is there", "so is a firewall"}, 2);
  EXPECT_EQ(n.network_reason(), "by VXLAN");
  EXPECT_THAT(problems_of(n), ElementsAre("a VPN is there", "so is a firewall"));
  append_problems_to_reason(n);
  EXPECT_EQ(n.network_reason(), "by VXLAN; but a VPN is there; so is a firewall")
      << "query results append the problems";

  set_network_problems(n, "by VXLAN", {}, 2);
  append_problems_to_reason(n);
  EXPECT_EQ(n.network_reason(), "by VXLAN");
  EXPECT_THAT(problems_of(n), IsEmpty());
}

}  // namespace
}  // namespace blixard::state
