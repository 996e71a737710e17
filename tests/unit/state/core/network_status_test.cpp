// Claims about who reaches the VMs of a node, in the words of the first releases and as today.
#include "runtime/state/core/network_status.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace blixard::state {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;

TEST(reach, members_of_the_first_levels_say_it_in_words) {
  const std::pair<const char*, node_reach> all[] = {{"routed", {pb::Node::REACH_ALL, true}},
                                                    {"routed (IPv4)", {pb::Node::REACH_ALL, false}},
                                                    {"local", {pb::Node::REACH_HERE, true}},
                                                    {"local (IPv4)", {pb::Node::REACH_HERE, false}},
                                                    {"restricted", {pb::Node::REACH_NONE, false}},
                                                    {"", {pb::Node::REACH_NONE, false}}};
  for (const auto& [word, reach] : all) {
    pb::Node old;
    old.set_network(word);
    EXPECT_EQ(reach_of(old), reach) << word;
    pb::Node now;
    set_reach(now, reach);
    if (*word != '\0') {
      EXPECT_EQ(now.network(), word) << "they read it";
    }
    now.set_network("something else");
    EXPECT_EQ(reach_of(now), reach) << word;
  }
}

TEST(reach, what_is_in_the_way_stands_by_itself_once_all_members_know_that) {
  pb::Node n;
  set_troubles(n, "by VXLAN", {"a VPN is there", "so is a firewall"}, 1);
  EXPECT_EQ(n.network_reason(), "by VXLAN; but a VPN is there; so is a firewall");
  EXPECT_THAT(n.troubles(), IsEmpty()) << "the state is that of the members of level 1";
  EXPECT_THAT(problems_of(n), ElementsAre("a VPN is there; so is a firewall"));

  set_troubles(n, "by VXLAN", {"a VPN is there", "so is a firewall"}, 2);
  EXPECT_EQ(n.network_reason(), "by VXLAN");
  EXPECT_THAT(problems_of(n), ElementsAre("a VPN is there", "so is a firewall"));
  name_problems(n);
  EXPECT_EQ(n.network_reason(), "by VXLAN; but a VPN is there; so is a firewall") << "in answers";

  set_troubles(n, "by VXLAN", {}, 2);
  name_problems(n);
  EXPECT_EQ(n.network_reason(), "by VXLAN");
  EXPECT_THAT(problems_of(n), IsEmpty());
}

}  // namespace
}  // namespace blixard::state
