// Tests the WebSocket handshake and framing, using the examples from RFC 6455.
#include "runtime/api/transport/websocket.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace blixard::api::websocket {
namespace {

using namespace std::string_literals;

TEST(websocket, accepts_version_13_and_returns_the_accept_key) {
  http_request request{.headers = {{"Connection", "Upgrade"},
                                   {"Upgrade", "websocket"},
                                   {"Sec-WebSocket-Key", "dGhlIHNhbXBsZSBub25jZQ=="},
                                   {"Sec-WebSocket-Version", "13"}}};
  EXPECT_THAT(accept(request).value().headers,
              ::testing::HasSubstr(": s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n"));
  request.headers.back().second = "8";
  EXPECT_FALSE(accept(request));
}

TEST(websocket, unmasks_a_frame_once_it_is_complete) {
  const auto hello = "\x81\x85\x37\xfa\x21\x3d\x7f\x9f\x4d\x51\x58"s;
  for (std::size_t cut = 0; cut < hello.size(); ++cut)
    EXPECT_FALSE(parse(hello.substr(0, cut)).value());
  const auto got = parse(hello + "more").value().value();
  EXPECT_EQ(got.op_code, opcode::text);
  EXPECT_EQ(got.payload, "Hello");
  EXPECT_EQ(got.size, hello.size());
  const auto largest = "\x82\xff\0\0\0\0\0\x01\0\0"s + std::string(4 + payload_max_bytes, 'x');
  EXPECT_EQ(parse(largest).value().value().payload, std::string(payload_max_bytes, '\0'));
}

TEST(websocket, rejects_invalid_client_frames) {
  // In order: an unmasked frame, a reserved bit, an unknown opcode, a fragmented ping, an oversized
  // ping.
  for (const auto* bytes : {"\x81\x05", "\xc1\x85", "\x83\x85", "\x09\x85", "\x89\xfe"})
    EXPECT_EQ(parse(bytes).error(), close_code::protocol_error);
  EXPECT_EQ(parse("\x82\xff\0\0\0\0\0\x01\0\x01"s).error(), close_code::too_big);
  EXPECT_EQ(parse("\x82" + std::string(9, '\xff')).error(), close_code::too_big);
}

TEST(websocket, writes_each_length_in_its_shortest_form) {
  EXPECT_EQ(encode(opcode::text, "Hello"), "\x81\x05Hello");
  EXPECT_EQ(encode(opcode::binary, std::string(256, 'x')).substr(0, 5), "\x82\x7e\x01\0x"s);
  EXPECT_EQ(encode(opcode::binary, std::string(65536, 'x')).substr(0, 11),
            "\x82\x7f\0\0\0\0\0\x01\0\0x"s);
  EXPECT_EQ(encode_close(close_code::too_big), "\x88\x02\x03\xf1");
}

}  // namespace
}  // namespace blixard::api::websocket
