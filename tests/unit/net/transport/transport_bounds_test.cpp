// Tests the transport's limits on connections and memory. Each kind of connection has a separate
// limit.
#include <gtest/gtest.h>

#include <memory>
#include <vector>

#include "tests/unit/net/net_fixture.hpp"

namespace blixard::net {
namespace {

using namespace test;

std::string hello_bytes(std::uint64_t id, channel chan = channel::main) {
  hello h;
  h.role = peer_role::peer;
  h.level = limits::level_min;
  h.chan = chan;
  h.cluster = cluster_id{77};
  h.node = node_id{id};
  return wire(*encode_hello(h));
}

/// Returns the result in the answer to the socket's hello, or not_found if there is no answer yet.
errc answer_to(raw_socket& s) {
  const auto frames = s.frames();
  return frames.empty() ? errc::not_found : decode_hello(frames[0]->body().bytes())->refusal;
}

/// A node that accepts two clients and has node 2 as a member.
struct small_node : node {
  explicit small_node(loop& l) : node(l, config()) {
    net.set_peer(node_id{2}, address::loopback(1));  // nothing listens on this port
  }
  static transport_config config() {
    auto c = quick_config(node_id{1});
    c.clients_max = 2;
    return c;
  }
  raw_socket& connect(const std::string& greeting) {
    sockets.push_back(std::make_unique<raw_socket>(where));
    sockets.back()->send_bytes(greeting);
    return *sockets.back();
  }
  /// Connects, sends `greeting`, and waits until the node answers or closes the connection.
  errc connect_and_wait(const std::string& greeting) {
    auto& s = connect(greeting);
    EXPECT_TRUE(run_until(io, [&] { return answer_to(s) != errc::not_found || s.ended(); }));
    return answer_to(s);
  }
  std::vector<std::unique_ptr<raw_socket>> sockets;
};

TEST(transport_bounds, reaching_the_client_limit_does_not_block_members) {
  loop l;
  small_node a{l};
  for (int i = 0; i < 2; ++i) EXPECT_EQ(a.connect_and_wait(client_hello()), errc::ok);
  EXPECT_EQ(a.connect_and_wait(client_hello()), errc::overloaded);
  EXPECT_EQ(a.connect_and_wait(hello_bytes(2)), errc::ok);
  EXPECT_EQ(a.connect_and_wait(hello_bytes(2, channel::bulk)), errc::ok);
  EXPECT_EQ(a.connect_and_wait(hello_bytes(9)), errc::ok)
      << "a joining node is accepted before it is a member";
  EXPECT_EQ(a.net.counters().clients.get(), 2u);
}

TEST(transport_bounds, peers_do_not_count_towards_the_client_limit) {
  loop l;
  small_node a{l};
  for (std::uint64_t id = 2; id < 12; ++id)
    EXPECT_EQ(a.connect_and_wait(hello_bytes(id)), errc::ok);
  EXPECT_EQ(a.connect_and_wait(client_hello()), errc::ok);
}

TEST(transport_bounds, silent_connections_are_evicted_oldest_first) {
  loop l;
  small_node a{l};
  for (int i = 0; i < 16; ++i) a.connect("");
  ASSERT_TRUE(run_until(l, [&] { return a.net.counters().accepted.get() == 16; }));
  EXPECT_EQ(a.closed(close_reason::crowded_out), 0u);
  EXPECT_EQ(a.connect_and_wait(hello_bytes(2)), errc::ok);
  EXPECT_EQ(a.closed(close_reason::crowded_out), 1u);
  ASSERT_TRUE(run_until(l, [&] { return a.sockets[0]->ended(); }));
  EXPECT_FALSE(a.sockets[1]->ended());
  a.sockets[1]->send_bytes(client_hello());
  EXPECT_TRUE(run_until(l, [&] { return answer_to(*a.sockets[1]) == errc::ok; }));
}

TEST(transport_bounds, refused_connections_that_stay_open_do_not_accumulate) {
  loop l;
  small_node a{l};
  for (int i = 0; i < 2; ++i) EXPECT_EQ(a.connect_and_wait(client_hello()), errc::ok);
  for (int i = 0; i < 16; ++i) EXPECT_EQ(a.connect_and_wait(client_hello()), errc::overloaded);
  auto& s = a.connect(client_hello());
  ASSERT_TRUE(run_until(l, [&] { return s.ended(); }));
  EXPECT_TRUE(s.frames().empty()) << "the connection is closed without an answer";
  EXPECT_EQ(a.connect_and_wait(hello_bytes(2)), errc::ok);
  a.sockets[2]->disconnect();
  ASSERT_TRUE(run_until(l, [&] { return a.closed(close_reason::refused) == 2; }));
  EXPECT_EQ(a.connect_and_wait(client_hello()), errc::overloaded);
}

TEST(transport_bounds, a_member_has_two_connections_per_channel_and_a_third_closes_the_oldest) {
  loop l;
  small_node a{l};
  EXPECT_EQ(a.connect_and_wait(hello_bytes(2, channel::bulk)), errc::ok);
  for (int i = 0; i < 2; ++i) EXPECT_EQ(a.connect_and_wait(hello_bytes(2)), errc::ok);
  EXPECT_EQ(a.closed(close_reason::replaced), 0u);
  EXPECT_EQ(a.connect_and_wait(hello_bytes(2)), errc::ok);
  EXPECT_EQ(a.closed(close_reason::replaced), 1u);
  EXPECT_FALSE(a.sockets[0]->ended()) << "the bulk channel is not affected";
  EXPECT_TRUE(a.sockets[1]->ended());
  EXPECT_FALSE(a.sockets[2]->ended());
}

TEST(transport_bounds, non_member_peers_are_limited_and_do_not_block_members) {
  loop l;
  small_node a{l};
  for (std::uint64_t i = 0; i < 64; ++i)
    EXPECT_EQ(a.connect_and_wait(hello_bytes(100 + i)), errc::ok);
  EXPECT_EQ(a.connect_and_wait(hello_bytes(200)), errc::overloaded);
  EXPECT_EQ(a.connect_and_wait(hello_bytes(2)), errc::ok);
  a.net.set_peer(node_id{100}, address::loopback(1));
  EXPECT_EQ(a.connect_and_wait(hello_bytes(200)), errc::ok)
      << "node 100 became a member and freed a slot";
}

std::string half_a_request(std::size_t size) {
  return wire(*make_frame(frame_kind::command, priority::normal, pattern(size), request_id{1}))
      .substr(0, size / 2);
}

TEST(transport_bounds, a_partial_frame_times_out_for_a_client_but_not_for_a_peer) {
  loop l;
  auto c = quick_config(node_id{1});
  c.frame_timeout_ms = 60;
  node a{l, c};
  raw_socket client{a.where}, peer{a.where}, idle{a.where};
  peer.send_bytes(hello_bytes(2) + half_a_request(1000));
  idle.send_bytes(client_hello());
  client.send_bytes(client_hello() + half_a_request(1000));
  ASSERT_TRUE(run_until(l, [&] { return client.ended(); }));
  EXPECT_EQ(a.closed(close_reason::frame_timeout), 1u);
  run_for(l, 100 * ms);
  EXPECT_FALSE(peer.ended());
  EXPECT_FALSE(idle.ended());
}

TEST(transport_bounds, a_client_that_reads_byte_by_byte_is_closed_but_a_fast_reader_is_not) {
  loop l;
  auto c = quick_config(node_id{1});
  c.frame_timeout_ms = 500;
  node a{l, c};
  raw_socket slow{a.where}, quick{a.where};
  slow.send_bytes(client_hello());
  quick.send_bytes(client_hello());
  ASSERT_TRUE(run_until(l, [&] { return a.seen.connected.size() == 2; }));
  // The answers together exceed the kernel's buffers, but each is small enough to be read quickly
  // even on a busy machine.
  const auto answer = make_frame(frame_kind::answer, priority::normal, pattern(64 * limits::KiB));
  for (const auto& client : a.seen.connected)
    for (int i = 0; i < 256; ++i) ASSERT_TRUE(a.net.send(client.id, answer));
  ASSERT_TRUE(run_until(l, [&] {
    char byte = 0;
    (void)::recv(slow.fd(), &byte, 1, MSG_DONTWAIT);
    quick.receive();
    const auto waiting = a.net.counters().of(priority::normal).queued_bytes.get();
    return a.closed(close_reason::frame_timeout) != 0 && waiting == 0;
  }));
  run_for(l, 600 * ms);
  EXPECT_FALSE(quick.ended());
  EXPECT_EQ(a.closed(close_reason::frame_timeout), 1u);
}

TEST(transport_bounds, a_split_hello_does_not_use_the_inbound_budget) {
  loop l;
  routing::inbound_budget budget{limits::MiB};
  auto c = quick_config(node_id{1});
  c.inbound = &budget;
  node a{l, c};
  ASSERT_TRUE(budget.take(routing::inbound_use::partial_frames, limits::MiB / 2));
  raw_socket peer{a.where};
  const auto greeting = hello_bytes(2);
  peer.send_bytes(greeting.substr(0, greeting.size() - 3));
  run_for(l, 20 * ms);
  peer.send_bytes(greeting.substr(greeting.size() - 3));
  ASSERT_TRUE(run_until(l, [&] { return answer_to(peer) != errc::not_found || peer.ended(); }));
  EXPECT_EQ(answer_to(peer), errc::ok);
}

TEST(transport_bounds, with_the_budget_exhausted_partial_frames_are_shed_for_clients_only) {
  loop l;
  routing::inbound_budget budget{limits::MiB};
  auto c = quick_config(node_id{1});
  c.inbound = &budget;
  {
    node a{l, c};
    ASSERT_TRUE(budget.take(routing::inbound_use::partial_frames, limits::MiB / 2));
    raw_socket client{a.where}, peer{a.where};
    client.send_bytes(client_hello());
    peer.send_bytes(hello_bytes(2));
    ASSERT_TRUE(run_until(l, [&] { return a.seen.connected.size() == 2; }));
    const auto bytes =
        wire(*make_frame(frame_kind::command, priority::normal, pattern(3000), request_id{7}));
    for (auto* s : {&client, &peer}) s->send_bytes(bytes.substr(0, 1000));
    run_for(l, 20 * ms);
    for (auto* s : {&client, &peer}) s->send_bytes(bytes.substr(1000));
    ASSERT_TRUE(run_until(l, [&] { return a.seen.got.size() == 2; }));
    for (const auto& r : a.seen.got) {
      const bool from_client = r.from.role == peer_role::client;
      EXPECT_EQ(r.f->header().flags, from_client ? frame_shed : 0);
      EXPECT_EQ(r.f->header().request, request_id{7});
      EXPECT_EQ(r.f->body().size(), from_client ? 0u : 3000u);
    }
    EXPECT_EQ(budget.refused(routing::inbound_use::partial_frames).get(), 1u);
    budget.give_back(routing::inbound_use::partial_frames, limits::MiB / 2);
    client.send_bytes(bytes.substr(0, 1000));
    ASSERT_TRUE(run_until(
        l, [&] { return budget.bytes(routing::inbound_use::partial_frames).get() == 3000; }));
  }
  EXPECT_EQ(budget.bytes(routing::inbound_use::partial_frames).get(), 0u);
}

TEST(transport_bounds, many_clients_that_do_not_read_stay_within_the_bound_for_all_queues) {
  loop l;
  auto c = quick_config(node_id{1});
  c.send_total_max_bytes = 8 * limits::MiB;
  node a{l, c};
  std::vector<std::unique_ptr<raw_socket>> mute;
  for (int i = 0; i < 20; ++i) {
    mute.push_back(std::make_unique<raw_socket>(a.where));
    mute.back()->send_bytes(client_hello());
  }
  ASSERT_TRUE(run_until(l, [&] { return a.seen.connected.size() == 20; }));
  // No client ever has 1 MiB queued, but together they would have 19 MB.
  const auto answer = make_frame(frame_kind::answer, priority::normal, pattern(50'000));
  std::uint64_t most = 0;
  for (int round = 0; round < 19; ++round)
    for (const auto& client : a.seen.connected) {
      (void)a.net.send(client.id, answer);
      most = std::max(most, a.net.counters().of(priority::normal).queued_bytes.get());
    }
  EXPECT_LE(most, 8 * limits::MiB + answer->wire_size());
  EXPECT_GT(most, 3 * limits::MiB);
  ASSERT_TRUE(run_until(l, [&] { return a.closed(close_reason::send_queue_full) > 0; }));
}

TEST(transport_bounds, clients_that_do_not_read_get_few_answers_and_do_not_block_a_reader) {
  loop l;
  auto c = quick_config(node_id{1});
  c.answers_max_bytes = 8 * limits::MiB;
  node a{l, c};
  raw_socket reads{a.where};
  reads.send_bytes(client_hello());
  ASSERT_TRUE(run_until(l, [&] { return a.seen.connected.size() == 1; }));
  const auto reader = a.seen.connected.front().id;
  std::vector<std::unique_ptr<raw_socket>> mute;
  for (int i = 0; i < 20; ++i) {
    mute.push_back(std::make_unique<raw_socket>(a.where));
    mute.back()->send_bytes(client_hello());
  }
  ASSERT_TRUE(run_until(l, [&] { return a.seen.connected.size() == 21; }));
  const auto answer = make_frame(frame_kind::answer, priority::normal, pattern(100'000));
  const auto waiting = [&] { return a.net.counters().of(priority::normal).queued_bytes.get(); };
  for (int round = 0; round < 100; ++round)
    for (const auto& client : a.seen.connected)
      if (client.id != reader && a.net.accepts_answers(client.id)) {
        ASSERT_TRUE(a.net.send(client.id, answer));
      }
  EXPECT_GT(waiting(), 3 * limits::MiB);
  EXPECT_LT(waiting(), 8 * limits::MiB);
  for (int i = 0; i < 200; ++i) {
    ASSERT_TRUE(run_until(l, [&] {
      reads.receive();
      return a.net.accepts_answers(reader);
    }));
    ASSERT_TRUE(a.net.send(reader, answer));
  }
  EXPECT_LT(waiting(), 8 * limits::MiB);
  EXPECT_FALSE(a.net.accepts_answers(connection_id{12345})) << "there is no such connection";
  EXPECT_FALSE(a.net.accepts_answers(node_id{2}));
}

}  // namespace
}  // namespace blixard::net
