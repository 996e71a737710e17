// Tests which address is dialled for a peer: the one in the cluster state or the advertised one.
#include "runtime/net/transport/peer_address.hpp"

#include <gtest/gtest.h>

namespace blixard::net {
namespace {

const address home = address::loopback(7001);
const address away = address::loopback(7002);
const address third = address::loopback(7003);

peer_address at_home() {
  peer_address a;
  EXPECT_TRUE(a.set_recorded(home, false));
  return a;
}

TEST(peer_address, follows_the_cluster_state_while_the_peer_advertises_nothing) {
  auto a = at_home();
  EXPECT_FALSE(a.set_recorded(home, false));
  a.failed();
  EXPECT_EQ(a.now(), home);
  EXPECT_TRUE(a.set_recorded(away, true))
      << "a new address applies even if the old one still answers";
  EXPECT_EQ(a.now(), away);
}

TEST(peer_address, follows_the_advertised_address_while_the_peer_is_not_connected) {
  auto a = at_home();
  EXPECT_TRUE(a.set_reported(away, false));
  EXPECT_EQ(a.now(), away);
  EXPECT_FALSE(a.set_reported(away, false)) << "the address is already known";
  EXPECT_TRUE(a.set_reported(home, false)) << "the peer returned to its first address";
  EXPECT_EQ(a.now(), home);
}

TEST(peer_address, keeps_an_address_that_works) {
  auto a = at_home();
  EXPECT_FALSE(a.set_reported(away, true));
  EXPECT_EQ(a.now(), home);
  a.failed();
  EXPECT_EQ(a.now(), away);
  // Replaying the log yields an outdated address, which must not replace the working one.
  EXPECT_FALSE(a.set_recorded(third, true));
  EXPECT_EQ(a.now(), away);
  EXPECT_FALSE(a.set_recorded(away, true));
}

TEST(peer_address, alternates_after_each_failed_attempt) {
  auto a = at_home();
  EXPECT_TRUE(a.set_reported(away, false));
  a.failed();
  EXPECT_EQ(a.now(), home);
  a.failed();
  EXPECT_EQ(a.now(), away);
}

}  // namespace
}  // namespace blixard::net
