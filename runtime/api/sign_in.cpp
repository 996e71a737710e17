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
  sign_in_exchange(pb::Query query, std::string cookie, client::port& node, client_end& client)
      : query_(std::move(query)), cookie_(std::move(cookie)), node_(node), client_(client) {}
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
    out.headers += cookie_;
    return out;
  }

  const pb::Query query_;
  const std::string cookie_;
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
  net::token fresh{.authority = std::string(net::token::part_bytes, '\0'),
                   .secret = net::generate_secret(),
                   .addresses = {}};
  credentials.token = net::hash_of_secret(fresh.secret);
  if (step == "finish") {
    const auto begun = request_credentials(request, {});
    if (!begun)
      return cli::build::refuse("this sign-in was not started in this browser", "sign in again",
                                errc::permission_denied);
    credentials.token = begun->token;
  }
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
      std::move(query), step == "begin" ? cookie_for(fresh) : "", node(credentials), client);
}

}  // namespace blixard::api
