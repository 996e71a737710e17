// Tests the hello frame that opens a connection: its encoding, and how each side validates it.
#include "runtime/net/transport/handshake.hpp"

#include <gtest/gtest.h>

#include "messages/generation.hpp"

namespace blixard::net {
namespace {

hello full() {
  hello h;
  h.role = peer_role::peer;
  h.level = limits::level_min;
  h.chan = channel::bulk;
  h.cluster = cluster_id{0xfeedfacecafebeef};
  h.node = node_id{3};
  h.expected_node = node_id{4};
  h.advertise = "10.0.0.3:7001";
  h.version = "1.2.3";
  h.refusal = errc::overloaded;
  h.refusal_message = "later";
  return h;
}

TEST(handshake, a_hello_round_trips_every_field) {
  const auto f = encode_hello(full());
  EXPECT_EQ(f->header().kind, frame_kind::hello);
  EXPECT_EQ(f->header().cls, priority::critical);
  EXPECT_EQ(decode_hello(f->body().bytes()), full());
  const auto blank = encode_hello(hello{});
  EXPECT_EQ(decode_hello(blank->body().bytes()), hello{});
}

TEST(handshake, every_truncation_of_a_hello_is_refused_or_a_valid_hello) {
  const auto f = encode_hello(full());
  const auto bytes = f->body().bytes();
  for (std::size_t n = 0; n < bytes.size(); ++n) {
    const auto h = decode_hello(bytes.first(n));
    if (h) {
      EXPECT_NE(*h, full());
    }
  }
}

TEST(handshake, a_listener_needs_the_right_hello_certificate_and_key) {
  const local_identity us{node_id{1}, cluster_id{7}};
  const hello theirs{
      .role = peer_role::peer, .cluster = us.cluster, .node = node_id{2}, .level = limits::level};
  const certified right{.as = certified::role::node, .node = node_id{2}};
  const certified other{.as = certified::role::node, .node = node_id{3}};
  EXPECT_FALSE(verify_listener(theirs, us, node_id{2}, nullptr));
  EXPECT_FALSE(verify_listener(theirs, us, node_id{2}, &right));
  EXPECT_FALSE(verify_listener(theirs, us, node_id{3}, &right).value().is_wrong_identity);
  EXPECT_TRUE(verify_listener(theirs, us, node_id{2}, &other).value().is_wrong_identity);
  const auto unknown = verify_listener(theirs, us, node_id{2}, &right, peer_trust::unknown_peer);
  EXPECT_EQ(unknown.value().why.code, errc::unauthenticated);
}

TEST(handshake, unknown_roles_and_channels_are_refused) {
  const unsigned char role_7[] = {0x08, 7};
  const unsigned char channel_9[] = {0x10, 9};
  EXPECT_FALSE(decode_hello(std::as_bytes(std::span{role_7})));
  EXPECT_FALSE(decode_hello(std::as_bytes(std::span{channel_9})));
}

TEST(handshake, an_unknown_error_code_still_counts_as_a_refusal) {
  const unsigned char code_200[] = {0x40, 0xc8, 0x01};
  const auto h = decode_hello(std::as_bytes(std::span{code_200}));
  ASSERT_TRUE(h);
  EXPECT_EQ(h->refusal, errc::internal);
}

TEST(handshake, an_oversized_hello_is_refused) {
  auto h = full();
  h.version.assign(hello_max_bytes, 'v');
  const auto f = encode_hello(h);
  EXPECT_FALSE(decode_hello(f->body().bytes()));
}

struct verdict {
  const char* what;
  peer_role role;
  std::uint64_t theirs, ours;  // cluster ids
  std::uint64_t sender, meant;
  errc expected;
};

TEST(handshake, the_listener_validates_the_dialler) {
  const verdict table[] = {
      {"a member", peer_role::peer, 7, 7, 2, 1, errc::ok},
      {"a node that joins", peer_role::peer, 0, 7, 2, 0, errc::ok},
      {"the listener is joining", peer_role::peer, 7, 0, 2, 1, errc::ok},
      {"a client", peer_role::client, 0, 7, 0, 0, errc::ok},
      {"another cluster", peer_role::peer, 8, 7, 2, 1, errc::permission_denied},
      {"a client of another cluster", peer_role::client, 8, 7, 0, 0, errc::permission_denied},
      {"another node was expected", peer_role::peer, 7, 7, 2, 3, errc::not_found},
      {"no id", peer_role::peer, 7, 7, 0, 1, errc::invalid_argument},
      {"the listener's own id", peer_role::peer, 7, 7, 1, 1, errc::invalid_argument},
  };
  for (const auto& v : table) {
    hello h;
    h.role = v.role;
    h.level = limits::level;
    h.cluster = cluster_id{v.theirs};
    h.node = node_id{v.sender};
    h.expected_node = node_id{v.meant};
    const auto e = check_dialler(h, {node_id{1}, cluster_id{v.ours}});
    EXPECT_EQ(e ? e->code : errc::ok, v.expected) << v.what;
  }
}

TEST(handshake, a_node_from_before_the_previous_release_is_refused_even_during_replay) {
  const local_identity replaying{.self = node_id{1}, .cluster = cluster_id{7}, .level = 0};
  hello h{.role = peer_role::peer, .cluster = cluster_id{7}, .node = node_id{2}};
  h.level = limits::level_min - 1;
  EXPECT_EQ(check_dialler(h, replaying).value_or(error{}).code, errc::unsupported);
  EXPECT_EQ(check_listener(h, replaying, h.node).value_or(error{}).code, errc::unsupported);
  h.level = limits::level_min;
  EXPECT_FALSE(check_dialler(h, replaying));
}

TEST(handshake, only_main_channel_dials_show_that_another_cluster_expects_this_node) {
  hello h;
  h.role = peer_role::peer;
  h.level = limits::level_min;
  h.cluster = cluster_id{std::uint64_t{78} << 40U};
  h.expected_node = node_id{1};
  const local_identity us{node_id{1}, cluster_id{std::uint64_t{77} << 40U}};
  EXPECT_TRUE(expects_us_as_member(h, us));
  for (const auto chan : {channel::bulk, channel::disk}) {
    h.chan = chan;
    EXPECT_FALSE(expects_us_as_member(h, us));
  }
}

TEST(handshake, errors_print_cluster_ids_in_the_usual_format) {
  hello h;
  h.cluster = cluster_id{0xfeedfacecafebeef};
  const auto e = check_dialler(h, {node_id{1}, cluster_id{7}});
  ASSERT_TRUE(e);
  EXPECT_NE(e->message.find("cluster 0000000000000007 "), std::string::npos) << e->message;
  EXPECT_NE(e->message.find("cluster feedfacecafebeef"), std::string::npos) << e->message;
}

TEST(handshake, a_node_from_before_a_recovery_is_told_how_to_rejoin) {
  hello h;
  h.cluster = cluster_id{0xfeedfacecafebeef};
  const auto e = check_dialler(h, {node_id{1}, next_generation(h.cluster, 1)});
  ASSERT_TRUE(e);
  EXPECT_EQ(e->code, errc::permission_denied);
  EXPECT_NE(e->message.find("--join"), std::string::npos)
      << "a hello has no hint, so the message has the advice";
  EXPECT_LT(encode_hello({.refusal = e->code, .refusal_message = e->message})->wire_size(),
            hello_max_bytes);
}

TEST(handshake, a_member_of_a_cluster_replaced_by_a_recovery_gets_a_conflict_error) {
  const cluster_id old{0xfeedfacecafebeef};
  const cluster_id ended[] = {old};
  hello h;
  h.role = peer_role::peer;
  h.level = limits::level_min;
  h.cluster = old;
  h.node = node_id{2};
  const local_identity recovered{node_id{1}, next_generation(old, 1), 0, ended};
  EXPECT_EQ(check_dialler(h, recovered)->code, errc::conflict);
  h.role = peer_role::client;
  EXPECT_EQ(check_dialler(h, recovered)->code, errc::permission_denied)
      << "a client is not a member";
  h.role = peer_role::peer;
  h.level = limits::level_min;
  h.cluster = next_generation(old, 2);
  EXPECT_EQ(check_dialler(h, recovered)->code, errc::permission_denied)
      << "another recovery of the same cluster";
  h.cluster = old;
  const local_identity restored{node_id{1}, next_generation(old, 1)};
  EXPECT_EQ(check_dialler(h, restored)->code, errc::permission_denied)
      << "restoring a backup does not end the old cluster";
}

TEST(handshake, only_the_dialled_member_can_report_that_the_cluster_was_replaced) {
  const cluster_id old{0xfeedfacecafebeef};
  const local_identity us{node_id{2}, old};
  hello h;
  h.refusal = errc::conflict;
  h.node = node_id{1};
  h.cluster = next_generation(old, 1);
  EXPECT_EQ(check_listener(h, us, node_id{1})->code, errc::conflict);
  EXPECT_EQ(check_listener(h, us, node_id{3})->code, errc::permission_denied);
  EXPECT_EQ(check_listener(h, us, node_id{})->code, errc::permission_denied);
  for (const cluster_id other : {old, cluster_id{}, cluster_id{8}}) {
    h.cluster = other;
    EXPECT_EQ(check_listener(h, us, node_id{1})->code, errc::permission_denied);
  }
}

TEST(handshake, the_dialler_validates_the_listener) {
  const local_identity us{node_id{1}, cluster_id{7}};
  hello h;
  h.node = node_id{2};
  h.cluster = cluster_id{7};
  EXPECT_FALSE(check_listener(h, us, node_id{2}));
  EXPECT_FALSE(check_listener(h, us, node_id{}));
  EXPECT_EQ(check_listener(h, us, node_id{3})->code, errc::not_found);
  h.cluster = cluster_id{8};
  EXPECT_EQ(check_listener(h, us, node_id{2})->code, errc::permission_denied);
  h.refusal = errc::overloaded;
  h.refusal_message = "full";
  const auto e = check_listener(h, us, node_id{2});
  EXPECT_EQ(e->code, errc::overloaded);
  EXPECT_EQ(e->message, "full");
}

}  // namespace
}  // namespace blixard::net
