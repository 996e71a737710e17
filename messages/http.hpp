// Server-side HTTP/1.1 (RFC 9112) parsing and encoding, for the API and /metrics.
//
// These functions do no I/O: they turn bytes into a request or an error status. The parser rejects
// everything that it does not understand, especially input that a proxy might interpret
// differently: two length headers, folded lines, or a bare line feed.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <utility>
#include <vector>

namespace blixard {

/// A request's line and headers. The views point into the parsed bytes.
struct http_request {
  std::string_view method;
  std::string_view path;   // without the query
  std::string_view query;  // after the "?"
  std::vector<std::pair<std::string_view, std::string_view>> headers;
  bool keep_alive = true;
  bool accepts_chunks = true;    // false for HTTP/1.0
  std::uint64_t body_bytes = 0;  // from Content-Length
  bool is_chunked = false;       // the body is chunked; see http_chunks
  std::size_t size = 0;          // bytes of the request line and headers

  [[nodiscard]] bool has_body() const noexcept { return body_bytes != 0 || is_chunked; }
  /// Returns the value of the first header with that name, ignoring case.
  [[nodiscard]] std::optional<std::string_view> header(std::string_view name) const;
  /// Returns true if a header with that name lists the value, as in `Connection: keep-alive,
  /// Upgrade`.
  [[nodiscard]] bool lists(std::string_view name, std::string_view item) const;
};

/// Parses the first request head in `bytes`. Returns nothing if it is incomplete. On error, returns
/// the status to send before closing the connection: 400 (malformed), 501 (unknown transfer coding)
/// or 505 (not HTTP/1).
[[nodiscard]] tl::expected<std::optional<http_request>, int> parse_http_request(
    std::string_view bytes);

/// Decodes a chunked body incrementally. The input may be split at any byte.
class http_chunks {
 public:
  /// Appends decoded data to `body` and returns the number of bytes consumed. Pass the remaining
  /// bytes again in the next call. Errors: 400.
  [[nodiscard]] tl::expected<std::size_t, int> take(std::string_view bytes, std::string& body);
  [[nodiscard]] bool is_complete() const noexcept { return next_ == part::nothing; }

 private:
  enum class part : std::uint8_t { size, data, end_of_data, trailer, nothing };
  [[nodiscard]] bool take_line(std::string_view line);

  part next_ = part::size;
  std::uint64_t left_ = 0;  // bytes remaining in the current chunk
};

/// Returns the decoded names and values of a query string, in order. Returns nothing if a percent
/// escape is invalid.
[[nodiscard]] std::optional<std::vector<std::pair<std::string, std::string>>> parse_http_query(
    std::string_view query);

[[nodiscard]] bool equal_ignoring_case(std::string_view a, std::string_view b) noexcept;
/// Splits a header value at the separator and trims whitespace from each item.
[[nodiscard]] std::vector<std::string_view> http_list(std::string_view value, char separator);

struct http_answer {
  int status = 200;
  std::string_view content_type = "text/plain; charset=utf-8";  // empty if the status has no body
  std::string headers;  // additional header lines, including their line ends
  std::string body;
};

/// Encodes a response. With `head_only` (for a HEAD request), it includes Content-Length but omits
/// the body.
[[nodiscard]] std::string encode_http_answer(const http_answer& answer, bool keep_alive,
                                             bool head_only);
/// Encodes the head of a response that lasts until the connection closes: a stream or a protocol
/// upgrade.
[[nodiscard]] std::string encode_http_opening(const http_answer& answer);

}  // namespace blixard
