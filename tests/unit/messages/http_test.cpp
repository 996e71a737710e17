// Tests the HTTP request parser and the encoding of responses.
#include "messages/http.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <random>
#include <string>
#include <string_view>
#include <vector>

namespace blixard {
namespace {

using namespace std::string_view_literals;

TEST(http_request, returns_the_path_without_the_query_and_consumes_one_request) {
  const std::string bytes =
      "GET /metrics?name=x HTTP/1.1\r\nHost: a:1\r\nAccept: */*\r\n\r\nGET /next";
  const auto parsed = parse_http_request(bytes);
  ASSERT_TRUE(parsed && *parsed);
  EXPECT_EQ((*parsed)->method, "GET");
  EXPECT_EQ((*parsed)->path, "/metrics");
  EXPECT_TRUE((*parsed)->keep_alive);
  EXPECT_EQ(bytes.substr((*parsed)->size), "GET /next");
}

TEST(http_request, is_incomplete_until_the_blank_line_wherever_it_is_split) {
  const std::string whole = "GET / HTTP/1.1\r\nHost: a\r\n\r\n";
  for (std::size_t cut = 0; cut < whole.size(); ++cut) {
    const auto parsed = parse_http_request(std::string_view(whole).substr(0, cut));
    ASSERT_TRUE(parsed) << cut;
    EXPECT_FALSE(*parsed) << cut;
  }
  EXPECT_TRUE(*parse_http_request(whole));
}

TEST(http_request, keep_alive_follows_version_and_header) {
  const struct {
    const char* bytes;
    bool keeps;
  } cases[] = {
      {"GET / HTTP/1.1\r\n\r\n", true},
      {"GET / HTTP/1.0\r\n\r\n", false},
      {"GET / HTTP/1.1\r\nConnection: close\r\n\r\n", false},
      {"GET / HTTP/1.1\r\ncOnnection:   Close \r\n\r\n", false},
      {"GET / HTTP/1.0\r\nConnection: keep-alive\r\n\r\n", true},
  };
  for (const auto& c : cases) {
    const auto parsed = parse_http_request(c.bytes);
    ASSERT_TRUE(parsed && *parsed) << c.bytes;
    EXPECT_EQ((*parsed)->keep_alive, c.keeps) << c.bytes;
  }
}

TEST(http_request, rejects_malformed_and_unsupported_requests) {
  const struct {
    std::string bytes;
    int status;
  } cases[] = {
      {"\r\n\r\n", 400},
      {"GET\r\n\r\n", 400},
      {"GET /\r\n\r\n", 400},
      {"GET  HTTP/1.1\r\n\r\n", 400},
      {"GET metrics HTTP/1.1\r\n\r\n", 400},
      {"GET /a b HTTP/1.1\r\n\r\n", 400},
      {"G(T / HTTP/1.1\r\n\r\n", 400},
      {"GET / FTP/1.1\r\n\r\n", 400},
      {"GET / HTTP/2.0\r\n\r\n", 505},
      {"GET / HTTP/1.1\r\nno colon\r\n\r\n", 400},
      {"GET / HTTP/1.1\r\n: nameless\r\n\r\n", 400},
      {"GET / HTTP/1.1\r\nHost : space\r\n\r\n", 400},
      {"GET / HTTP/1.1\r\nA: b\r\n folded\r\n\r\n", 400},
      {"GET / HTTP/1.1\r\nA: b\nContent-Length: 5\r\n\r\n", 400},
      {"GET / HTTP/1.1\r\nHost: a\r\nHost: b\r\n\r\n", 400},
      {"POST / HTTP/1.1\r\nContent-Length: +5\r\n\r\n", 400},
      {"POST / HTTP/1.1\r\nContent-Length: 99999999999999999999\r\n\r\n", 400},
      {"POST / HTTP/1.1\r\nContent-Length: 5\r\nContent-Length: 5\r\n\r\n", 400},
      {"POST / HTTP/1.1\r\nContent-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n", 400},
      {"POST / HTTP/1.1\r\nTransfer-Encoding: gzip, chunked\r\n\r\n", 501},
      {std::string("GET /\0 HTTP/1.1\r\n\r\n", 19), 400},
  };
  for (const auto& c : cases) {
    const auto parsed = parse_http_request(c.bytes);
    ASSERT_FALSE(parsed) << c.bytes;
    EXPECT_EQ(parsed.error(), c.status) << c.bytes;
  }
}

TEST(http_request, a_content_length_of_zero_means_no_body) {
  const auto parsed = parse_http_request("GET / HTTP/1.1\r\nContent-Length: 0\r\n\r\n");
  ASSERT_TRUE(parsed && *parsed);
  EXPECT_FALSE((*parsed)->has_body());
}

TEST(http_request, exposes_the_query_the_headers_and_the_body_length) {
  const auto parsed = parse_http_request(
      "POST /a?b=c HTTP/1.1\r\ncontent-LENGTH:  12 \r\nConnection: x, Upgrade\r\n\r\n");
  ASSERT_TRUE(parsed && *parsed);
  EXPECT_EQ((*parsed)->query, "b=c");
  EXPECT_EQ((*parsed)->body_bytes, 12U);
  EXPECT_EQ((*parsed)->header("Content-Length"), "12");
  EXPECT_EQ((*parsed)->header("Host"), std::nullopt);
  EXPECT_TRUE((*parsed)->lists("connection", "upgrade"));
  EXPECT_FALSE((*parsed)->lists("connection", "up"));
}

TEST(http_chunks, decode_the_same_body_wherever_split_and_leave_the_following_bytes) {
  const std::string_view whole = "3;x=y\r\nabc\r\nA\r\n0123\r\n6789\r\n0\r\nTrailer: 1\r\n\r\nGET";
  for (std::size_t cut = 0; cut < whole.size(); ++cut) {
    http_chunks chunks;
    std::string body;
    const auto first = chunks.take(whole.substr(0, cut), body).value();
    const auto second = chunks.take(whole.substr(first), body).value();
    EXPECT_TRUE(chunks.is_complete());
    EXPECT_EQ(body, "abc0123\r\n6789");
    EXPECT_EQ(whole.substr(first + second), "GET");
  }
}

TEST(http_chunks, reject_invalid_sizes_invalid_line_endings_and_overlong_lines) {
  for (const auto& bytes :
       std::vector<std::string>{"x\r\n", "\r\n", "-1\r\n", "1\r\nab\r\n", "1;\n\r\n",
                                "10000000000000000\r\n", std::string(1024, '0')}) {
    std::string body;
    EXPECT_FALSE(http_chunks{}.take(bytes, body)) << bytes;
  }
}

TEST(http_query, is_decoded_and_keeps_its_order) {
  using pairs = std::vector<std::pair<std::string, std::string>>;
  EXPECT_EQ(parse_http_query("l=a=b&&x&l=%c3%BC+%2B"),
            (pairs{{"l", "a=b"}, {"x", ""}, {"l", "ü +"}}));
  for (const auto* wrong : {"a=%", "a=%4", "a=%4g", "%-1=a"}) EXPECT_FALSE(parse_http_query(wrong));
}

TEST(http_request, random_input_yields_a_valid_request_an_error_status_or_nothing) {
  const std::string seeds[] = {
      "GET /metrics?x=1 HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n",
      "HEAD / HTTP/1.0\r\nContent-Length: 0\r\n\r\nGET / HTTP/1.1\r\n\r\n",
  };
  const std::string_view alphabet = "\r\n :/?AGET.10%\t\0\xff"sv;
  std::mt19937 random(7);
  for (int i = 0; i < 100'000; ++i) {
    std::string bytes = seeds[i % 2];
    for (auto changes = random() % 6; changes > 0; --changes) {
      const auto at = random() % bytes.size();
      switch (random() % 3) {
        case 0:
          bytes[at] = alphabet[random() % alphabet.size()];
          break;
        case 1:
          bytes.insert(at, 1, alphabet[random() % alphabet.size()]);
          break;
        case 2:
          bytes.erase(at, random() % 4);
          break;
      }
      if (bytes.empty()) break;
    }
    const auto parsed = parse_http_request(bytes);
    if (!parsed) {
      ASSERT_THAT(parsed.error(), ::testing::AnyOf(400, 501, 505)) << bytes;
    } else if (*parsed) {
      const auto& r = **parsed;
      ASSERT_LE(r.size, bytes.size());
      ASSERT_TRUE(r.path.starts_with('/')) << bytes;
      ASSERT_GE(r.path.data(), bytes.data());
      ASSERT_LE(r.path.data() + r.path.size(), bytes.data() + r.size);
      ASSERT_FALSE(r.method.empty()) << bytes;
    }
  }
}

TEST(http_answer, has_content_length_content_type_and_connection_headers) {
  EXPECT_EQ(
      encode_http_answer({.status = 200, .content_type = "text/plain", .body = "hi"}, true, false),
      "HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nContent-Length: 2\r\n"
      "Connection: keep-alive\r\n\r\nhi");
  EXPECT_EQ(encode_http_answer({.status = 503, .content_type = "a/b", .body = "xyz"}, false, true),
            "HTTP/1.1 503 Service Unavailable\r\nContent-Type: a/b\r\nContent-Length: 3\r\n"
            "Connection: close\r\n\r\n");
}

}  // namespace
}  // namespace blixard
