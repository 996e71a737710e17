#include "runtime/net/transport/peer_address.hpp"

#include <gtest/gtest.h>

namespace blixard::net {
namespace {

const address home = address::loopback(7001);
const address away = address::loopback(7002);
const address third = address::loopback(7003);

peer_address at_home() {
  peer_address a;
  EXPECT_TRUE(a.know(home, false));
  return a;
}

TEST(peer_address, is_what_the_state_says_as_long_as_the_peer_says_nothing) {
  auto a = at_home();
  EXPECT_FALSE(a.know(home, false));
  a.failed();
  EXPECT_EQ(a.now(), home);
  EXPECT_TRUE(a.know(away, true)) << "it has moved, whoever still answers at home";
  EXPECT_EQ(a.now(), away);
}

TEST(peer_address, is_what_the_peer_says_while_it_is_not_connected) {
  auto a = at_home();
  EXPECT_TRUE(a.hear(away, false));
  EXPECT_EQ(a.now(), away);
  EXPECT_FALSE(a.hear(away, false)) << "that is known";
  EXPECT_TRUE(a.hear(home, false)) << "it is back";
  EXPECT_EQ(a.now(), home);
}

TEST(peer_address, stays_while_it_works_whatever_is_said) {
  auto a = at_home();
  EXPECT_FALSE(a.hear(away, true));
  EXPECT_EQ(a.now(), home);
  a.failed();
  EXPECT_EQ(a.now(), away);
  // The log is read again, and tells where the peer was in former days.
  EXPECT_FALSE(a.know(third, true));
  EXPECT_EQ(a.now(), away);
  EXPECT_FALSE(a.know(away, true));
}

TEST(peer_address, changes_with_each_attempt_that_fails) {
  auto a = at_home();
  EXPECT_TRUE(a.hear(away, false));
  a.failed();
  EXPECT_EQ(a.now(), home);
  a.failed();
  EXPECT_EQ(a.now(), away);
}

}  // namespace
}  // namespace blixard::net
