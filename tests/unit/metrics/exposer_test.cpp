// Tests the metrics HTTP endpoint over loopback sockets: its responses, and its resilience to
// clients that stall, flood it, send garbage or disappear.
#include "metrics/exposer.hpp"

#include <arpa/inet.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <netinet/in.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <atomic>
#include <stdexcept>
#include <string>
#include <utility>
#include <vector>

#include "metrics/registry.hpp"
#include "runtime/api/server.hpp"
#include "runtime/net/transport/transport.hpp"

namespace blixard::metrics {
namespace {

using ::testing::EndsWith;
using ::testing::HasSubstr;
using ::testing::StartsWith;

/// A blocking client connection.
class client {
 public:
  explicit client(const net::address& address) {
    fd_ = ::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    sockaddr_in to{};
    to.sin_family = AF_INET;
    to.sin_port = htons(address.port());
    to.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    EXPECT_EQ(::connect(fd_, reinterpret_cast<sockaddr*>(&to), sizeof to), 0);
  }
  client(client&& o) noexcept : fd_(std::exchange(o.fd_, -1)) {}
  client& operator=(client&&) = delete;
  ~client() { close(); }

  void send(std::string_view bytes) const {
    while (!bytes.empty()) {
      const auto put = ::send(fd_, bytes.data(), bytes.size(), MSG_NOSIGNAL);
      if (put <= 0) return;  // the server closed; its response has the reason
      bytes.remove_prefix(static_cast<std::size_t>(put));
    }
  }
  /// Reads until the server closes the connection.
  [[nodiscard]] std::string read_all() const {
    std::string out;
    char buffer[4096];
    for (ssize_t got; (got = ::recv(fd_, buffer, sizeof buffer, 0)) > 0;)
      out.append(buffer, static_cast<std::size_t>(got));
    return out;
  }
  /// Reads up to and including `end`.
  [[nodiscard]] std::string read_until(std::string_view end) const {
    std::string out;
    char byte = 0;
    while (!out.ends_with(end) && ::recv(fd_, &byte, 1, 0) == 1) out += byte;
    return out;
  }
  /// Waits, without reading, for the server to close. A byte that is sent then causes a reset.
  [[nodiscard]] bool is_reset() const {
    pollfd waiting{fd_, 0, 0};
    for (int i = 0; i < 600 && ::poll(&waiting, 1, 50) == 0; ++i) send("x");
    return (waiting.revents & (POLLERR | POLLHUP)) != 0;
  }
  void half_close() const { ::shutdown(fd_, SHUT_WR); }
  void close() {
    if (fd_ >= 0) ::close(std::exchange(fd_, -1));
  }

 private:
  int fd_ = -1;
};

/// The node's I/O loop never runs here, as in a node that is starting or hung.
struct exposer_test : ::testing::Test, net::transport_handler {
  registry numbers{"test"};
  std::atomic<bool> has_leader{true};
  exposer_sources sources{
      .metrics = [this] { return numbers.text(); },
      .ready =
          [this] {
            return has_leader ? readiness{} : readiness{{"no leader", "apply lag 2000"}};
          }};
  api::server_limits limits = api::metrics_limits;
  routing::buffer_pool pool;
  net::loop loop;
  net::transport io{loop, pool, *this, {.self = node_id{1}}};

  void on_frames(const net::connection_info&, std::span<const frame_ptr>) override {}

  auto open(const net::address& where) {
    api::server_options options{.bind = where, .limits = limits};
    options.limits.tick_ms = 10;
    options.answer_all = [pages = sources](const auto& r) { return handle_request(r, pages); };
    return api::server::open(std::move(options), loop, io);
  }
  std::unique_ptr<api::server> start() {
    auto out = open(net::address::loopback(0)).value();
    out->start();
    return out;
  }
  static std::string get(const api::server& e, const std::string& path) {
    const client c(e.address());
    c.send("GET " + path + " HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
    return c.read_all();
  }
  /// Sends `request` and reads until the server closes the connection. Tries again if there is no
  /// response, because a short request timeout can expire between connecting and sending.
  static std::string send_in_time(const api::server& e, std::string_view request) {
    std::string answer;
    for (int tries = 0; answer.empty() && tries < 10; ++tries) {
      const client c(e.address());
      c.send(request);
      answer = c.read_all();
    }
    return answer;
  }
};

TEST_F(exposer_test, serves_the_registrys_metrics) {
  const auto e = start();
  numbers.gauge<metric::raft_term>().set(12U);
  const auto answer = get(*e, "/metrics");
  EXPECT_THAT(answer, StartsWith("HTTP/1.1 200 OK\r\n"));
  EXPECT_THAT(answer, HasSubstr("Content-Type: text/plain; version=0.0.4"));
  EXPECT_THAT(answer, HasSubstr("\nblixard_raft_term 12\n"));
}

TEST_F(exposer_test, serves_vm_metrics_or_403_with_a_reason) {
  using page = tl::expected<std::string, std::string>;
  sources.vms = [] { return page{"web 1\n"}; };
  EXPECT_THAT(get(*start(), "/metrics/vms"), EndsWith("\r\n\r\nweb 1\n"));
  sources.vms = [] { return page{tl::unexpect, "no"}; };
  EXPECT_THAT(get(*start(), "/metrics/vms"), StartsWith("HTTP/1.1 403 "));
  EXPECT_THAT(get(*start(), "/metrics/vms"), EndsWith("\r\n\r\nno\n"));
}

TEST_F(exposer_test, readyz_gives_the_reasons) {
  const auto e = start();
  EXPECT_THAT(get(*e, "/readyz"), StartsWith("HTTP/1.1 200 OK"));
  has_leader = false;
  const auto answer = get(*e, "/readyz");
  EXPECT_THAT(answer, StartsWith("HTTP/1.1 503 "));
  EXPECT_THAT(answer,
              EndsWith("{\"ready\":false,\"reasons\":[\"no leader\",\"apply lag 2000\"]}\n"));
  EXPECT_THAT(get(*e, "/livez"), EndsWith("{\"live\":true,\"reasons\":[]}\n"));
}

TEST_F(exposer_test, other_paths_and_methods_are_refused) {
  const auto e = start();
  EXPECT_THAT(get(*e, "/"), StartsWith("HTTP/1.1 404 "));
  EXPECT_THAT(get(*e, "/metrics/"), StartsWith("HTTP/1.1 404 "));
  EXPECT_THAT(get(*e, "/v1/openapi.json"), StartsWith("HTTP/1.1 404 ")) << "the API is not served";
  EXPECT_THAT(send_in_time(*e, "GET /livez HTTP/1.1\r\nContent-Length: 1\r\n\r\nx"),
              StartsWith("HTTP/1.1 413 "));
  const client c(e->address());
  c.send("DELETE /metrics HTTP/1.0\r\n\r\n");
  const auto answer = c.read_all();
  EXPECT_THAT(answer, StartsWith("HTTP/1.1 405 "));
  EXPECT_THAT(answer, HasSubstr("Allow: GET, HEAD"));
}

TEST_F(exposer_test, a_head_request_gets_no_body) {
  const auto e = start();
  const client c(e->address());
  c.send("HEAD /livez HTTP/1.0\r\n\r\n");
  const auto answer = c.read_all();
  EXPECT_THAT(answer, StartsWith("HTTP/1.1 200 OK"));
  EXPECT_THAT(answer, EndsWith("\r\n\r\n"));
}

TEST_F(exposer_test, one_connection_serves_many_pipelined_requests) {
  const auto e = start();
  const client c(e->address());
  std::string many;
  for (int i = 0; i < 50; ++i) many += "GET /livez HTTP/1.1\r\n\r\n";
  c.send(many);
  for (int i = 0; i < 50; ++i) EXPECT_THAT(c.read_until("}\n"), HasSubstr("200 OK")) << i;
}

TEST_F(exposer_test, a_request_may_arrive_byte_by_byte) {
  const auto e = start();
  const client c(e->address());
  for (const char byte : std::string("GET /livez HTTP/1.0\r\nA: b\r\n\r\n")) c.send({&byte, 1});
  EXPECT_THAT(c.read_all(), StartsWith("HTTP/1.1 200 OK"));
}

TEST_F(exposer_test, an_invalid_request_gets_400_and_the_connection_is_closed) {
  const auto e = start();
  const client c(e->address());
  c.send("\x16\x03\x01 this is not HTTP\r\n\r\n");
  EXPECT_THAT(c.read_all(), StartsWith("HTTP/1.1 400 "));
}

TEST_F(exposer_test, an_endless_request_is_answered_with_431) {
  const auto e = start();
  const client c(e->address());
  c.send("GET /metrics HTTP/1.1\r\nX: " + std::string(9'000, 'a'));
  EXPECT_THAT(c.read_all(), StartsWith("HTTP/1.1 431 "));
}

TEST_F(exposer_test, a_half_closed_client_still_gets_its_answer) {
  const auto e = start();
  const client c(e->address());
  c.send("GET /livez HTTP/1.0\r\n\r\n");
  c.half_close();
  EXPECT_THAT(c.read_all(), StartsWith("HTTP/1.1 200 OK"));
}

TEST_F(exposer_test, a_client_that_sends_half_a_request_is_closed_and_others_are_served) {
  limits.head_ms = 50;
  const auto e = open(net::address::loopback(0)).value();
  const client stalled(e->address());
  stalled.send("GET /metr");
  e->start();  // only now, so that the timeout cannot expire before the bytes are sent
  EXPECT_THAT(send_in_time(*e, "GET /livez HTTP/1.0\r\n\r\n"), StartsWith("HTTP/1.1 200 OK"));
  EXPECT_THAT(stalled.read_all(), StartsWith("HTTP/1.1 408 "));
}

TEST_F(exposer_test, a_client_that_never_reads_responses_is_closed) {
  limits.answer_ms = 50;
  const auto e = start();
  client greedy(e->address());
  // Request more data than the socket buffers can hold, and read none of it.
  std::string many;
  for (int i = 0; i < 1'600; ++i) many += "GET /metrics HTTP/1.1\r\n\r\n";
  greedy.send(many);
  EXPECT_THAT(get(*e, "/livez"), StartsWith("HTTP/1.1 200 OK"));
  EXPECT_TRUE(greedy.is_reset());
}

TEST_F(exposer_test, the_request_timeout_also_applies_to_a_partial_second_request) {
  limits.head_ms = 50;
  limits.idle_ms = 3'600'000;
  const auto e = start();
  // returns when the server closes the connection
  EXPECT_THAT(send_in_time(*e, "GET /livez HTTP/1.1\r\n\r\nGET /metr"), HasSubstr("200 OK"));
}

TEST_F(exposer_test, new_requests_are_served_when_idle_clients_reach_the_connection_limit) {
  limits.head_ms = limits.idle_ms = 3'600'000;
  limits.connections_max = 8;
  const auto e = start();
  const client scraper(e->address());
  scraper.send("GET /livez HTTP/1.1\r\n\r\n");
  EXPECT_THAT(scraper.read_until("}\n"), HasSubstr("200 OK"));
  std::vector<client> crowd;
  for (int i = 0; i < 30; ++i) {
    crowd.emplace_back(e->address());
    crowd.back().send("GET /metr");
  }
  EXPECT_THAT(get(*e, "/livez"), StartsWith("HTTP/1.1 200 OK"));
  EXPECT_EQ(scraper.read_all(), "") << "the longest-idle connection is closed first";
  EXPECT_EQ(crowd.front().read_all(), "");
  crowd.back().send("ics HTTP/1.0\r\n\r\n");
  EXPECT_THAT(crowd.back().read_all(), StartsWith("HTTP/1.1 200 OK"))
      << "the newest connections stay open";
}

TEST_F(exposer_test, a_client_that_receives_a_response_outlasts_idle_clients) {
  limits.head_ms = limits.answer_ms = 3'600'000;
  limits.connections_max = 4;
  const std::string page(16 << 20, 'x');  // more than the socket buffers hold
  sources.metrics = [&page] { return page; };
  const auto e = start();
  const client scraper(e->address());
  scraper.send("GET /metrics HTTP/1.1\r\n\r\n");
  scraper.half_close();
  EXPECT_THAT(scraper.read_until("\r\n\r\n"), StartsWith("HTTP/1.1 200 OK"));
  std::vector<client> crowd;
  for (int i = 0; i < 8; ++i) crowd.emplace_back(e->address());
  EXPECT_EQ(crowd.front().read_all(), "");
  EXPECT_EQ(scraper.read_all().size(), page.size());
}

TEST_F(exposer_test, the_error_for_a_port_in_use_includes_the_address) {
  const auto e = start();
  const auto second = open(e->address());
  ASSERT_FALSE(second);
  EXPECT_EQ(second.error().code, errc::unavailable);
  EXPECT_THAT(second.error().message, HasSubstr(e->address().to_string()));
  EXPECT_THAT(second.error().message, HasSubstr("in use"));
}

TEST_F(exposer_test, the_port_is_released_when_the_exposer_is_destroyed) {
  auto e = start();
  const auto address = e->address();
  EXPECT_THAT(get(*e, "/livez"), StartsWith("HTTP/1.1 200 OK"));
  e.reset();
  const auto again = open(address);
  EXPECT_TRUE(again) << again.error().message;
}

TEST_F(exposer_test, a_source_that_fails_is_answered_with_500) {
  sources.metrics = []() -> std::string { throw std::runtime_error("broken"); };
  const auto e = start();
  EXPECT_THAT(get(*e, "/metrics"), StartsWith("HTTP/1.1 500 "));
  EXPECT_THAT(get(*e, "/livez"), StartsWith("HTTP/1.1 200 "));
}

}  // namespace
}  // namespace blixard::metrics
