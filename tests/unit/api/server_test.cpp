// Tests the HTTP server's limits over loopback. The fake node is a transport handler that answers
// `kv get` with a 1 MiB value and `kv list` with a long list, and never answers other requests.
#include "runtime/api/server.hpp"

#include <arpa/inet.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <sys/socket.h>

#include <array>
#include <chrono>
#include <set>
#include <thread>

#include "messages/proto.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/net/transport/transport.hpp"

namespace blixard::api {
namespace {

class test_client {
 public:
  explicit test_client(const net::address& to, std::string_view first_bytes = {})
      : fd_(::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0)) {
    const timeval timeout{60, 0};
    ::setsockopt(fd_.get(), SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout);
    const sockaddr_in where{AF_INET, htons(to.port()), {htonl(INADDR_LOOPBACK)}};
    EXPECT_EQ(::connect(fd_.get(), reinterpret_cast<const sockaddr*>(&where), sizeof where), 0);
    send(first_bytes);
  }
  void send(std::string_view bytes) const {
    (void)::send(fd_.get(), bytes.data(), bytes.size(), MSG_NOSIGNAL);
  }
  /// Reads only the status code of the next response. Returns "end" if the server closes the
  /// connection instead, and "silence" on timeout.
  [[nodiscard]] std::string status() const {
    std::array<char, 12> line{};
    const auto n = ::recv(fd_.get(), line.data(), line.size(), MSG_WAITALL);
    return n == 12 ? std::string(line.data() + 9, 3) : n < 0 && errno == EAGAIN ? "silence" : "end";
  }

 private:
  unique_fd fd_;
};

class running_server : public ::testing::Test, public net::transport_handler {
 protected:
  void start(const server_limits& limits) {
    listen(limits);
    serve();
  }
  /// Clients can connect and send after this call, but the server accepts them only in serve().
  void listen(const server_limits& limits) {
    server_options options{.bind = net::address::loopback(0), .limits = limits};
    options.limits.tick_ms = 10;
    http = server::open(std::move(options), loop, io).value();
  }
  void serve() {
    http->start();
    io_thread = std::thread([this] { loop.run(); });
  }
  void TearDown() override {
    http->stop();
    loop.stop();
    io_thread.join();
    EXPECT_EQ(disconnects.load(), client_ids.size())
        << "the node should see every client disconnect";
  }

  void on_frames(const net::connection_info& from, std::span<const frame_ptr> frames) override {
    client_ids.insert(from.id);
    ++requests;
    pb::Query q;
    if (!parse(q, frames[0]->body()) || !(q.has_kv_get() || q.has_kv_list())) return;
    pb::Answer a;
    if (q.has_kv_get()) a.mutable_kv()->set_value(std::string(limits::MiB, 'x'));
    for (int i = 0; q.has_kv_list() && i < 1000; ++i)  // its JSON exceeds a socket's buffers
      a.mutable_kv_items()->add_items()->set_value(std::string(3000, '\1'));
    const frame_header head{.kind = frame_kind::answer, .request = frames[0]->header().request};
    EXPECT_TRUE(io.send(from.id, frame::make(head, to_slice(a))));
  }
  void on_disconnected(const net::connection_info& /*who*/, net::close_reason /*why*/) override {
    ++disconnects;
  }

  template <class Count>
  static bool reaches(const Count& count, std::size_t wanted) {
    for (int i = 0; i < 60'000 && count < wanted; ++i)
      std::this_thread::sleep_for(std::chrono::milliseconds(1));
    return count >= wanted;
  }
  [[nodiscard]] test_client open_client(std::string_view first_bytes = {}) const {
    return test_client(http->address(), first_bytes);
  }

  static constexpr std::string_view unanswered = "GET /v1/vm/list?timeout=600 HTTP/1.1\r\n\r\n";
  static constexpr std::string_view answered = "GET /v1/kv/get?key=k HTTP/1.1\r\n\r\n";
  static constexpr std::string_view post =
      "POST /v1/kv/put HTTP/1.1\r\nContent-Type: application/json\r\n";

  routing::buffer_pool pool;
  std::unique_ptr<server> http;
  net::loop loop;
  net::transport io{loop, pool, *this, {.self = node_id{1}}};
  std::thread io_thread;
  std::set<connection_id> client_ids;
  std::atomic<std::size_t> requests{0};
  std::atomic<std::size_t> disconnects{0};
};

TEST_F(running_server, closes_idle_and_slow_connections) {
  listen({.head_ms = 200, .body_ms = 200, .idle_ms = 200});
  const auto silent = open_client();
  const auto half_head = open_client("GET /v1/vm");
  const auto half_body = open_client(std::string(post) + "Content-Length: 9\r\n\r\n{");
  serve();  // only now, so that no timeout expires before a client has sent its bytes
  EXPECT_EQ(silent.status(), "end");
  EXPECT_EQ(half_head.status(), "408");
  EXPECT_EQ(half_body.status(), "408");
}

TEST_F(running_server, limits_body_size_per_request_and_in_total) {
  start({.body_max_bytes = 200'000, .bodies_max_bytes = 250'000});
  const auto head = [](const std::string& more) { return std::string(post) + more + "\r\n\r\n"; };
  EXPECT_EQ(open_client(head("Expect: 100-continue\r\nContent-Length: 200001")).status(), "413");
  EXPECT_EQ(open_client(head("Expect: 100-continue\r\nContent-Length: 200000")).status(), "100");
  EXPECT_EQ(
      open_client(head("Transfer-Encoding: chunked") + "fffff\r\n" + std::string(200'001, ' '))
          .status(),
      "413");
  const auto most = head("Content-Length: 200000") + std::string(199'999, ' ');
  const std::array both{open_client(most), open_client(most)};
  ASSERT_TRUE(reaches(http->counters().dropped, 1));
  for (const auto& one : both) one.send(" ");
  EXPECT_THAT((std::array{both[0].status(), both[1].status()}),
              ::testing::UnorderedElementsAre("400", "429"));
}

TEST_F(running_server, a_login_has_a_small_body_because_anybody_can_send_one) {
  start({.login_max_bytes = 100});
  const std::string login =
      "POST /v1/login HTTP/1.1\r\nContent-Type: application/json\r\nExpect: 100-continue\r\n";
  EXPECT_EQ(open_client(login + "Content-Length: 100\r\n\r\n").status(), "100");
  EXPECT_EQ(open_client(login + "Content-Length: 101\r\n\r\n").status(), "413");
}

TEST_F(running_server, answers_all_pipelined_requests_that_need_no_node) {
  start({});
  std::string many;
  for (int i = 0; i < 50; ++i) many += "GET /missing HTTP/1.1\r\n\r\n";
  const auto client = open_client(many);
  EXPECT_TRUE(reaches(http->counters().requests, 50));
}

TEST_F(running_server, evicts_idle_connections_and_reserves_some_for_non_stream_requests) {
  start({.connections_max = 4});
  constexpr std::string_view stream =
      "GET /v1/vm/console?name=a HTTP/1.1\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
      "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Version: 13\r\n\r\n";
  const std::array streams{open_client(stream), open_client(stream), open_client(stream)};
  ASSERT_TRUE(reaches(requests, 3));
  EXPECT_EQ(open_client(stream).status(), "429");
  const auto idle = open_client();
  const auto busy = open_client(unanswered);
  EXPECT_EQ(idle.status(), "end");
  ASSERT_TRUE(reaches(requests, 4));
  EXPECT_EQ(open_client(answered).status(), "end");
}

TEST_F(running_server, drops_clients_that_do_not_read_and_serves_the_others) {
  start({.answers_max_bytes = 2 * limits::MiB});
  std::string many;
  for (int i = 0; i < 100; ++i) many += answered;
  std::vector<test_client> non_readers;
  non_readers.reserve(8);
  for (int i = 0; i < 8; ++i) non_readers.push_back(open_client(many));
  ASSERT_TRUE(reaches(http->counters().dropped, 7));
  EXPECT_LT(requests, 100U) << "a pipelined request waits until the previous response is read";
  EXPECT_EQ(open_client(answered).status(), "200");
}

TEST_F(running_server, refuses_long_lists_beyond_its_budget_until_their_readers_are_dropped) {
  start({.answers_max_bytes = 2 * limits::MiB});
  constexpr std::string_view list = "GET /v1/kv/list HTTP/1.1\r\n\r\n";
  const auto first = open_client(list);
  ASSERT_EQ(first.status(), "200");
  const auto second = open_client(list);
  ASSERT_EQ(second.status(), "200");
  const auto third = open_client(list);
  EXPECT_TRUE(third.status() == "429" || http->counters().dropped != 0);
  EXPECT_EQ(open_client(answered).status(), "200");
  ASSERT_TRUE(reaches(http->counters().dropped, 1));
  EXPECT_EQ(open_client(list).status(), "200");
}

TEST_F(running_server, times_out_if_the_node_does_not_answer_and_releases_closed_connections) {
  start({.answer_ms = 200});
  EXPECT_EQ(open_client("GET /v1/vm/list?timeout=0.01 HTTP/1.1\r\n\r\n").status(), "504");
  {
    const auto leaves = open_client(unanswered);
    ASSERT_TRUE(reaches(requests, 2));
  }
  EXPECT_TRUE(reaches(disconnects, 2));
}

}  // namespace
}  // namespace blixard::api
