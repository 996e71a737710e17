#include "runtime/api/console_socket.hpp"

#include <algorithm>
#include <nlohmann/json.hpp>
#include <optional>
#include <utility>

#include "messages/schema/cluster.pb.h"
#include "runtime/api/responses.hpp"
#include "runtime/api/transport/websocket.hpp"
#include "runtime/cli/core/build.hpp"
#include "runtime/cli/shell/console.hpp"
#include "runtime/cli/shell/console_link.hpp"

namespace blixard::api {
namespace {

using websocket::close_code;
using websocket::opcode;

// Proxies close connections that are idle for a minute.
constexpr std::uint64_t ping_every_ms = 20'000;

class console_socket final : public exchange, shell::console_link::listener {
 public:
  console_socket(cli::invocation console, http_answer accepted, client::port& node,
                 client_end& client)
      : console_(std::move(console)),
        handshake_response_(std::move(accepted)),
        node_(node),
        client_(client) {}
  ~console_socket() override {
    if (lookup_) node_.cancel(*lookup_);
  }

  void turn() override {
    if (!link_) return look_up_vm();
    read_frames();
    if (has_ended_) return;
    const auto now_ms = client_.now().mono_ms;
    if (now_ms >= ping_at_ms_) {
      send(opcode::ping, {});
      ping_at_ms_ = now_ms + ping_every_ms;
    }
    if (client_.unsent() == 0) link_->request_output(now_ms);
    link_->send_input(now_ms);
    client_.wake_at(std::min(ping_at_ms_, link_->due_ms(now_ms)));
  }

 private:
  void look_up_vm() {
    if (lookup_) return;
    const auto show_request = cli::build::vm_show(console_, {});
    if (!show_request) return client_.answer(failure(show_request.error()));
    lookup_ = node_.submit(*show_request, [this](const client::reply& r) {
      const auto vm = cli::result_of(r);
      if (!vm.ok()) return client_.answer(failure(vm.failure));
      client_.open_stream(handshake_response_);
      send_json({{"terminal", vm.answer->vm().backend() != pb::BACKEND_PROCESS}});
      ping_at_ms_ = client_.now().mono_ms + ping_every_ms;
      listener& self = *this;
      link_.emplace(node_, console_, self);
    });
  }

  /// Console input is a byte stream, so message boundaries are ignored.
  void read_frames() {
    auto& bytes = client_.received();
    std::size_t used = 0;
    while (!has_ended_ && link_->accepts_keys() && client_.unsent() < websocket::frame_max_bytes) {
      const auto next = websocket::parse(std::string_view(bytes).substr(used));
      if (!next) return close(next.error());
      if (!*next) break;
      const auto& f = **next;
      used += f.size;
      if (f.op_code == opcode::close)
        close(close_code::normal);
      else if (f.op_code == opcode::ping)
        send(opcode::pong, f.payload);
      else if (f.op_code != opcode::pong && !console_.has("--read-only"))
        link_->add_keys(f.payload);
    }
    bytes.erase(0, used);
  }

  void on_output(std::string_view bytes, bool is_replayed) override {
    send(opcode::binary, is_replayed ? shell::strip_terminal_queries(bytes) : std::string(bytes));
  }
  void on_note(const std::string& text, std::uint64_t skipped_bytes) override {
    nlohmann::ordered_json note{{"note", text}};
    if (skipped_bytes != 0) note["skipped"] = skipped_bytes;
    send_json(note);
  }
  void on_keys_lost(const cli::command_result& why) override {
    const bool is_definite = outcome_of(why.failure.code) == outcome::fail;
    on_note(
        (is_definite ? "your input was not delivered: " : "your last input may have been lost: ") +
            why.failure.message,
        0);
  }
  void on_end(const cli::command_result& why) override {
    send(opcode::text, failure_json(why.failure));
    close(close_code::normal);
  }

  void send_json(const nlohmann::ordered_json& what) {
    send(opcode::text, what.dump(-1, ' ', false, nlohmann::ordered_json::error_handler_t::replace));
  }
  void send(opcode op_code, std::string_view payload) {
    if (!has_ended_) client_.write(websocket::encode(op_code, payload));
  }
  void close(close_code why) {
    if (std::exchange(has_ended_, true)) return;
    client_.write(websocket::encode_close(why));
    client_.end_stream();
  }

  const cli::invocation console_;
  const http_answer handshake_response_;
  client::port& node_;
  client_end& client_;
  std::optional<client::call_id> lookup_;
  std::optional<shell::console_link> link_;  // set once the WebSocket is open
  std::uint64_t ping_at_ms_ = 0;
  bool has_ended_ = false;
};

}  // namespace

std::unique_ptr<exchange> make_console_socket(cli::invocation console, http_answer accepted,
                                              client::port& node, client_end& client) {
  return std::make_unique<console_socket>(std::move(console), std::move(accepted), node, client);
}

}  // namespace blixard::api
