// Tests two TLS streams connected to each other. The test forwards the bytes between them, and can
// split, delay, corrupt or truncate them.
#include "runtime/net/tls/tls_stream.hpp"

#include <gtest/gtest.h>

#include <optional>

#include "tests/unit/net/net_fixture.hpp"
#include "tests/unit/net/tls_fixture.hpp"

namespace blixard::net {
namespace {

using namespace test;

/// One end of a TLS connection.
struct end {
  end(std::shared_ptr<SSL_CTX> c, const tls_stream_options& options, tls_scratch& scratch)
      : context(std::move(c)) {
    int fds[2];
    EXPECT_EQ(::socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0, fds), 0);
    wire = unique_fd{fds[1]};
    stream =
        std::make_unique<tls_stream>(unique_fd{fds[0]}, options, context.get(), scratch, outcome);
  }
  io_result send(std::string_view text) {
    const iovec region{const_cast<char*>(text.data()), text.size()};
    return stream->write({&region, text.empty() ? 0U : 1U});
  }
  /// Reads once and appends the plaintext to `received`.
  io_result receive() {
    const iovec region{read_buffer.data(), read_buffer.size()};
    const auto got = stream->read({&region, 1});
    if (got.status == io_status::ok) received.append(read_buffer.data(), got.bytes);
    return got;
  }

  std::shared_ptr<SSL_CTX> context;
  std::shared_ptr<tls_outcome> outcome = std::make_shared<tls_outcome>();
  std::unique_ptr<tls_stream> stream;
  unique_fd wire;  // the test's end of the stream's socket pair
  std::vector<char> read_buffer = std::vector<char>(256 * 1024);
  std::string received;
};

struct stream_pair {
  stream_pair(std::shared_ptr<SSL_CTX> dialler, std::shared_ptr<SSL_CTX> listener,
              std::optional<node_id> expected_node = std::nullopt,
              std::uint32_t records_per_key = 1000)
      : scratch(make_scratch()),
        a(std::move(dialler),
          {.dials = true,
           .expected_node = expected_node,
           .plain_answer = {},
           .records_per_key = records_per_key},
          scratch),
        b(std::move(listener),
          {.dials = false, .expected_node = {}, .plain_answer = "plain answer"}, scratch) {}
  static tls_scratch make_scratch() {
    tls_scratch s;
    s.make();
    return s;
  }
  /// Forwards at most `most` bytes from one end to the other, and returns their number.
  std::size_t forward(end& from, end& to, std::size_t most = SIZE_MAX) {
    std::string bytes(std::min<std::size_t>(most, 1 << 20), '\0');
    const auto n = ::read(from.wire.get(), bytes.data(), bytes.size());
    if (n <= 0) return 0;
    bytes.resize(static_cast<std::size_t>(n));
    if (damage && bytes.size() > 10) bytes[10] = static_cast<char>(bytes[10] ^ 1);
    forwarded += bytes.size();
    EXPECT_EQ(::write(to.wire.get(), bytes.data(), bytes.size()), n);
    return bytes.size();
  }
  /// Runs the handshake as far as it gets, forwarding `chop` bytes at a time.
  void handshake(std::size_t chop = SIZE_MAX) {
    (void)a.send("!");  // starts the handshake; the byte itself is not accepted yet
    for (bool moved = true; moved;) {
      moved = forward(a, b, chop) > 0;
      (void)b.receive();
      moved = forward(b, a, chop) > 0 || moved;
      (void)a.receive();
      if (!a.outcome->problem && a.outcome->other && a.received.empty() && !begun) {
        begun = true;
        EXPECT_EQ(a.send("hello").bytes, 5u);
        moved = true;
      }
    }
  }

  tls_scratch scratch;
  end a, b;
  std::size_t forwarded = 0;
  bool begun = false;
  bool damage = false;
};

struct cluster_files {
  test_authority ca;
  issued one = ca.node(1), two = ca.node(2), ops = ca.client("ops");
  [[nodiscard]] stream_pair connected(std::size_t chop = SIZE_MAX) const {
    stream_pair p(context_of(ca, &one), context_of(ca, &two), node_id{2});
    p.handshake(chop);
    EXPECT_EQ(p.b.received, "hello");
    p.b.received.clear();
    return p;
  }
};

TEST(tls_stream, both_sides_learn_the_identity_of_the_other) {
  const cluster_files c;
  auto p = c.connected();
  EXPECT_EQ(p.a.outcome->other, parse_identity("blixard://node/2"));
  EXPECT_EQ(p.b.outcome->other, parse_identity("blixard://node/1"));
  EXPECT_FALSE(p.a.outcome->problem || p.b.outcome->problem);
}

TEST(tls_stream, the_handshake_succeeds_when_delivered_byte_by_byte) {
  const cluster_files c;
  auto p = c.connected(1);
  EXPECT_EQ(p.b.outcome->other, parse_identity("blixard://node/1"));
}

TEST(tls_stream, no_data_is_accepted_or_delivered_before_the_handshake_completes) {
  const cluster_files c;
  stream_pair p(context_of(c.ca, &c.one), context_of(c.ca, &c.two));
  const auto first = p.a.send("secret");
  EXPECT_EQ(first.status, io_status::needs_read);
  EXPECT_EQ(first.bytes, 0u);
  EXPECT_EQ(p.a.send("secret").status, io_status::needs_read)
      << "a second write does not restart the handshake";
  EXPECT_GT(p.forward(p.a, p.b), 0u);
  EXPECT_EQ(p.b.receive().status, io_status::would_block);
  EXPECT_EQ(p.forward(p.a, p.b), 0u);
  EXPECT_EQ(p.b.send("secret").status, io_status::needs_read);
}

TEST(tls_stream, small_writes_are_gathered_into_full_records) {
  const cluster_files c;
  auto p = c.connected();
  std::string text = pattern(100 * 300);
  std::vector<iovec> regions;
  for (std::size_t at = 0; at < text.size(); at += 100) regions.push_back({text.data() + at, 100});
  p.forwarded = 0;
  EXPECT_EQ(p.a.stream->write(regions).bytes, text.size());
  p.forward(p.a, p.b);
  EXPECT_LE(p.forwarded, text.size() + 2 * 64) << "30,000 bytes are two records";
  EXPECT_EQ(p.b.receive().status, io_status::ok);
  EXPECT_TRUE(p.b.received == text);
}

TEST(tls_stream, megabytes_arrive_intact_however_they_are_split) {
  const cluster_files c;
  auto p = c.connected();
  const auto text = pattern(3 << 20);
  std::size_t sent = 0, turns = 0;
  unsigned chop = 1;
  while (p.b.received.size() < text.size() && ++turns < 100'000) {
    const auto some = std::min<std::size_t>(text.size() - sent, 200'000);
    const auto done = p.a.send(std::string_view(text).substr(sent, some));
    ASSERT_TRUE(done.status == io_status::ok || done.status == io_status::would_block);
    EXPECT_LE(done.held, tls_stream::sealed_max_bytes + 1024);
    sent += done.bytes;
    chop = chop * 7 % 100'003;
    p.forward(p.a, p.b, chop + 1000);
    ASSERT_NE(p.b.receive().status, io_status::refused);
  }
  EXPECT_TRUE(p.b.received == text);
}

TEST(tls_stream, key_updates_do_not_disturb_the_data) {
  const cluster_files c;
  stream_pair p(context_of(c.ca, &c.one), context_of(c.ca, &c.two), node_id{2}, 3);
  p.handshake();
  std::string all = "hello";
  p.forwarded = 0;
  for (int i = 0; i < 30; ++i) {
    const auto text = pattern(100, static_cast<unsigned>(i));
    ASSERT_EQ(p.a.send(text).bytes, 100u);
    all += text;
    p.forward(p.a, p.b);
    ASSERT_EQ(p.b.receive().status, io_status::ok);
  }
  EXPECT_TRUE(p.b.received == all);
  // Each 100-byte record has 22 bytes of overhead. The rest is one key update per three records.
  EXPECT_GE(p.forwarded, 30U * 122 + 9 * 20);
}

/// A client with a valid certificate that uses OpenSSL directly, so that it can misbehave.
struct raw_end {
  raw_end(const std::shared_ptr<SSL_CTX>& context, stream_pair& p)
      : ssl(SSL_new(context.get())), other(p.b) {
    SSL_set_fd(ssl, p.b.wire.get());
    SSL_set_connect_state(ssl);
    for (int i = 0; i < 10 && !other.outcome->other; ++i) {
      (void)SSL_do_handshake(ssl);
      (void)other.receive();
    }
  }
  ~raw_end() { SSL_free(ssl); }
  raw_end(const raw_end&) = delete;
  raw_end& operator=(const raw_end&) = delete;
  void change_keys(int times) const {
    for (int i = 0; i < times; ++i) {
      SSL_key_update(ssl, SSL_KEY_UPDATE_NOT_REQUESTED);
      EXPECT_EQ(SSL_do_handshake(ssl), 1);
    }
  }
  SSL* ssl;
  end& other;
};

TEST(tls_stream, a_peer_that_floods_key_updates_without_data_is_refused) {
  const cluster_files c;
  stream_pair p(context_of(c.ca, &c.one), context_of(c.ca, &c.two));
  const raw_end client(context_of(c.ca, &c.ops), p);
  ASSERT_EQ(p.b.outcome->other, parse_identity("blixard://client/ops"));
  for (int i = 0; i < 5; ++i) {  // key updates between data records are allowed
    client.change_keys(20);
    ASSERT_EQ(SSL_write(client.ssl, "x", 1), 1);
    (void)p.b.receive();
  }
  EXPECT_EQ(p.b.received, "xxxxx");
  EXPECT_FALSE(p.b.outcome->problem);
  client.change_keys(200);
  EXPECT_EQ(p.b.receive().status, io_status::refused);
  ASSERT_TRUE(p.b.outcome->problem);
  EXPECT_EQ(p.b.outcome->problem->what, tls_failure::protocol);
}

TEST(tls_stream, unsent_records_are_buffered_within_a_limit_and_sent_first) {
  const cluster_files c;
  auto p = c.connected();
  const auto text = pattern(4 << 20);
  const auto first = p.a.send(text);
  EXPECT_EQ(first.status, io_status::ok);
  EXPECT_GT(first.held, 0u);
  EXPECT_LE(first.held, tls_stream::sealed_max_bytes + 1024);
  EXPECT_LT(first.bytes, text.size());
  const auto again = p.a.send("urgent");
  EXPECT_EQ(again.status, io_status::would_block)
      << "nothing more is encrypted while records are buffered";
  EXPECT_EQ(again.held, first.held);
  while (p.forward(p.a, p.b, 50'000) > 0) {
    (void)p.a.send("");
    while (p.b.receive().status == io_status::ok) {
    }
  }
  EXPECT_EQ(p.a.send("urgent").bytes, 6u);
  p.forward(p.a, p.b);
  (void)p.b.receive();
  EXPECT_TRUE(p.b.received == text.substr(0, first.bytes) + "urgent") << p.b.received.size();
}

TEST(tls_stream, each_direction_closes_cleanly_and_independently) {
  const cluster_files c;
  auto p = c.connected();
  EXPECT_EQ(p.a.send("last words").bytes, 10u);
  EXPECT_EQ(p.a.stream->finish_writing(), 0u);
  p.forward(p.a, p.b);
  EXPECT_EQ(p.b.receive().status, io_status::ok);
  EXPECT_EQ(p.b.receive().status, io_status::end);
  EXPECT_EQ(p.b.received, "last words");
  EXPECT_EQ(p.b.send("an answer").bytes, 9u) << "the other direction is open";
  p.forward(p.b, p.a);
  EXPECT_EQ(p.a.receive().status, io_status::ok);
  EXPECT_EQ(p.a.received, "an answer");
  p.b.stream->finish_writing();
  p.forward(p.b, p.a);
  EXPECT_EQ(p.a.receive().status, io_status::end);
  EXPECT_FALSE(p.a.outcome->problem || p.b.outcome->problem);
}

TEST(tls_stream, destroying_a_stream_closes_it_cleanly) {
  const cluster_files c;
  auto p = c.connected();
  p.a.stream.reset();
  p.forward(p.a, p.b);
  p.b.wire.reset();
  EXPECT_EQ(p.b.receive().status, io_status::end);
}

TEST(tls_stream, eof_without_close_notify_is_reported_as_truncation) {
  const cluster_files c;
  auto p = c.connected();
  EXPECT_EQ(p.a.send("whole").bytes, 5u);
  p.forward(p.a, p.b);
  p.b.wire.reset();
  EXPECT_EQ(p.b.receive().status, io_status::ok);
  EXPECT_EQ(p.b.received, "whole");
  EXPECT_EQ(p.b.receive().status, io_status::cut);
}

TEST(tls_stream, eof_inside_a_record_is_reported_as_truncation) {
  const cluster_files c;
  auto p = c.connected();
  (void)p.a.send(pattern(5000));
  p.forward(p.a, p.b, 3000);
  EXPECT_EQ(p.b.receive().status, io_status::would_block);
  p.b.wire.reset();
  EXPECT_EQ(p.b.receive().status, io_status::cut);
  EXPECT_EQ(p.b.received, "");
}

TEST(tls_stream, bytes_corrupted_in_transit_end_the_stream) {
  const cluster_files c;
  auto p = c.connected();
  p.damage = true;
  (void)p.a.send(pattern(5000));
  p.forward(p.a, p.b);
  EXPECT_EQ(p.b.receive().status, io_status::refused);
  EXPECT_EQ(p.b.received, "");
  ASSERT_TRUE(p.b.outcome->problem);
  EXPECT_EQ(p.b.outcome->problem->what, tls_failure::protocol);
  EXPECT_EQ(p.b.send("more").status, io_status::refused);
}

TEST(tls_stream, eof_during_the_handshake_is_reported_as_closed) {
  const cluster_files c;
  stream_pair p(context_of(c.ca, &c.one), context_of(c.ca, &c.two));
  (void)p.a.send("!");
  p.a.wire.reset();
  EXPECT_EQ(p.a.receive().status, io_status::refused);
  EXPECT_EQ(p.a.outcome->problem->what, tls_failure::closed);
}

// ---------------------------------------------------------------- rejected peers

struct refusal {
  const char* what;
  std::shared_ptr<SSL_CTX> dialler, listener;
  std::optional<node_id> expected_node;
  std::optional<tls_failure> at_dialler;
  const char* dialler_message;
  std::optional<tls_failure> at_listener;
  const char* listener_message;
};

std::vector<refusal> refusals() {
  const test_authority ca, other;
  const auto one = ca.node(1), two = ca.node(2), three = ca.node(3), ops = ca.client("ops");
  const auto outsider = other.node(1);
  const auto anonymous = ca.issue({});
  const auto both = ca.issue({.uris = {"blixard://node/1", "blixard://client/ops"}});
  const auto old = ca.issue({.uris = {"blixard://node/1"}, .from_s = -3 * day_s, .to_s = -day_s});
  const auto early = ca.issue({.uris = {"blixard://node/1"}, .from_s = day_s, .to_s = 2 * day_s});
  const auto for_clients = ca.issue({.uris = {"blixard://node/2"}, .use = "clientAuth"});
  const auto of = [&](const issued& i) { return context_of(ca, &i); };
  const auto wrong = tls_failure::wrong_identity;
  const std::optional<tls_failure> fine;
  const std::optional<node_id> any, second{2};
  return {
      {"listener is another node", of(one), of(three), second, wrong,
       "node 3, but node 2 was expected", fine, ""},
      {"listener is a client", of(one), of(ops), any, wrong, "client ops, not a node certificate",
       fine, ""},
      {"listener has no identity", of(one), of(anonymous), any, wrong, "does not name a node", fine,
       ""},
      {"listener has two identities", of(one), of(both), any, wrong, "does not name a node", fine,
       ""},
      {"listener has clientAuth only", of(one), of(for_clients), second, tls_failure::untrusted,
       "not accepted", tls_failure::refused, "closed the TLS connection"},
      {"dialler has no identity", of(anonymous), of(two), second, fine, "", wrong,
       "does not name a node"},
      {"dialler expired", of(old), of(two), second, tls_failure::refused,
       "rejected the local certificate as expired", tls_failure::expired,
       "its certificate has expired"},
      {"listener expired", of(one), of(old), any, tls_failure::expired, "has expired",
       tls_failure::refused, "rejected the local certificate as expired"},
      {"dialler not valid yet", of(early), of(two), second, tls_failure::refused,
       "closed the TLS connection", tls_failure::expired, "not valid yet"},
      {"dialler of another CA", context_of(ca, &outsider), of(two), second, tls_failure::refused,
       "from a different CA", tls_failure::untrusted, "from a different CA"},
      {"listener of another CA", of(one), context_of(ca, &outsider), any, tls_failure::untrusted,
       "from a different CA", tls_failure::refused, "from a different CA"},
      {"no certificate", context_of(ca, nullptr), of(two), second, tls_failure::refused,
       "requires a client certificate", tls_failure::no_certificate, "no certificate"},
      {"TLS 1.2 only", context_of(ca, &one, TLS1_2_VERSION), of(two), second, tls_failure::refused,
       "closed the TLS connection", tls_failure::protocol, "TLS 1.3"},
  };
}

void expect_problem(const end& at, const std::optional<tls_failure>& what,
                    const char* expected_text, const std::string& who) {
  ASSERT_EQ(at.outcome->problem.has_value(), what.has_value()) << who;
  if (!what) return;
  EXPECT_EQ(at.outcome->problem->what, *what) << who << ": " << at.outcome->problem->message;
  EXPECT_NE(at.outcome->problem->message.find(expected_text), std::string::npos)
      << who << ": " << at.outcome->problem->message;
  EXPECT_FALSE(at.outcome->other) << who << ": refused, but its identity is still set";
}

TEST(tls_stream, a_rejected_peer_exchanges_no_data_and_both_sides_report_why) {
  for (const auto& r : refusals()) {
    stream_pair p(r.dialler, r.listener, r.expected_node);
    p.handshake();
    EXPECT_EQ(p.b.received, "") << r.what;
    // The dialler may finish its handshake before it is rejected, because TLS 1.3 verifies the
    // client certificate last.
    if (r.at_dialler == tls_failure::refused) p.a.outcome->other.reset();
    expect_problem(p.a, r.at_dialler, r.dialler_message, std::string(r.what) + ", dialler");
    expect_problem(p.b, r.at_listener, r.listener_message, std::string(r.what) + ", listener");
  }
}

// ---------------------------------------------------------------- tokens and the cluster CA

std::shared_ptr<SSL_CTX> with_token_for(const test_authority& ca) {
  return tls_credentials::trusting(ca.token_fingerprint())->context(1);
}

/// Returns a context that sends `chain` after its own certificate, whether or not those
/// certificates signed it.
std::shared_ptr<SSL_CTX> with_chain(const test_authority& ca, const issued& own,
                                    const std::vector<X509*>& chain) {
  auto out = context_of(ca, &own);
  SSL_CTX_set_verify(out.get(), SSL_VERIFY_PEER, nullptr);
  for (auto* one : chain) SSL_CTX_add1_chain_cert(out.get(), one);
  return out;
}

TEST(tls_stream, a_client_with_a_token_needs_no_certificate_and_learns_the_nodes_ca) {
  const cluster_files c;
  stream_pair p(with_token_for(c.ca), credentials_of(c.ca, c.two)->context(1));
  p.handshake();
  EXPECT_EQ(p.b.received, "hello");
  EXPECT_EQ(p.a.outcome->other, parse_identity("blixard://node/2"));
  EXPECT_EQ(p.a.outcome->authority, c.ca.token_fingerprint());
  EXPECT_FALSE(p.b.outcome->other || p.b.outcome->problem);
}

TEST(tls_stream, a_token_for_any_ca_in_the_chain_works_and_learns_the_newest_ca) {
  const test_authority first, second(&first);
  const files f;
  const auto own = second.node(2);
  auto where = f.put(first, own);
  f.write("own.pem", own.certificate_pem() + second.pem());
  const auto node = tls_credentials::load(where, node_id{2}).value();
  EXPECT_EQ(node->authority(), second.token_fingerprint());
  for (const auto* named : {&first, &second}) {
    stream_pair p(with_token_for(*named), node->context(1));
    p.handshake();
    EXPECT_EQ(p.b.received, "hello");
    EXPECT_EQ(p.a.outcome->authority, second.token_fingerprint());
  }
}

TEST(tls_stream, a_client_with_a_token_sends_nothing_to_a_node_that_its_ca_did_not_sign) {
  const test_authority ca, other, later(&ca);
  const auto outsider = other.node(2), ours = ca.node(2), client = ca.client("ops");
  const auto old = ca.issue({.uris = {"blixard://node/2"}, .from_s = -3 * day_s, .to_s = -day_s});
  const char* foreign = "not a node of the cluster that issued this token";
  const auto refuses = [](const std::string& named, const std::shared_ptr<SSL_CTX>& node,
                          tls_failure what, const char* expected_text) {
    stream_pair p(tls_credentials::trusting(named)->context(1), node);
    p.handshake();
    EXPECT_EQ(p.b.received, "");
    expect_problem(p.a, what, expected_text, expected_text);
  };
  const auto untrusted = tls_failure::untrusted;
  refuses(ca.token_fingerprint(), with_chain(other, outsider, {other.certificate()}), untrusted,
          foreign);
  refuses(ca.token_fingerprint(), with_chain(other, outsider, {ca.certificate()}), untrusted,
          foreign);
  refuses(ca.token_fingerprint(),
          with_chain(other, outsider, {other.certificate(), ca.certificate()}), untrusted, foreign);
  refuses(later.token_fingerprint(), with_chain(ca, ours, {ca.certificate(), later.certificate()}),
          untrusted, foreign);
  refuses(key_of(ours.certificate.get()).substr(0, 16),
          with_chain(ca, ours, {ours.certificate.get()}), untrusted, foreign);
  refuses("", with_chain(ca, ours, {ca.certificate()}), untrusted, foreign);
  refuses(ca.token_fingerprint(), with_chain(ca, client, {ca.certificate()}),
          tls_failure::wrong_identity, "not a node certificate");
  refuses(ca.token_fingerprint(), with_chain(ca, old, {ca.certificate()}), tls_failure::expired,
          "expired");
}

TEST(tls_stream, the_cluster_ca_certifies_only_nodes_and_the_client_ca_only_clients) {
  const test_authority own({}, "blixard cluster 1"), users, next_users;
  const files f;
  auto where = f.put(own, own.node(2));
  where.of_cluster = true;
  const auto without = tls_credentials::load(where, node_id{2}).value();
  where.clients_ca = f.write("users.pem", users.pem());
  const auto node = tls_credentials::load(where, node_id{2}).value();
  const auto is_accepted = [&](const issued& who, const std::shared_ptr<SSL_CTX>& at) {
    stream_pair p(context_of(own, &who), at);
    p.handshake();
    return p.b.received == "hello";
  };
  EXPECT_TRUE(is_accepted(own.node(1), node->context(1)));
  EXPECT_TRUE(is_accepted(users.client("ops"), node->context(1)));
  EXPECT_FALSE(is_accepted(own.client("ops"), node->context(1)));
  EXPECT_FALSE(is_accepted(users.node(1), node->context(1)));
  EXPECT_FALSE(is_accepted(own.client("ops"), without->context(1)));
  EXPECT_FALSE(is_accepted(users.client("ops"), without->context(1)));

  stream_pair person(credentials_of(own, users.client("ops"))->context(1), node->context(1));
  person.handshake();
  EXPECT_EQ(person.b.outcome->other, parse_identity("blixard://client/ops"));

  f.write("users.pem", next_users.pem());
  const auto renewed = node->context(2'000'000'000);
  EXPECT_TRUE(is_accepted(next_users.client("ops"), renewed));
  EXPECT_FALSE(is_accepted(users.client("ops"), renewed));
}

TEST(tls_stream, a_plaintext_client_gets_a_plaintext_refusal) {
  const cluster_files c;
  stream_pair p(context_of(c.ca, &c.one), context_of(c.ca, &c.two));
  const auto hello = client_hello();
  ASSERT_EQ(::write(p.b.wire.get(), hello.data(), hello.size()),
            static_cast<ssize_t>(hello.size()));
  EXPECT_EQ(p.b.receive().status, io_status::refused);
  EXPECT_EQ(p.b.outcome->problem->what, tls_failure::plaintext);
  char answer[64] = {};
  EXPECT_EQ(::read(p.b.wire.get(), answer, sizeof answer), 12);
  EXPECT_STREQ(answer, "plain answer");
}

TEST(tls_stream, input_that_is_neither_tls_nor_frames_is_refused_without_an_answer) {
  const cluster_files c;
  stream_pair p(context_of(c.ca, &c.one), context_of(c.ca, &c.two));
  ASSERT_EQ(::write(p.b.wire.get(), "GET / HTTP/1.1\r\n\r\n", 18), 18);
  EXPECT_EQ(p.b.receive().status, io_status::refused);
  EXPECT_EQ(p.b.outcome->problem->what, tls_failure::plaintext);
  char answer[64];
  EXPECT_EQ(::read(p.b.wire.get(), answer, sizeof answer), -1);
}

TEST(tls_stream, a_dialler_detects_a_listener_without_tls) {
  const cluster_files c;
  stream_pair p(context_of(c.ca, &c.one), context_of(c.ca, &c.two));
  (void)p.a.send("!");
  const auto hello = client_hello();
  ASSERT_GT(::write(p.a.wire.get(), hello.data(), hello.size()), 0);
  EXPECT_EQ(p.a.receive().status, io_status::refused);
  EXPECT_EQ(p.a.outcome->problem->what, tls_failure::plaintext);
}

}  // namespace
}  // namespace blixard::net
