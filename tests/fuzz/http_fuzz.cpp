// Fuzzes the HTTP request parser. A parsed request must lie within the input, a shorter prefix must
// be incomplete, and trailing bytes must change nothing.
#include "messages/http.hpp"

#include "tests/fuzz/fuzz.hpp"

namespace blixard::fuzz {
namespace {

/// Decodes a chunked body that arrives in reads of `read_bytes` bytes. Returns nullopt if the body
/// is invalid or incomplete.
std::optional<std::string> body_in(std::string_view bytes, std::size_t read_bytes) {
  http_chunks chunks;
  std::string body;
  std::string waiting;
  for (std::size_t at = 0; at < bytes.size() && !chunks.is_complete(); at += read_bytes) {
    waiting += bytes.substr(at, read_bytes);
    const auto used = chunks.take(waiting, body);
    if (!used) return std::nullopt;
    waiting.erase(0, *used);
  }
  return chunks.is_complete() ? std::optional{body} : std::nullopt;
}

}  // namespace

void one(input in) {
  const slice bytes = whole(in.rest());
  const std::string_view text = bytes.text();
  const auto got = parse_http_request(text);
  if (!got) {
    CHECK(got.error() == 400 || got.error() == 501 || got.error() == 505);
    return;
  }
  if (!*got) return;
  const http_request& r = **got;
  CHECK(r.size > 0 && r.size <= text.size());
  CHECK(!r.method.empty());
  CHECK(r.path.starts_with('/'));
  CHECK(r.path.data() > r.method.data() && r.path.data() + r.path.size() <= text.data() + r.size);
  const auto less = parse_http_request(text.substr(0, r.size - 1));
  CHECK(less.has_value() && !*less);
  const auto alone = parse_http_request(text.substr(0, r.size));
  CHECK(alone.has_value() && *alone && (*alone)->path == r.path);
  (void)parse_http_query(r.query);
  if (r.is_chunked)
    CHECK(body_in(text.substr(r.size), 1) == body_in(text.substr(r.size), text.size()));
}

std::vector<std::string> examples() {
  return {
      "GET /metrics?x=1 HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n",
      "HEAD /livez HTTP/1.0\r\nConnection: keep-alive\r\nContent-Length: 0\r\n\r\nGET / HTTP/1.1",
      "POST /?a=%41+b HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n2;x\r\nab\r\n0\r\nA: b\r\n\r\n",
      "GET / HTTP/2.0\r\n\r\n"};
}

}  // namespace blixard::fuzz
