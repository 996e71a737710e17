// Parses requests and encodes responses; see http.hpp.
#include "messages/http.hpp"

#include <algorithm>
#include <array>
#include <charconv>

namespace blixard {
namespace {

constexpr std::string_view line_end = "\r\n";
constexpr std::size_t chunk_line_max_bytes = 1024;

char in_lower_case(char c) { return c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c; }

std::string_view trim(std::string_view text) {
  while (!text.empty() && (text.front() == ' ' || text.front() == '\t')) text.remove_prefix(1);
  while (!text.empty() && (text.back() == ' ' || text.back() == '\t')) text.remove_suffix(1);
  return text;
}

/// Returns true for a token as defined in RFC 9110 section 5.6.2.
bool is_token(std::string_view text) {
  constexpr std::string_view marks = "!#$%&'*+-.^_`|~";
  return !text.empty() && std::ranges::all_of(text, [&](char c) {
    const char letter = in_lower_case(c);
    return (letter >= 'a' && letter <= 'z') || (c >= '0' && c <= '9') ||
           marks.find(c) != std::string_view::npos;
  });
}

bool has_control_character(std::string_view text) {
  return std::ranges::any_of(text,
                             [](unsigned char c) { return (c < ' ' && c != '\t') || c == 0x7f; });
}

/// Parses a number. Returns nothing unless the text consists only of digits.
std::optional<std::uint64_t> number_in(std::string_view text, int base) {
  std::uint64_t n = 0;
  const auto* const end = text.data() + text.size();
  const auto got = std::from_chars(text.data(), end, n, base);
  return got.ec == std::errc{} && got.ptr == end ? std::optional{n} : std::nullopt;
}

/// Parses a line such as "GET /metrics?x=1 HTTP/1.1" into `out`. Returns 0 or an error status.
int parse_request_line(std::string_view line, http_request& out) {
  const auto first = line.find(' ');
  const auto last = line.rfind(' ');
  if (first == std::string_view::npos || first == last) return 400;
  out.method = line.substr(0, first);
  const auto target = line.substr(first + 1, last - first - 1);
  const auto version = line.substr(last + 1);
  if (!is_token(out.method) || target.empty() || target.front() != '/') return 400;
  if (std::ranges::any_of(target, [](unsigned char c) { return c <= ' '; })) return 400;
  if (!version.starts_with("HTTP/")) return 400;
  if (version != "HTTP/1.1" && version != "HTTP/1.0") return 505;
  out.keep_alive = out.accepts_chunks = version == "HTTP/1.1";
  const auto mark = target.find('?');
  out.path = target.substr(0, mark);
  if (mark != std::string_view::npos) out.query = target.substr(mark + 1);
  return 0;
}

/// Determines the body's length and whether the connection stays open. Returns 0 or an error
/// status.
int read_framing(http_request& r) {
  int lengths = 0;
  int hosts = 0;
  for (const auto& [name, value] : r.headers) {
    hosts += equal_ignoring_case(name, "host") ? 1 : 0;
    if (equal_ignoring_case(name, "content-length")) {
      const auto n = number_in(value, 10);
      if (!n) return 400;
      r.body_bytes = *n;
      ++lengths;
    } else if (equal_ignoring_case(name, "transfer-encoding")) {
      if (!equal_ignoring_case(value, "chunked")) return 501;
      r.is_chunked = true;
      ++lengths;
    }
  }
  r.keep_alive =
      (r.keep_alive || r.lists("connection", "keep-alive")) && !r.lists("connection", "close");
  return lengths > 1 || hosts > 1 ? 400 : 0;
}

std::optional<std::string> decoded(std::string_view text) {
  std::string out;
  for (std::size_t at = 0; at < text.size(); ++at) {
    if (text[at] != '%') {
      out += text[at] == '+' ? ' ' : text[at];
      continue;
    }
    const auto byte = at + 2 < text.size() ? number_in(text.substr(at + 1, 2), 16) : std::nullopt;
    if (!byte) return std::nullopt;
    out += static_cast<char>(*byte);
    at += 2;
  }
  return out;
}

std::string_view reason_phrase(int status) {
  static constexpr auto phrases =
      std::to_array<std::pair<int, std::string_view>>({{101, "Switching Protocols"},
                                                       {200, "OK"},
                                                       {304, "Not Modified"},
                                                       {400, "Bad Request"},
                                                       {401, "Unauthorized"},
                                                       {403, "Forbidden"},
                                                       {404, "Not Found"},
                                                       {405, "Method Not Allowed"},
                                                       {408, "Request Timeout"},
                                                       {409, "Conflict"},
                                                       {410, "Gone"},
                                                       {411, "Length Required"},
                                                       {412, "Precondition Failed"},
                                                       {413, "Content Too Large"},
                                                       {415, "Unsupported Media Type"},
                                                       {421, "Misdirected Request"},
                                                       {422, "Unprocessable Content"},
                                                       {426, "Upgrade Required"},
                                                       {429, "Too Many Requests"},
                                                       {431, "Request Header Fields Too Large"},
                                                       {501, "Not Implemented"},
                                                       {503, "Service Unavailable"},
                                                       {504, "Gateway Timeout"},
                                                       {505, "HTTP Version Not Supported"},
                                                       {507, "Insufficient Storage"}});
  for (const auto& [known, phrase] : phrases)
    if (known == status) return phrase;
  return "Internal Server Error";
}

/// Encodes the status line and all headers except Content-Length and Connection.
std::string encode_status_and_headers(const http_answer& answer) {
  std::string out = "HTTP/1.1 " + std::to_string(answer.status) + " ";
  out.append(reason_phrase(answer.status)).append(line_end);
  if (!answer.content_type.empty())
    out.append("Content-Type: ").append(answer.content_type).append(line_end);
  return out.append(answer.headers);
}

}  // namespace

bool equal_ignoring_case(std::string_view a, std::string_view b) noexcept {
  return std::ranges::equal(a, b, {}, in_lower_case, in_lower_case);
}

std::vector<std::string_view> http_list(std::string_view value, char separator) {
  std::vector<std::string_view> out;
  while (!value.empty()) {
    const auto end = std::min(value.find(separator), value.size());
    if (const auto part = trim(value.substr(0, end)); !part.empty()) out.push_back(part);
    value.remove_prefix(std::min(end + 1, value.size()));
  }
  return out;
}

std::optional<std::string_view> http_request::header(std::string_view name) const {
  for (const auto& [header_name, value] : headers)
    if (equal_ignoring_case(header_name, name)) return value;
  return std::nullopt;
}

bool http_request::lists(std::string_view name, std::string_view item) const {
  for (const auto& [header_name, value] : headers)
    if (equal_ignoring_case(header_name, name))
      for (const auto part : http_list(value, ','))
        if (equal_ignoring_case(part, item)) return true;
  return false;
}

tl::expected<std::optional<http_request>, int> parse_http_request(std::string_view bytes) {
  const auto end = bytes.find("\r\n\r\n");
  if (end == std::string_view::npos) return std::optional<http_request>{};
  http_request out;
  out.size = end + 4;
  auto rest = bytes.substr(0, end + 2);
  auto next_line = [&rest] {
    const auto at = rest.find(line_end);
    const auto line = rest.substr(0, at);
    rest.remove_prefix(at + 2);
    return line;
  };
  if (const int refused = parse_request_line(next_line(), out); refused != 0)
    return tl::unexpected(refused);
  while (!rest.empty()) {
    const auto line = next_line();
    const auto colon = line.find(':');
    if (colon == std::string_view::npos || !is_token(line.substr(0, colon)) ||
        has_control_character(line))
      return tl::unexpected(400);
    out.headers.emplace_back(line.substr(0, colon), trim(line.substr(colon + 1)));
  }
  if (const int refused = read_framing(out); refused != 0) return tl::unexpected(refused);
  return out;
}

tl::expected<std::size_t, int> http_chunks::take(std::string_view bytes, std::string& body) {
  std::size_t used = 0;
  while (used < bytes.size() && !is_complete()) {
    const auto rest = bytes.substr(used);
    if (next_ == part::data) {
      const auto data = rest.substr(0, std::min<std::uint64_t>(left_, rest.size()));
      body.append(data);
      used += data.size();
      left_ -= data.size();
      if (left_ == 0) next_ = part::end_of_data;
      continue;
    }
    const auto end = rest.substr(0, chunk_line_max_bytes).find(line_end);
    if (end == std::string_view::npos && rest.size() < chunk_line_max_bytes) break;
    if (end == std::string_view::npos || !take_line(rest.substr(0, end)))
      return tl::unexpected(400);
    used += end + line_end.size();
  }
  return used;
}

/// Handles one line of chunk framing. Chunk extensions and trailers are ignored.
bool http_chunks::take_line(std::string_view line) {
  if (has_control_character(line)) return false;
  if (next_ == part::size) {
    const auto size = number_in(line.substr(0, line.find(';')), 16);
    left_ = size.value_or(0);
    next_ = left_ == 0 ? part::trailer : part::data;
    return size.has_value();
  }
  if (next_ == part::end_of_data) {
    next_ = part::size;
    return line.empty();
  }
  if (line.empty()) next_ = part::nothing;
  return true;
}

std::optional<std::vector<std::pair<std::string, std::string>>> parse_http_query(
    std::string_view query) {
  std::vector<std::pair<std::string, std::string>> out;
  for (const auto part : http_list(query, '&')) {
    const auto equals = std::min(part.find('='), part.size());
    auto name = decoded(part.substr(0, equals));
    auto value = decoded(part.substr(std::min(equals + 1, part.size())));
    if (!name || !value) return std::nullopt;
    out.emplace_back(std::move(*name), std::move(*value));
  }
  return out;
}

std::string encode_http_answer(const http_answer& answer, bool keep_alive, bool head_only) {
  auto out = encode_status_and_headers(answer);
  if (!answer.content_type.empty())
    out.append("Content-Length: ").append(std::to_string(answer.body.size())).append(line_end);
  out += keep_alive ? "Connection: keep-alive\r\n\r\n" : "Connection: close\r\n\r\n";
  if (!head_only) out += answer.body;
  return out;
}

std::string encode_http_opening(const http_answer& answer) {
  return encode_status_and_headers(answer) +
         (answer.status == 101 ? "Connection: Upgrade\r\n\r\n" : "Connection: close\r\n\r\n");
}

}  // namespace blixard
