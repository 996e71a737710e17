// HTTP/1.1 (RFC 9112) as a server reads and writes it, for the API and for /metrics.
//
// Pure: bytes in, a request or a status out. What it does not understand it refuses, above all what
// a proxy in front of it could read in another way: two lengths, folded lines, a bare line feed.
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

/// The head of a request; the views are into the bytes that were parsed.
struct http_request {
  std::string_view method;
  std::string_view path;   // without the query
  std::string_view query;  // behind the "?"
  std::vector<std::pair<std::string_view, std::string_view>> headers;
  bool keep_alive = true;
  std::uint64_t body_bytes = 0;  // that follow
  bool is_chunked = false;       // instead: see http_chunks
  std::size_t size = 0;          // of the head

  [[nodiscard]] bool has_body() const noexcept { return body_bytes != 0 || is_chunked; }
  /// The value of the first header of that name, in whichever case.
  [[nodiscard]] std::optional<std::string_view> header(std::string_view name) const;
  /// Whether a header of that name has that word in its list, as `Connection: keep-alive, Upgrade`.
  [[nodiscard]] bool lists(std::string_view name, std::string_view word) const;
};

/// The first head in `bytes`, nothing if it is not complete yet, or the status to answer with
/// before the connection is closed: 400 malformed, 501 a body in an unknown coding, 505 not HTTP/1.
[[nodiscard]] tl::expected<std::optional<http_request>, int> parse_http_request(
    std::string_view bytes);

/// Reads a body that comes in chunks, cut anywhere.
class http_chunks {
 public:
  /// Appends to `body`, and returns how many of `bytes` it has used; the others are to be given
  /// again. Errors: 400.
  [[nodiscard]] tl::expected<std::size_t, int> take(std::string_view bytes, std::string& body);
  [[nodiscard]] bool is_complete() const noexcept { return next_ == part::nothing; }

 private:
  enum class part : std::uint8_t { size, data, end_of_data, trailer, nothing };
  [[nodiscard]] bool take_line(std::string_view line);

  part next_ = part::size;
  std::uint64_t left_ = 0;  // of the data
};

/// The names and values of a query, in their order and decoded. Nothing: a % lacks its digits.
[[nodiscard]] std::optional<std::vector<std::pair<std::string, std::string>>> parse_http_query(
    std::string_view query);

[[nodiscard]] bool equal_ignoring_case(std::string_view a, std::string_view b) noexcept;
/// The parts of a header's value between the separators, without blanks around them.
[[nodiscard]] std::vector<std::string_view> http_list(std::string_view value, char separator);

struct http_answer {
  int status = 200;
  std::string_view content_type = "text/plain; charset=utf-8";  // empty: it never has a body
  std::string headers;  // more of them: whole lines, with their ends
  std::string body;
};

/// The bytes of an answer. `head_only`: to a HEAD request, the length is told but the body left
/// out.
[[nodiscard]] std::string encode_http_answer(const http_answer& answer, bool keep_alive,
                                             bool head_only);
/// The head of an answer that goes on until the connection ends: a stream, or another protocol.
[[nodiscard]] std::string encode_http_opening(const http_answer& answer);

}  // namespace blixard
