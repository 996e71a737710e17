#include "runtime/api/transport/websocket.hpp"

#include <openssl/sha.h>

#include <array>

#include "runtime/base/text/base64.hpp"

namespace blixard::api::websocket {
namespace {

constexpr unsigned fin_bit = 0x80;          // FIN, in the first byte
constexpr unsigned mask_bit = 0x80;         // MASK, in the second byte
constexpr unsigned short_length_max = 125;  // longer lengths follow in 2 bytes (126) or in 8 (127)

void append_number(std::string& to, std::uint64_t n, int bytes) {
  while (bytes-- > 0) to += static_cast<char>(n >> (8 * bytes));
}

}  // namespace

std::optional<http_answer> accept(const http_request& request) {
  const auto key = request.header("sec-websocket-key").value_or("");
  if (!request.lists("connection", "upgrade") || !request.lists("upgrade", "websocket") ||
      request.header("sec-websocket-version") != "13" ||
      base64_decode(key).value_or("").size() != 16)
    return std::nullopt;
  const auto text = std::string(key) + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
  std::array<unsigned char, SHA_DIGEST_LENGTH> hash{};
  SHA1(reinterpret_cast<const unsigned char*>(text.data()), text.size(), hash.data());
  const auto proof = base64_encode({reinterpret_cast<const char*>(hash.data()), hash.size()});
  return http_answer{.status = 101,
                     .content_type = {},
                     .headers = "Upgrade: websocket\r\nSec-WebSocket-Accept: " + proof + "\r\n"};
}

tl::expected<std::optional<client_frame>, close_code> parse(std::string_view bytes) {
  const auto at = [&](std::size_t i) -> unsigned { return static_cast<unsigned char>(bytes[i]); };
  if (bytes.size() < 2) return std::optional<client_frame>{};
  const unsigned code = at(0) & ~fin_bit;  // includes the reserved bits, which must be 0
  const bool is_control = code >= 8 && code <= 10;
  std::uint64_t length = at(1) & ~mask_bit;
  if ((code > 2 && !is_control) || (at(1) & mask_bit) == 0 ||
      (is_control && (length > short_length_max || (at(0) & fin_bit) == 0)))
    return tl::unexpected(close_code::protocol_error);
  const std::size_t mask = length <= short_length_max ? 2 : length == short_length_max + 1 ? 4 : 10;
  if (bytes.size() < mask) return std::optional<client_frame>{};
  if (mask > 2) length = 0;
  for (std::size_t i = 2; i < mask; ++i) length = length << 8U | at(i);
  if (length > payload_max_bytes) return tl::unexpected(close_code::too_big);
  if (bytes.size() < mask + 4 + length) return std::optional<client_frame>{};
  client_frame out{static_cast<opcode>(code), std::string(bytes.substr(mask + 4, length)),
                   mask + 4 + length};
  for (std::size_t i = 0; i < length; ++i)
    out.payload[i] = static_cast<char>(at(mask + 4 + i) ^ at(mask + i % 4));
  return out;
}

std::string encode(opcode op_code, std::string_view payload) {
  std::string out(1, static_cast<char>(fin_bit | static_cast<unsigned>(op_code)));
  const int length_bytes = payload.size() <= short_length_max ? 0
                           : payload.size() <= UINT16_MAX     ? 2
                                                              : 8;
  append_number(
      out, length_bytes == 0 ? payload.size() : short_length_max + (length_bytes == 2 ? 1 : 2), 1);
  append_number(out, payload.size(), length_bytes);
  return out.append(payload);
}

std::string encode_close(close_code why) {
  std::string code;
  append_number(code, static_cast<std::uint16_t>(why), 2);
  return encode(opcode::close, code);
}

}  // namespace blixard::api::websocket
