// Tests complete transports over loopback, driven by one loop on the test's thread.
#include <gtest/gtest.h>

#include "tests/unit/net/net_fixture.hpp"

namespace blixard::net {
namespace {

using namespace test;

struct two_nodes {
  std::uint32_t ping_interval_ms = 20;
  loop l{};
  node a{l, config(1)};
  node b{l, config(2)};
  [[nodiscard]] transport_config config(std::uint64_t id) const {
    auto c = quick_config(node_id{id});
    c.ping_interval_ms = ping_interval_ms;
    return c;
  }
  void connect_peers() {
    a.net.set_peer(node_id{2}, b.where);
    b.net.set_peer(node_id{1}, a.where);
    ASSERT_TRUE(
        run_until(l, [&] { return a.net.connected(node_id{2}) && b.net.connected(node_id{1}); }));
  }
};

TEST(transport, peers_find_each_other_and_exchange_frames) {
  two_nodes t;
  t.connect_peers();
  ASSERT_TRUE(t.a.net.send_to(node_id{2}, channel::main,
                              make_frame(frame_kind::raft, priority::critical, "vote")));
  ASSERT_TRUE(t.b.net.send_to(node_id{1}, channel::main,
                              make_frame(frame_kind::raft, priority::critical, "granted")));
  ASSERT_TRUE(run_until(t.l, [&] { return t.a.seen.got.size() == 1 && t.b.seen.got.size() == 1; }));
  EXPECT_EQ(t.b.seen.got[0].f->body().text(), "vote");
  EXPECT_EQ(t.b.seen.got[0].from.node, node_id{1});
  EXPECT_EQ(t.b.seen.got[0].from.role, peer_role::peer);
  EXPECT_FALSE(t.b.seen.got[0].from.outgoing);
  EXPECT_EQ(t.a.seen.got[0].f->body().text(), "granted");
}

/// Connects a client and returns the node's refusal message, which is empty if the client is
/// accepted.
std::string refusal_for_client(loop& l, const node& n) {
  raw_socket client{n.where};
  client.send_bytes(client_hello());
  if (!run_until(l, [&] { return !client.frames().empty(); })) return "nothing";
  const auto theirs = decode_hello(client.frames()[0]->body().bytes());
  return theirs ? theirs->refusal_message : "no hello";
}

TEST(transport, a_lone_node_that_another_cluster_expects_as_a_member_refuses_clients) {
  loop l;
  auto other = quick_config(node_id{2});
  other.cluster = cluster_id{std::uint64_t{78} << 40U};
  node alone{l, 1};
  node member{l, other};
  EXPECT_EQ(refusal_for_client(l, alone), "");
  member.net.set_peer(node_id{1}, alone.where);
  ASSERT_TRUE(run_until(l, [&] { return static_cast<bool>(alone.net.expected_by_cluster()); }));
  EXPECT_EQ(alone.net.expected_by_cluster(), other.cluster);
  EXPECT_NE(refusal_for_client(l, alone).find("only member of a different cluster"),
            std::string::npos);
  EXPECT_EQ(alone.seen.incoming_refusals.size(), 1U) << "the mismatch is reported once";
  EXPECT_EQ(refusal_for_client(l, member), "") << "the other cluster keeps serving clients";
  alone.net.set_peer(node_id{3}, member.where);
  EXPECT_EQ(refusal_for_client(l, alone), "") << "a node with a peer serves clients again";
}

TEST(transport, an_answer_goes_back_to_the_client_that_asked) {
  loop l;
  node a{l, 1};
  a.seen.on_each = [&](const connection_info& from, const frame_ptr& f) {
    ASSERT_TRUE(a.net.send(
        from.id, make_frame(frame_kind::answer, priority::normal, f->body(), f->header().request)));
  };
  raw_socket client{a.where};
  client.send_bytes(client_hello());
  client.send_bytes(
      wire(*make_frame(frame_kind::query, priority::normal, "ping?", request_id{41})));
  ASSERT_TRUE(run_until(l, [&] { return client.frames().size() == 2; }));
  const auto received = client.frames();
  EXPECT_EQ(received[0]->header().kind, frame_kind::hello);
  const auto theirs = decode_hello(received[0]->body().bytes());
  ASSERT_TRUE(theirs);
  EXPECT_EQ(theirs->node, node_id{1});
  EXPECT_EQ(theirs->cluster, cluster_id{77});
  EXPECT_EQ(theirs->refusal, errc::ok);
  EXPECT_EQ(received[1]->header().request, request_id{41});
  EXPECT_EQ(received[1]->body().text(), "ping?");
}

TEST(transport, all_frames_of_one_read_come_in_one_call) {
  two_nodes t{.ping_interval_ms = 60'000};
  t.connect_peers();
  for (int i = 0; i < 50; ++i)
    ASSERT_TRUE(t.a.net.send_to(node_id{2}, channel::main,
                                make_frame(frame_kind::raft, priority::high, pattern(100))));
  const auto writes = t.a.net.counters().writes.get();
  ASSERT_TRUE(run_until(t.l, [&] { return t.b.seen.got.size() == 50; }));
  EXPECT_EQ(t.b.seen.calls, 1);
  EXPECT_EQ(t.a.net.counters().writes.get(), writes + 1);
}

TEST(transport, bulk_has_its_own_connection_dialled_by_the_first_frame) {
  two_nodes t;
  t.connect_peers();
  const auto dialled = t.a.net.counters().dialled.get();
  ASSERT_TRUE(t.a.net.send_to(node_id{2}, channel::bulk,
                              make_frame(frame_kind::raft, priority::low, pattern(300'000))));
  ASSERT_TRUE(run_until(t.l, [&] { return t.b.seen.got.size() == 1; }));
  EXPECT_EQ(t.b.seen.got[0].from.chan, channel::bulk);
  EXPECT_EQ(t.b.seen.got[0].f->body().text(), pattern(300'000));
  EXPECT_EQ(t.a.net.counters().dialled.get(), dialled + 1);
}

TEST(transport, an_idle_bulk_connection_is_closed_and_comes_back_when_needed) {
  loop l;
  auto c = quick_config(node_id{1});
  c.bulk_idle_ms = 30;
  node a{l, c};
  node b{l, 2};
  a.net.set_peer(node_id{2}, b.where);
  ASSERT_TRUE(run_until(l, [&] { return a.net.connected(node_id{2}); }));
  const auto f = make_frame(frame_kind::raft, priority::low, "chunk");
  ASSERT_TRUE(a.net.send_to(node_id{2}, channel::bulk, f));
  ASSERT_TRUE(run_until(l, [&] { return a.closed(close_reason::idle) == 1; }));
  EXPECT_TRUE(a.net.connected(node_id{2}));
  ASSERT_TRUE(a.net.send_to(node_id{2}, channel::bulk, f));
  ASSERT_TRUE(run_until(l, [&] { return b.seen.got.size() == 2; }));
}

TEST(transport, a_lost_connection_is_dialled_again) {
  two_nodes t;
  t.connect_peers();
  t.b.net.close(t.b.seen.connected.back().id);
  for (const auto& c : t.b.seen.connected) t.b.net.close(c.id);
  ASSERT_TRUE(run_until(t.l, [&] { return !t.a.net.connected(node_id{2}); }));
  ASSERT_TRUE(run_until(
      t.l, [&] { return t.a.net.connected(node_id{2}) && t.b.net.connected(node_id{1}); }));
  EXPECT_TRUE(t.a.seen.unreachable.empty()) << "a lost connection is not reported as unreachable";
}

TEST(transport, a_peer_that_starts_later_is_found) {
  loop l;
  node a{l, 1};
  auto later = std::make_unique<node>(l, 2);
  const auto where = later->where;
  later.reset();
  a.net.set_peer(node_id{2}, where);
  ASSERT_TRUE(run_until(l, [&] { return a.closed(close_reason::connect_failed) >= 3; }));
  ASSERT_EQ(a.seen.unreachable.size(), 1u) << "reported once, not on every attempt";
  EXPECT_EQ(a.seen.unreachable[0], (std::pair{node_id{2}, where}));
  EXPECT_FALSE(
      a.net.send_to(node_id{2}, channel::main, make_frame(frame_kind::raft, priority::high, "x")) &&
      a.net.connected(node_id{2}));
  auto c = quick_config(node_id{2});
  c.bind = where;
  node b{l, c};
  ASSERT_TRUE(run_until(l, [&] { return a.net.connected(node_id{2}); }));
}

TEST(transport, a_moved_peer_is_dialled_at_its_new_address) {
  two_nodes t;
  t.connect_peers();
  node moved{t.l, 2};
  t.a.net.set_peer(node_id{2}, moved.where);
  ASSERT_TRUE(run_until(t.l, [&] { return t.a.net.connected(node_id{2}); }));
  EXPECT_EQ(t.a.net.status(node_id{2})->where, moved.where);
  ASSERT_TRUE(t.a.net.send_to(node_id{2}, channel::main,
                              make_frame(frame_kind::raft, priority::high, "here")));
  ASSERT_TRUE(run_until(t.l, [&] { return moved.seen.got.size() == 1; }));
}

/// Returns an address on which nothing listens.
address unused_address(loop& l) { return node{l, 9}.where; }

TEST(transport, a_peer_that_connects_with_a_new_address_is_dialled_there) {
  loop l;
  node a{l, 1};
  a.net.set_peer(node_id{2}, unused_address(l));  // an outdated address
  ASSERT_TRUE(run_until(l, [&] { return a.closed(close_reason::connect_failed) >= 1; }));
  node moved{l, 2};
  moved.net.set_peer(node_id{1}, a.where);
  ASSERT_TRUE(run_until(l, [&] { return a.net.connected(node_id{2}); }));
  EXPECT_EQ(a.net.status(node_id{2})->where, moved.where);
  // An outdated address from the log does not break the connection.
  a.net.set_peer(node_id{2}, unused_address(l));
  EXPECT_TRUE(a.net.connected(node_id{2}));
}

TEST(transport, a_peer_is_dialled_at_an_address_discovered_elsewhere) {
  loop l;
  node a{l, 1};
  node b{l, 2};
  a.net.add_address_hint(node_id{2}, b.where);
  EXPECT_FALSE(a.net.status(node_id{2})) << "addresses of non-members are ignored";
  a.net.set_peer(node_id{2}, unused_address(l));
  a.net.add_address_hint(node_id{2}, b.where);
  ASSERT_TRUE(run_until(l, [&] { return a.net.connected(node_id{2}); }));
}

TEST(transport, a_peer_that_advertises_a_wrong_address_is_reached_at_the_right_one) {
  loop l;
  node a{l, 1};
  node other{l, 3};
  auto c = quick_config(node_id{2});
  c.advertise = other.where.to_string();
  node b{l, c};
  a.net.set_peer(node_id{2}, unused_address(l));
  b.net.set_peer(node_id{1}, a.where);
  ASSERT_TRUE(run_until(l, [&] { return !a.seen.refusals.empty(); }))
      << "node 3 listens at the advertised address";
  a.net.set_peer(node_id{2}, b.where);
  ASSERT_TRUE(run_until(l, [&] { return a.net.connected(node_id{2}); }));
  EXPECT_EQ(a.net.status(node_id{2})->where, b.where);
}

TEST(transport, a_dial_override_beats_the_known_address_and_survives_removal) {
  loop l;
  node a{l, 1};
  node proxy{l, 2};
  node real{l, 2};
  a.net.set_dial_override(node_id{2}, proxy.where);
  a.net.set_peer(node_id{2}, real.where);
  ASSERT_TRUE(run_until(l, [&] { return a.net.connected(node_id{2}); }));
  EXPECT_EQ(proxy.seen.connected.size(), 1u);
  a.net.remove_peer(node_id{2});
  EXPECT_FALSE(a.net.connected(node_id{2}));
  EXPECT_FALSE(a.net.status(node_id{2}));
  a.net.set_peer(node_id{2}, real.where);
  ASSERT_TRUE(run_until(l, [&] { return a.net.connected(node_id{2}); }));
  EXPECT_EQ(proxy.seen.connected.size(), 2u);
  EXPECT_TRUE(real.seen.connected.empty());
}

TEST(transport, a_removed_peer_takes_no_frames_and_is_not_dialled_again) {
  two_nodes t;
  t.connect_peers();
  t.a.net.remove_peer(node_id{2});
  const auto dialled = t.a.net.counters().dialled.get();
  EXPECT_FALSE(t.a.net.send_to(node_id{2}, channel::main,
                               make_frame(frame_kind::raft, priority::high, "x")));
  EXPECT_EQ(t.a.net.counters().of(priority::high).dropped_frames.get(), 1u);
  run_for(t.l, 60 * ms);
  EXPECT_EQ(t.a.net.counters().dialled.get(), dialled);
  ASSERT_FALSE(t.a.seen.disconnected.empty());
  EXPECT_EQ(t.a.seen.disconnected[0].second, close_reason::replaced);
}

TEST(transport, pings_measure_the_round_trip_and_are_not_passed_to_the_handler) {
  two_nodes t;
  t.connect_peers();
  const auto before = t.a.net.counters().of(priority::critical).received_frames.get();
  ASSERT_TRUE(run_until(t.l, [&] {
    return t.a.net.counters().of(priority::critical).received_frames.get() >= before + 4;
  }));
  const auto s = t.a.net.status(node_id{2});
  ASSERT_TRUE(s);
  EXPECT_TRUE(s->connected);
  EXPECT_GT(s->rtt_us, 0u);
  EXPECT_EQ(t.a.seen.calls + t.b.seen.calls, 0);
}

TEST(transport, with_many_peers_only_a_connection_in_use_is_pinged_at_every_tick) {
  loop l;
  node a{l, 1};
  node used{l, 2};
  node idle{l, 3};
  a.net.set_peer(node_id{2}, used.where);
  a.net.set_peer(node_id{3}, idle.where);
  const auto unused_address = node{l, 4}.where;
  for (std::uint64_t id = 4; id < 130; ++id) a.net.set_peer(node_id{id}, unused_address);
  const auto pings_at = [](const node& n) {
    return n.net.counters().of(priority::critical).received_frames.get();
  };
  // A late reply makes an idle connection count as used, so wait for a period without one.
  std::uint64_t idle_pings = 0;
  std::uint64_t used_pings_before = 0;
  EXPECT_TRUE(run_until(l, [&] {
    (void)a.net.send_to(node_id{2}, channel::main, make_frame(frame_kind::raft, priority::low, ""));
    if (std::exchange(idle_pings, pings_at(idle)) == idle_pings) return false;
    const auto since = pings_at(used) - std::exchange(used_pings_before, pings_at(used));
    return idle_pings >= 5 && since >= 4;
  }));
  EXPECT_TRUE(a.net.connected(node_id{3}));
}

TEST(transport, a_cluster_id_learned_later_is_enforced_from_then_on) {
  loop l;
  auto c = quick_config(node_id{1});
  c.cluster = cluster_id{};
  node joining{l, c};
  node b{l, 2};
  joining.net.set_peer(node_id{2}, b.where);
  ASSERT_TRUE(run_until(l, [&] { return joining.net.connected(node_id{2}); }));
  joining.net.set_cluster(cluster_id{77});
  raw_socket other{joining.where};
  other.send_bytes(client_hello(cluster_id{78}));
  ASSERT_TRUE(run_until(l, [&] { return other.frames().size() == 1; }));
  EXPECT_EQ(decode_hello(other.frames()[0]->body().bytes())->refusal, errc::permission_denied);
  EXPECT_TRUE(joining.net.connected(node_id{2}));
}

std::string disk_hello(node_id from) {
  hello h;
  h.role = peer_role::peer;
  h.chan = channel::disk;
  h.node = from;
  h.cluster = quick_config(from).cluster;
  return wire(*encode_hello(h));
}

TEST(transport, a_disk_connection_is_accepted_at_any_feature_level_and_handed_over) {
  loop l;
  node a{l, 1};
  a.net.set_level(limits::level);
  raw_socket two{a.where};
  two.send_bytes(disk_hello(node_id{2}));
  ASSERT_TRUE(run_until(l, [&] { return two.frames().size() == 1; }));
  EXPECT_EQ(decode_hello(two.frames()[0]->body().bytes())->refusal, errc::ok);
  ASSERT_EQ(a.seen.streams.size(), 1U);
  auto& stream = a.seen.streams[0].second;
  EXPECT_EQ(a.seen.streams[0].first.node, node_id{2});
  EXPECT_TRUE(a.seen.connected.empty() && a.seen.disconnected.empty())
      << "the transport does not own a stream that it handed over";

  two.send_bytes("no frame");
  std::string received(byte_stream::read_min_bytes, '\0');
  const iovec region{received.data(), received.size()};
  ASSERT_TRUE(run_until(l, [&] { return stream->read({&region, 1}).bytes == 8; }));
  EXPECT_EQ(received.substr(0, 8), "no frame");
  stream.reset();
  EXPECT_TRUE(run_until(l, [&] { return two.ended(); }));
}

TEST(transport, a_disk_connection_that_sends_data_before_the_hello_is_answered_is_closed) {
  loop l;
  node a{l, 1};
  raw_socket two{a.where};
  two.send_bytes(disk_hello(node_id{2}) + "too early");
  ASSERT_TRUE(run_until(l, [&] { return two.ended(); }));
  EXPECT_TRUE(a.seen.streams.empty());
}

TEST(transport, older_peers_are_disconnected_when_the_feature_level_rises) {
  two_nodes t;
  t.connect_peers();
  hello older;
  older.role = peer_role::peer;
  older.level = limits::level_min;
  older.node = node_id{3};
  older.cluster = quick_config(node_id{1}).cluster;
  raw_socket three{t.a.where};
  three.send_bytes(wire(*encode_hello(older)));
  ASSERT_TRUE(run_until(t.l, [&] { return three.frames().size() == 1; }));
  EXPECT_EQ(decode_hello(three.frames()[0]->body().bytes())->refusal, errc::ok);
  t.a.net.set_level(limits::level);
  ASSERT_TRUE(run_until(t.l, [&] { return three.ended(); }));
  EXPECT_TRUE(t.a.net.connected(node_id{2}));
  EXPECT_EQ(t.a.seen.disconnected.size(), 1U);
}

TEST(transport, shutdown_sends_queued_frames_and_reports_completion) {
  two_nodes t;
  t.connect_peers();
  const auto body = pattern(3'000'000);
  ASSERT_TRUE(t.a.net.send_to(node_id{2}, channel::main,
                              make_frame(frame_kind::raft, priority::high, body)));
  bool done = false;
  t.a.net.shutdown(10'000, [&] { done = true; });
  ASSERT_TRUE(run_until(t.l, [&] { return done; }));
  ASSERT_EQ(t.b.seen.got.size(), 1u);
  EXPECT_EQ(t.b.seen.got[0].f->body().text(), body);
  EXPECT_EQ(t.a.net.counters().connections.get(), 0u);
}

TEST(transport, shutdown_waits_for_a_silent_client_only_until_the_linger_timeout) {
  loop l;
  node a{l, 1};
  raw_socket client{a.where};
  client.send_bytes(client_hello());
  ASSERT_TRUE(run_until(l, [&] { return !a.seen.connected.empty(); }));
  bool done = false;
  a.net.shutdown(20, [&] { done = true; });
  EXPECT_TRUE(run_until(l, [&] { return done; }));
}

TEST(transport, only_one_dial_at_a_time_is_made_per_channel) {
  loop l;
  node a{l, 1};
  node b{l, 2};
  a.net.set_peer(node_id{2}, b.where);
  for (int i = 0; i < 100; ++i)
    (void)a.net.send_to(node_id{2}, i % 2 == 0 ? channel::bulk : channel::main,
                        make_frame(frame_kind::raft, priority::low, "x"));
  EXPECT_EQ(a.net.counters().dialled.get(), 2u);
  ASSERT_TRUE(run_until(l, [&] { return b.seen.got.size() == 100; }));
  EXPECT_EQ(a.net.counters().dialled.get(), 2u);
}

}  // namespace
}  // namespace blixard::net
