// Runs the steps of a sign-in (runtime/sso/sign_in.hpp). Each waits for the provider, and so has
// its own thread.
#include <chrono>
#include <utility>
#include <variant>

#include "actors/blocking.hpp"
#include "actors/frames.hpp"
#include "actors/node_state/state_reader.hpp"
#include "actors/post.hpp"
#include "messages/proto.hpp"
#include "runtime/base/os/unix_time.hpp"
#include "runtime/sso/sign_in.hpp"
#include "runtime/state/rules/access/sso.hpp"
#include "runtime/state/tables/permissions_view.hpp"

namespace blixard::actors {
namespace {

struct sign_in_context {
  caf::actor_system& system;
  const links& to;
  const shared_info& info;
  const worker& on;
};

/// Returns the answer to a step. It proposes the session of a user whom it has verified.
frame_ptr run_sign_in(const sign_in_context& here, const pb::Sso& settings, const pb::Query& q,
                      request_id request) {
  constexpr std::uint32_t proposal_timeout_ms = 3000;
  const auto node = here.info.self;
  auto outcome = sso::sign_in(settings, q.sign_in(), unix_time_ms(), [&](const curl_request& r) {
    return perform(r, here.info.is_exiting);
  });
  if (!outcome) return error_answer(request, outcome.error(), node);
  if (auto* prompt = std::get_if<pb::SignInPrompt>(&*outcome)) {
    pb::Answer a;
    a.set_node(node.value());
    *a.mutable_sign_in() = std::move(*prompt);
    return answer_frame(request, a);
  }
  pb::Command c;
  c.set_time_ms(unix_time_ms());
  *c.mutable_session_create() = std::get<pb::SessionCreate>(std::move(*outcome));
  c.mutable_who()->set_name(c.session_create().name());
  c.mutable_who()->set_from(q.who().from());
  const caf::scoped_actor self{here.system};
  post(here.to.router, local_request{frame::make({.kind = frame_kind::command,
                                                  .deadline_ms = proposal_timeout_ms,
                                                  .request = request_id{1}},
                                                 to_slice(c)),
                                     caf::actor_cast<caf::strong_actor_ptr>(self)});
  // A router that has stopped never answers.
  const auto response = await_message<local_answer>(
      self, here.on, std::chrono::milliseconds{2 * proposal_timeout_ms});
  if (!response)
    return error_answer(request, make_error(errc::timeout, "the session was not stored in time"),
                        node);
  auto header = response->frame->header();
  header.request = request;
  return response->frame->with_header(header);
}

}  // namespace

void state_reader::sign_in(const origin& from, const pb::Query& q, const frame_ptr& /*frame*/) {
  const auto* settings = state::sso_settings(machine_.contents());
  if (settings == nullptr) return refuse(from, state::sso_is_off());
  // The session exists if only the answer to an earlier request was lost.
  if (q.sign_in().step() == pb::SignIn::PROBE ||
      machine_.for_authenticator().token(q.sign_in().hash()) != nullptr) {
    pb::Answer a;
    complete_header(a);
    a.mutable_done();
    return answer(from, a);
  }
  ask_provider(from, *settings, q);
}

void state_reader::check_sso(const origin& from, const pb::Query& q, const frame_ptr& /*frame*/) {
  auto as_step = q;
  as_step.mutable_sign_in()->set_step(pb::SignIn::CHECK_PROVIDER);
  ask_provider(from, q.sso_check(), as_step);
}

void state_reader::ask_provider(const origin& from, const pb::Sso& settings, const pb::Query& q) {
  auto started = sign_ins_.start([this, from, settings, q] {
    auto answer = run_sign_in({system_, to_, info_, sign_ins_}, settings, q, from.request);
    post(to_.router, answers{{{from, std::move(answer)}}});
  });
  if (started) return;
  if (started.error().code == errc::overloaded)
    started.error().message = "too many sign-ins are in progress";
  refuse(from, started.error());
}

}  // namespace blixard::actors
