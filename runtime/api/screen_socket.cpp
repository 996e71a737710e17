#include "runtime/api/screen_socket.hpp"

#include <algorithm>
#include <string>
#include <string_view>
#include <utility>

#include "runtime/api/responses.hpp"
#include "runtime/api/transport/websocket.hpp"
#include "runtime/base/text/utf8.hpp"
#include "runtime/cli/shell/screen_link.hpp"

namespace blixard::api {
namespace {

class screen_socket final : public exchange {
 public:
  screen_socket(pb::ScreenCall vm, http_answer accepted, client::port& node, client_end& client)
      : handshake_response_(std::move(accepted)),
        node_(node),
        client_(client),
        link_(node, std::move(vm)) {}
  ~screen_socket() override {
    if (link_.was_opened() || !link_.end()) node_.cancel(node_.submit(link_.close_request(), {}));
  }

  void turn() override {
    if (has_ended_) return;
    const auto now_ms = client_.now().mono_ms;
    if (link_.was_opened()) forward_data(now_ms);
    if (has_ended_) return;
    link_.proceed(now_ms, client_.unsent() == 0);
    if (const auto& why = link_.end()) return end(*why);
    // Deliver the client's remaining input to the VM before closing.
    if (client_closed_ && !link_.has_input())
      return close(websocket::encode_close(close_code::normal));
    if (is_open_) client_.wake_at(std::min(ping_at_ms_, link_.due_ms(now_ms)));
  }

 private:
  using close_code = websocket::close_code;
  using opcode = websocket::opcode;
  // Proxies close connections that are idle for a minute.
  static constexpr std::uint64_t ping_ms = 20'000;

  void forward_data(std::uint64_t now_ms) {
    if (!std::exchange(is_open_, true)) {
      client_.open_stream(handshake_response_);
      ping_at_ms_ = now_ms + ping_ms;
    }
    if (const auto bytes = link_.take_output(); !bytes.empty())
      client_.write(websocket::encode(opcode::binary, bytes));
    if (now_ms >= ping_at_ms_) {
      client_.write(websocket::encode(opcode::ping, {}));
      ping_at_ms_ = now_ms + ping_ms;
    }
    read_frames();
  }

  /// VNC is a byte stream, so message boundaries are ignored. Input is still forwarded while a
  /// chunk of output waits for the client.
  void read_frames() {
    auto& bytes = client_.received();
    std::size_t used = 0;
    while (!client_closed_ && link_.accepts_input() &&
           client_.unsent() < 2 * websocket::frame_max_bytes) {
      const auto next = websocket::parse(std::string_view(bytes).substr(used));
      if (!next) return close(websocket::encode_close(next.error()));
      if (!*next) break;
      const auto& f = **next;
      used += f.size;
      if (f.op_code == opcode::close)
        client_closed_ = true;
      else if (f.op_code == opcode::ping)
        client_.write(websocket::encode(opcode::pong, f.payload));
      else if (f.op_code != opcode::pong)
        link_.add_input(f.payload);
    }
    bytes.erase(0, used);
  }

  /// A browser does not show a page why a WebSocket handshake failed. Other errors can be learned
  /// by requesting a screenshot, but "too many viewers" cannot, so it is sent as a close reason.
  void end(const error& why) {
    constexpr std::size_t reason_max_bytes = 120;        // a control frame holds 125 bytes
    constexpr std::string_view going_away = "\x03\xe9";  // 1001
    constexpr std::string_view try_later = "\x03\xf5";   // 1013
    const bool is_full = why.code == errc::overloaded;
    if (!is_open_ && !is_full) {
      has_ended_ = true;
      return client_.answer(failure(why));
    }
    if (!std::exchange(is_open_, true)) client_.open_stream(handshake_response_);
    close(websocket::encode(opcode::close,
                            std::string{is_full ? try_later : going_away} +
                                std::string{utf8_tail(why.message, reason_max_bytes)}));
  }

  void close(const std::string& frame) {
    has_ended_ = true;
    client_.write(frame);
    client_.end_stream();
  }

  const http_answer handshake_response_;
  client::port& node_;
  client_end& client_;
  shell::screen_link link_;
  std::uint64_t ping_at_ms_ = 0;
  bool is_open_ = false;
  bool client_closed_ = false;  // the client sent a close frame
  bool has_ended_ = false;
};

}  // namespace

std::unique_ptr<exchange> make_screen_socket(pb::ScreenCall vm, http_answer accepted,
                                             client::port& node, client_end& client) {
  return std::make_unique<screen_socket>(std::move(vm), std::move(accepted), node, client);
}

}  // namespace blixard::api
