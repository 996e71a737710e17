// WebSocket (RFC 6455) as a server needs it: the handshake, and frames. No extensions. Pure.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <tl/expected.hpp>

#include "messages/http.hpp"

namespace blixard::api::websocket {

/// The answer that accepts it; nothing: the request asks for no WebSocket of version 13.
[[nodiscard]] std::optional<http_answer> accept(const http_request& request);

enum class opcode : std::uint8_t { more = 0, text = 1, binary = 2, close = 8, ping = 9, pong = 10 };
enum class close_code : std::uint16_t { normal = 1000, protocol_error = 1002, too_big = 1009 };

inline constexpr std::size_t payload_max_bytes = 64 * 1024;  // of a client's frame
inline constexpr std::size_t frame_max_bytes = payload_max_bytes + 14;

struct client_frame {
  opcode is = opcode::binary;
  std::string payload;   // unmasked
  std::size_t size = 0;  // that it took
};

/// The first frame in `bytes`, nothing if it is not complete yet, or why the connection has to end.
[[nodiscard]] tl::expected<std::optional<client_frame>, close_code> parse(std::string_view bytes);

[[nodiscard]] std::string encode(opcode is, std::string_view payload);
[[nodiscard]] std::string encode_close(close_code why);

}  // namespace blixard::api::websocket
