#include "runtime/api/login.hpp"

#include <utility>

#include "messages/schema/cluster.pb.h"
#include "runtime/api/caller.hpp"
#include "runtime/api/responses.hpp"
#include "runtime/cli/core/build_helpers.hpp"

namespace blixard::api {
namespace {

constexpr std::uint32_t login_step_timeout_ms = 5'000;

class login_exchange final : public exchange {
 public:
  login_exchange(const route& whoami, std::string cookie, client::port& node, client_end& client)
      : whoami_(whoami), cookie_(std::move(cookie)), node_(node), client_(client) {}
  ~login_exchange() override { node_.cancel(call_); }

  void turn() override {
    if (call_ != 0) return;
    pb::Query query;
    query.mutable_whoami();
    query.set_stale(true);
    send(frame_kind::local, query, &login_exchange::on_caller);
  }

 private:
  void on_caller(const cli::command_result& r) {
    if (!r.ok()) return client_.answer(failure(r.failure));
    caller_ = r;
    pb::Command command;
    command.set_web_session_open(new_session());
    send(frame_kind::command, command, &login_exchange::on_proposed);
  }

  void on_proposed(const cli::command_result& r) {
    if (r.ok()) return on_opened(r);
    pb::Query query;
    query.set_local_session_open(new_session());
    send(frame_kind::local, query, &login_exchange::on_opened);
  }

  void on_opened(const cli::command_result& r) {
    if (!r.ok()) return client_.answer(failure(r.failure));
    auto out = whole_of(*response_to(whoami_, parse_query_request(whoami_, "").value(), caller_));
    out.headers += session_.headers();
    client_.answer(out);
  }

  /// Returns its hash.
  std::string new_session() {
    session_ = browser_session::generate(cookie_, caller_.answer->caller().who().token());
    return session_.added_to({}).token;
  }

  void send(frame_kind kind, const google::protobuf::MessageLite& body,
            void (login_exchange::*next)(const cli::command_result&)) {
    call_ =
        node_.submit(cli::build::make_request(kind, body, {.timeout_ms = login_step_timeout_ms}),
                     [this, next](const client::reply& r) { (this->*next)(cli::result_of(r)); });
  }

  const route& whoami_;
  const std::string cookie_;
  client::port& node_;
  client_end& client_;
  client::call_id call_ = 0;
  cli::command_result caller_;
  browser_session session_;
};

class logout_exchange final : public exchange {
 public:
  logout_exchange(client::port& node, client_end& client) : node_(node), client_(client) {}
  ~logout_exchange() override { node_.cancel(call_); }

  void turn() override {
    if (call_ != 0) return;
    pb::Query query;
    query.mutable_sign_out();
    call_ = node_.submit(
        cli::build::make_request(frame_kind::local, query, {}), [this](const client::reply& r) {
          const auto got = cli::result_of(r);
          const bool has_ended = got.ok() || got.failure.code == errc::unauthenticated;
          client_.answer(has_ended ? signed_out_response() : failure(got.failure));
        });
  }

 private:
  client::port& node_;
  client_end& client_;
  client::call_id call_ = 0;
};

}  // namespace

std::unique_ptr<exchange> make_login(const route& whoami, std::string cookie, client::port& node,
                                     client_end& client) {
  return std::make_unique<login_exchange>(whoami, std::move(cookie), node, client);
}

std::unique_ptr<exchange> make_logout(client::port& node, client_end& client) {
  return std::make_unique<logout_exchange>(node, client);
}

http_answer signed_out_response() {
  auto out = json_answer(200, cli::render_json({}, nullptr));
  out.headers += expired_cookie();
  return out;
}

}  // namespace blixard::api
