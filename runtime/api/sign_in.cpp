#include "runtime/api/sign_in.hpp"

#include <nlohmann/json.hpp>
#include <utility>

#include "messages/schema/cluster.pb.h"
#include "runtime/api/caller.hpp"
#include "runtime/api/responses.hpp"
#include "runtime/base/text/json_depth.hpp"
#include "runtime/base/text/utf8.hpp"
#include "runtime/cli/core/build_helpers.hpp"

namespace blixard::api {
namespace {

constexpr std::uint32_t sign_in_timeout_ms = 25'000;

class sign_in_exchange final : public exchange {
 public:
  sign_in_exchange(pb::Query query, std::string headers, client::port& node, client_end& client)
      : query_(std::move(query)), headers_(std::move(headers)), node_(node), client_(client) {}
  ~sign_in_exchange() override { node_.cancel(call_); }

  void turn() override {
    if (call_ != 0) return;
    call_ = node_.submit(
        cli::build::make_request(frame_kind::local, query_, {.timeout_ms = sign_in_timeout_ms}),
        [this](const client::reply& r) { client_.answer(response_to(cli::result_of(r))); });
  }

 private:
  [[nodiscard]] http_answer response_to(const cli::command_result& r) const {
    if (!r.ok()) return failure(r.failure);
    auto body = nlohmann::ordered_json::parse(cli::render_json({}, nullptr));
    body["result"] = {{"url", r.answer->sign_in().url()}};
    auto out = json_answer(200, body.dump());
    out.headers += headers_;
    return out;
  }

  const pb::Query query_;
  const std::string headers_;
  client::port& node_;
  client_end& client_;
  client::call_id call_ = 0;
};

}  // namespace

tl::expected<std::unique_ptr<exchange>, error> make_sign_in(const http_request& request,
                                                            std::string_view body,
                                                            net::proof credentials,
                                                            const service::port_fn& node,
                                                            client_end& client) {
  const auto given =
      nests_too_deeply(body) ? nlohmann::json{} : nlohmann::json::parse(body, nullptr, false);
  const auto member = [&](const char* name) {
    return given.contains(name) && given[name].is_string() ? given[name].get<std::string>()
                                                           : std::string{};
  };
  const auto step = member("step");
  const auto host = request.header("host").value_or("");
  if ((step != "probe" && step != "begin" && step != "finish") || !is_utf8(host))
    return cli::build::refuse("step must be probe, begin or finish");
  auto session = browser_session::of(request);
  if (step != "finish") session = browser_session::generate(session.cookie, {});
  if (!session.is_complete())
    return cli::build::refuse("this sign-in was not started in this browser", "sign in again",
                              errc::permission_denied);
  credentials = session.added_to(std::move(credentials));
  pb::Query query;
  auto& sign_in = *query.mutable_sign_in();
  sign_in.set_step(step == "probe"   ? pb::SignIn::PROBE
                   : step == "begin" ? pb::SignIn::BEGIN_BROWSER
                                     : pb::SignIn::FINISH_BROWSER);
  sign_in.set_hash(credentials.token);
  sign_in.set_redirect_uri("https://" + std::string{host} + "/");
  sign_in.set_code(member("code"));
  sign_in.set_state(member("state"));
  return std::make_unique<sign_in_exchange>(
      std::move(query), step == "begin" ? session.headers() : "", node(credentials), client);
}

}  // namespace blixard::api
