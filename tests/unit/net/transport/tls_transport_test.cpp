// Tests complete transports with mutual TLS: which peers are accepted, what both sides report about
// a rejection, and that urgent frames still overtake others.
#include <gtest/gtest.h>

#include <map>
#include <utility>

#include "tests/unit/net/net_fixture.hpp"
#include "tests/unit/net/tls_fixture.hpp"

namespace blixard::net {
namespace {

using namespace test;

transport_config with_tls(int id, std::shared_ptr<tls_credentials> tls) {
  auto c = quick_config(node_id{static_cast<std::uint64_t>(id)});
  c.tls = std::move(tls);
  return c;
}

std::uint64_t tls_failures(const node& n, tls_failure why) {
  return n.net.counters().tls_failures[static_cast<std::size_t>(why)].get();
}

struct cluster {
  test_authority ca;
  loop io;
  node one{io, with_tls(1, credentials_of(ca, ca.node(1)))};
  node two{io, with_tls(2, credentials_of(ca, ca.node(2)))};

  void connect_peers() {
    one.net.set_peer(node_id{2}, two.where);
    two.net.set_peer(node_id{1}, one.where);
    ASSERT_TRUE(run_until(
        io, [this] { return one.net.connected(node_id{2}) && two.net.connected(node_id{1}); }));
  }
};

TEST(tls_transport, two_nodes_connect_and_frames_pass_both_ways) {
  cluster c;
  c.connect_peers();
  const auto body = pattern(100);
  ASSERT_TRUE(c.one.net.send_to(node_id{2}, channel::main,
                                make_frame(frame_kind::raft, priority::critical, body)));
  ASSERT_TRUE(c.two.net.send_to(node_id{1}, channel::main,
                                make_frame(frame_kind::raft, priority::high, body)));
  ASSERT_TRUE(
      run_until(c.io, [&] { return c.one.seen.got.size() == 1 && c.two.seen.got.size() == 1; }));
  EXPECT_EQ(c.two.seen.got[0].f->body().text(), body);
  EXPECT_EQ(c.two.seen.got[0].from.node, node_id{1});
  EXPECT_GT(c.one.net.status(node_id{2})->rtt_us, 0u) << "pings pass, too";
}

TEST(tls_transport, large_frames_on_both_channels_arrive_intact) {
  cluster c;
  c.connect_peers();
  std::vector<std::string> bodies;
  for (const std::size_t size : {70'000U, 16'384U, 1'048'577U, 4'000'000U, 513U})
    bodies.push_back(pattern(size, static_cast<unsigned>(size)));
  for (const auto chan : {channel::main, channel::bulk})
    for (const auto& b : bodies)
      ASSERT_TRUE(
          c.one.net.send_to(node_id{2}, chan, make_frame(frame_kind::raft, priority::high, b)));
  ASSERT_TRUE(run_until(c.io, [&] { return c.two.seen.got.size() == 2 * bodies.size(); }));
  std::map<channel, std::size_t> at;
  for (const auto& got : c.two.seen.got)
    EXPECT_TRUE(got.f->body().text() == bodies[at[got.from.chan]++]);
}

TEST(tls_transport, a_critical_frame_overtakes_frames_not_yet_passed_to_tls) {
  cluster c;
  c.connect_peers();
  const auto body = pattern(100'000);
  for (int i = 0; i < 200; ++i)
    ASSERT_TRUE(c.one.net.send_to(node_id{2}, channel::main,
                                  make_frame(frame_kind::raft, priority::high, body)));
  bool urgent_sent = false;
  c.two.seen.on_each = [&](const connection_info&, const frame_ptr&) {
    if (std::exchange(urgent_sent, true)) return;
    ASSERT_TRUE(c.one.net.send_to(node_id{2}, channel::main,
                                  make_frame(frame_kind::raft, priority::critical, "urgent")));
  };
  ASSERT_TRUE(run_until(c.io, [&] { return c.two.seen.got.size() == 201; }));
  const auto urgent = std::ranges::find_if(c.two.seen.got, [](const recorder::received& r) {
    return r.f->header().cls == priority::critical;
  });
  EXPECT_LT(urgent - c.two.seen.got.begin(), 150);
  EXPECT_EQ(c.one.net.status(node_id{2})->queued_bytes, 0u);
}

TEST(tls_transport, an_orderly_shutdown_is_distinguished_from_a_lost_peer) {
  cluster c;
  c.connect_peers();
  bool ended = false;
  c.one.net.shutdown(1000, [&] { ended = true; });
  ASSERT_TRUE(run_until(c.io, [&] { return ended && !c.two.seen.disconnected.empty(); }));
  EXPECT_EQ(c.two.closed(close_reason::truncated), 0u);
  EXPECT_GE(c.two.closed(close_reason::peer_closed), 1u);
}

// ---------------------------------------------------------------- rejected peers

/// A dialler and a listener that must not connect. After construction, both have reported why.
struct rejected_pair {
  rejected_pair(std::shared_ptr<tls_credentials> dialler_has,
                std::shared_ptr<tls_credentials> listener_has)
      : dialler(io, with_tls(1, std::move(dialler_has))),
        listener(io, with_tls(2, std::move(listener_has))) {
    dialler.net.set_peer(node_id{2}, listener.where);
    EXPECT_TRUE(run_until(io, [this] { return !dialler.seen.refusals.empty(); }));
    run_for(io, 50 * ms);
    EXPECT_TRUE(dialler.seen.connected.empty());
    EXPECT_TRUE(listener.seen.connected.empty());
  }
  [[nodiscard]] std::string dialler_error() const { return dialler.seen.refusals[0].message; }
  [[nodiscard]] std::string listener_error() const {
    return listener.seen.incoming_refusals.empty() ? ""
                                                   : listener.seen.incoming_refusals[0].message;
  }
  loop io;
  node dialler, listener;
};

void expect_in(const std::string& text, const char* part) {
  EXPECT_NE(text.find(part), std::string::npos) << "\"" << text << "\" without \"" << part << "\"";
}

TEST(tls_transport, the_node_that_answers_must_be_the_one_that_was_dialled) {
  const test_authority ca;
  const rejected_pair q(credentials_of(ca, ca.node(1)), credentials_of(ca, ca.node(3)));
  expect_in(q.dialler_error(), "certificate of node 3, but node 2 was expected");
  EXPECT_GT(tls_failures(q.dialler, tls_failure::wrong_identity), 0u);
}

TEST(tls_transport, a_client_certificate_is_never_valid_for_a_node) {
  const test_authority ca;
  const rejected_pair q(credentials_of(ca, ca.client("ops")), credentials_of(ca, ca.node(2)));
  expect_in(q.dialler_error(), "certificate of client ops is not valid for node 1");
  expect_in(q.listener_error(), "certificate of client ops is not valid for node 1");
  EXPECT_GT(tls_failures(q.listener, tls_failure::wrong_identity), 0u);
}

TEST(tls_transport, a_peer_must_present_a_certificate) {
  const test_authority ca;
  const rejected_pair q(tls_credentials::trusting(ca.token_fingerprint()),
                        credentials_of(ca, ca.node(2)));
  expect_in(q.dialler_error(), "it requires a client certificate");
  expect_in(q.listener_error(), "it has no certificate");
  EXPECT_GT(tls_failures(q.listener, tls_failure::no_certificate), 0u);
}

TEST(tls_transport, a_node_certificate_is_valid_only_for_its_own_id) {
  const test_authority ca;
  const rejected_pair q(credentials_of(ca, ca.node(3)), credentials_of(ca, ca.node(2)));
  expect_in(q.dialler_error(), "certificate of node 3 is not valid for node 1");
}

TEST(tls_transport, nodes_with_different_cas_do_not_connect) {
  const test_authority ca, other;
  const rejected_pair q(credentials_of(other, other.node(1)), credentials_of(ca, ca.node(2)));
  expect_in(q.dialler_error(), "a different CA");
  expect_in(q.listener_error(), "a different CA");
  EXPECT_GT(tls_failures(q.dialler, tls_failure::untrusted), 0u);
}

TEST(tls_transport, tls_on_only_one_side_is_reported_by_both) {
  const test_authority ca;
  const rejected_pair out(nullptr, credentials_of(ca, ca.node(2)));
  expect_in(out.dialler_error(), "node 2 requires TLS");
  expect_in(out.listener_error(), "it does not use TLS");
  const rejected_pair in(credentials_of(ca, ca.node(1)), nullptr);
  expect_in(in.dialler_error(), "it does not use TLS");
  expect_in(in.listener_error(), "it uses TLS, but this node does not");
  EXPECT_GT(tls_failures(in.listener, tls_failure::plaintext), 0u);
}

TEST(tls_transport, a_repeated_failure_is_reported_once) {
  const test_authority ca, other;
  const rejected_pair q(credentials_of(ca, ca.node(1)), credentials_of(other, other.node(2)));
  auto& io = const_cast<loop&>(q.io);
  ASSERT_TRUE(run_until(io, [&q] { return tls_failures(q.dialler, tls_failure::untrusted) > 8; }));
  EXPECT_EQ(q.dialler.seen.refusals.size(), 1u);
  EXPECT_LE(q.listener.seen.incoming_refusals.size(), 5u)
      << "only a few refusals are reported per ten seconds";
}

TEST(tls_transport, a_silent_connection_is_closed_after_the_handshake_timeout) {
  const test_authority ca;
  loop io;
  auto config = with_tls(1, credentials_of(ca, ca.node(1)));
  config.handshake_timeout_ms = 30;
  node n{io, std::move(config)};
  raw_socket s(n.where);
  ASSERT_TRUE(run_until(io, [&] { return s.ended(); }));
  EXPECT_EQ(n.closed(close_reason::handshake_timeout), 1u);
}

// ---------------------------------------------------------------- peers with another key

/// Node 1 knows node 2 by its key. An impostor also has a valid certificate for node 2.
struct with_impostor {
  with_impostor() {
    one.net.set_peer_check([this](node_id, const std::string& key) {
      return key == recorded_key ? routing::peer_trust::member : others;
    });
  }
  test_authority ca;
  loop io;
  std::shared_ptr<tls_credentials> real = credentials_of(ca, ca.node(2));
  std::shared_ptr<tls_credentials> forged = credentials_of(ca, ca.node(2));
  std::string recorded_key = real->key();
  routing::peer_trust others = routing::peer_trust::unknown_peer;
  node one{io, with_tls(1, credentials_of(ca, ca.node(1)))};
};

TEST(tls_transport, an_impostor_takes_over_neither_the_connections_nor_the_address_of_a_member) {
  with_impostor c;
  node two{c.io, with_tls(2, c.real)};
  node impostor{c.io, with_tls(2, c.forged)};
  c.one.net.set_peer(node_id{2}, two.where);
  two.net.set_peer(node_id{1}, c.one.where);
  ASSERT_TRUE(run_until(c.io, [&] { return c.one.seen.connected.size() == 2; }));
  impostor.net.set_peer(node_id{1}, c.one.where);
  (void)impostor.net.send_to(node_id{1}, channel::main,
                             make_frame(frame_kind::raft, priority::high, "behind the hello"));
  ASSERT_TRUE(
      run_until(c.io, [&] { return tls_failures(c.one, tls_failure::wrong_identity) > 6; }));
  EXPECT_EQ(impostor.seen.refusals.at(0).message, "node 1 does not recognise the key of node 2");
  EXPECT_EQ(c.one.seen.incoming_refusals.size(), 5U) << "only the first few refusals are reported";
  EXPECT_TRUE(c.one.seen.got.empty());
  EXPECT_TRUE(c.one.seen.disconnected.empty());
  EXPECT_EQ(c.one.net.status(node_id{2})->where, two.where);
}

TEST(tls_transport, a_dialled_peer_with_another_key_is_sent_nothing) {
  with_impostor c;
  node impostor{c.io, with_tls(2, c.forged)};
  c.one.net.set_peer(node_id{2}, impostor.where);
  for (const auto chan : {channel::main, channel::bulk})
    ASSERT_TRUE(
        c.one.net.send_to(node_id{2}, chan, make_frame(frame_kind::raft, priority::high, "log")));
  ASSERT_TRUE(
      run_until(c.io, [&] { return tls_failures(c.one, tls_failure::wrong_identity) > 3; }));
  EXPECT_TRUE(impostor.seen.got.empty());
  EXPECT_TRUE(c.one.seen.connected.empty());
}

TEST(tls_transport, only_a_member_can_report_that_the_cluster_was_replaced) {
  using routing::peer_trust;
  for (const auto is : {peer_trust::unknown_peer, peer_trust::removed, peer_trust::member}) {
    with_impostor c;
    c.others = is;
    auto next = with_tls(2, c.forged);
    next.ended = {std::exchange(next.cluster, cluster_id{78})};
    node two{c.io, next};
    c.one.net.set_peer(node_id{2}, two.where);
    ASSERT_TRUE(run_until(c.io, [&] { return !c.one.seen.refusals.empty(); }));
    EXPECT_EQ(c.one.seen.refusals[0].code == errc::conflict, is == peer_trust::member);
  }
}

TEST(tls_transport, an_unknown_peer_cannot_claim_a_lone_node_for_another_cluster) {
  with_impostor c;
  auto other = with_tls(2, c.forged);
  other.cluster = cluster_id{std::uint64_t{78} << 40U};
  node impostor{c.io, other};
  impostor.net.set_peer(node_id{1}, c.one.where);
  ASSERT_TRUE(run_until(c.io, [&] { return !impostor.seen.refusals.empty(); }));
  EXPECT_FALSE(c.one.net.expected_by_cluster());
}

TEST(tls_transport, connections_end_when_their_key_is_replaced) {
  with_impostor c;
  node two{c.io, with_tls(2, c.real)};
  c.one.net.set_peer(node_id{2}, two.where);
  two.net.set_peer(node_id{1}, c.one.where);
  ASSERT_TRUE(run_until(c.io, [&] { return c.one.seen.connected.size() == 2; }));
  c.recorded_key = c.forged->key();
  c.one.net.key_replaced(node_id{2});
  ASSERT_TRUE(
      run_until(c.io, [&] { return !c.one.seen.refusals.empty() && !two.seen.refusals.empty(); }));
  EXPECT_EQ(c.one.seen.disconnected.size(), 2U);
  EXPECT_EQ(c.one.seen.connected.size(), 2U);
}

TEST(tls_transport, renewed_certificates_are_used_for_the_next_connection) {
  const test_authority ca, next;
  const files f;
  const auto one = ca.node(1), two = ca.node(2);
  const auto where = f.put(ca, one);
  loop io;
  node n1{io, with_tls(1, *tls_credentials::load(where, node_id{1}))};
  const auto two_files = std::make_unique<files>();
  node n2{io, with_tls(2, *tls_credentials::load(two_files->put(ca, two), node_id{2}))};
  n1.net.set_peer(node_id{2}, n2.where);
  ASSERT_TRUE(run_until(io, [&] { return n1.net.connected(node_id{2}); }));
  // Give both nodes the new CA and certificates signed by it, then close the connection.
  f.put(next, next.node(1));
  two_files->put(next, next.node(2));
  run_for(io, 1'100 * ms);  // the files are checked once a second
  EXPECT_TRUE(n1.net.connected(node_id{2})) << "open connections are kept";
  n1.net.close(n1.seen.connected[0].id);
  ASSERT_TRUE(run_until(io, [&] { return n1.seen.connected.size() == 2; }));
  // A node that trusts only the new CA can connect.
  node n3{io, with_tls(3, credentials_of(next, next.node(3)))};
  n3.net.set_peer(node_id{2}, n2.where);
  EXPECT_TRUE(run_until(io, [&] { return n3.net.connected(node_id{2}); }));
}

}  // namespace
}  // namespace blixard::net
