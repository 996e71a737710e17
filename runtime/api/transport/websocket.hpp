// The server side of WebSocket (RFC 6455): the handshake and framing, without extensions.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <tl/expected.hpp>

#include "messages/http.hpp"

namespace blixard::api::websocket {

/// Returns the handshake response, or nullopt if the request is not a version 13 WebSocket upgrade.
[[nodiscard]] std::optional<http_answer> accept(const http_request& request);

enum class opcode : std::uint8_t { more = 0, text = 1, binary = 2, close = 8, ping = 9, pong = 10 };
enum class close_code : std::uint16_t { normal = 1000, protocol_error = 1002, too_big = 1009 };

inline constexpr std::size_t payload_max_bytes = 64 * 1024;  // limit for a client's frame
inline constexpr std::size_t frame_max_bytes = payload_max_bytes + 14;

struct client_frame {
  opcode op_code = opcode::binary;
  std::string payload;   // unmasked
  std::size_t size = 0;  // bytes consumed from the input
};

/// Parses the first frame in `bytes`. Returns nullopt if it is incomplete, or a close code if it is
/// invalid.
[[nodiscard]] tl::expected<std::optional<client_frame>, close_code> parse(std::string_view bytes);

[[nodiscard]] std::string encode(opcode op_code, std::string_view payload);
[[nodiscard]] std::string encode_close(close_code why);

}  // namespace blixard::api::websocket
