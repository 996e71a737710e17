#include "actors/node_state/sign_in.hpp"

#include <caf/after.hpp>
#include <chrono>
#include <utility>
#include <variant>

#include "actors/frames.hpp"
#include "actors/node_state/state_reader.hpp"
#include "actors/post.hpp"
#include "actors/watchdog.hpp"
#include "messages/proto.hpp"
#include "runtime/base/os/unix_time.hpp"
#include "runtime/sso/sign_in.hpp"
#include "runtime/state/rules/access/sso.hpp"
#include "runtime/state/tables/permissions_view.hpp"

namespace blixard::actors {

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
  if (sign_ins_->load() >= sign_in_worker::concurrent_max) {
    auto busy = make_error(errc::overloaded, "too many sign-ins are in progress", "try again");
    busy.retry_after_ms = 1000;
    return refuse(from, busy);
  }
  sign_ins_->fetch_add(1);
  system_.spawn<sign_in_worker, caf::detached>(to_, info_, from, settings, q, sign_ins_);
}

sign_in_worker::sign_in_worker(caf::actor_config& config, const links& to, const shared_info& info,
                               origin from, pb::Sso settings, pb::Query query,
                               std::shared_ptr<std::atomic<int>> busy)
    : caf::event_based_actor(config),
      to_(to),
      info_(info),
      from_(from),
      settings_(std::move(settings)),
      query_(std::move(query)),
      busy_(std::move(busy)) {
  set_exception_handler(must_not_throw("sign-in"));
}

caf::behavior sign_in_worker::make_behavior() {
  constexpr std::uint32_t proposal_timeout_ms = 3000;
  auto outcome =
      sso::sign_in(settings_, query_.sign_in(), unix_time_ms(),
                   [this](const curl_request& r) { return perform(r, info_.is_exiting); });
  if (!outcome) {
    finish(error_answer(from_.request, outcome.error(), info_.self));
    return {};
  }
  if (auto* prompt = std::get_if<pb::SignInPrompt>(&*outcome)) {
    pb::Answer a;
    a.set_node(info_.self.value());
    *a.mutable_sign_in() = std::move(*prompt);
    finish(answer_frame(from_.request, a));
    return {};
  }
  pb::Command c;
  c.set_time_ms(unix_time_ms());
  *c.mutable_session_create() = std::get<pb::SessionCreate>(std::move(*outcome));
  c.mutable_who()->set_name(c.session_create().name());
  c.mutable_who()->set_from(query_.who().from());
  post(to_.router, local_request{frame::make({.kind = frame_kind::command,
                                              .deadline_ms = proposal_timeout_ms,
                                              .request = request_id{1}},
                                             to_slice(c)),
                                 caf::actor_cast<caf::strong_actor_ptr>(this)});
  // A router that has stopped never answers.
  return {[this](const local_answer& response) {
            auto header = response.frame->header();
            header.request = from_.request;
            finish(response.frame->with_header(header));
            quit();
          },
          caf::after(std::chrono::milliseconds{2 * proposal_timeout_ms}) >>
              [this] {
                finish(error_answer(from_.request,
                                    make_error(errc::timeout, "the session was not stored in time"),
                                    info_.self));
                quit();
              }};
}

void sign_in_worker::finish(frame_ptr answer) {
  busy_->fetch_sub(1, std::memory_order_relaxed);
  post(to_.router, answers{{{from_, std::move(answer)}}});
}

}  // namespace blixard::actors
