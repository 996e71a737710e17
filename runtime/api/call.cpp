#include "runtime/api/call.hpp"

#include <map>
#include <utility>

#include "messages/domain/error_details.hpp"
#include "runtime/api/idempotency.hpp"
#include "runtime/api/responses.hpp"
#include "runtime/cli/commands/vm/screen.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/procedure.hpp"

namespace blixard::api {
namespace {

using cli::command_result;
using cli::result_of;
using cli::task;

constexpr std::uint32_t default_timeout_ms = 10'000;
constexpr std::uint64_t default_wait_ms = 60'000;

class call final : public exchange {
 public:
  call(call_plan plan, client::port& node, client_end& client)
      : plan_(std::move(plan)), node_(node), client_(client) {
    const char* type =
        cli::is_vm_screen(*plan_.matched_route->spec) ? "image/png" : http_file::any_type;
    if (plan_.matched_route->has_file())
      command().stream = &file_.emplace(client, plan_.body, type);
  }

  ~call() override {
    cancel_all();
    if (has_ended_) return;
    if (task_ && !plan_.parsed.dry_run && task_->background_hint().empty())
      for (const auto& r : task_->cleanup_requests()) node_.cancel(node_.submit(r, {}));
    const auto lost = result_of(make_error(errc::connection_lost,
                                           "the client disconnected before this request completed",
                                           "the request may have been partly applied"));
    auto answer = failure(lost.failure);
    if (plan_.on_end) plan_.on_end(lost, answer);
  }

  void turn() override {
    if (!std::exchange(has_begun_, true)) return claim();
    if (!timer_ms_) return;
    // The destructor cleans up the partial upload.
    if (file_ && file_->has_stalled())
      return client_.answer(body_timeout_response("nothing was changed"));
    if (client_.now().mono_ms < *timer_ms_ && !(file_ && file_->has_moved())) return;
    timer_ms_.reset();
    perform_step(task_->on_timer(client_.now()));
  }

 private:
  [[nodiscard]] cli::invocation& command() { return plan_.parsed.command; }

  void claim() {
    if (!plan_.claim) return begin();
    auto claimed = plan_.claim();
    if (!claimed) return client_.answer(claimed.error());
    plan_.on_end = std::move(*claimed);
    begin();
  }

  void begin() {
    command().is_only_for_json = true;
    if (command().has("--wait") && command().spec->group == "disk" && !command().has("--timeout"))
      command().flags["--timeout"] = {std::to_string(default_wait_ms) + "ms"};
    resolve_nodes(
        command(),
        [this](const client::request& r, client::reply_fn done) { ask(r, std::move(done)); },
        [this](const tl::expected<void, error>& ok) {
          if (!ok) return end(result_of(ok.error()));
          run(task(command(), plan_.op, default_timeout_ms, cli::caller::program));
        });
  }

  void run(task work) {
    if (work.endless())
      return end(
          result_of(make_error(errc::unsupported, "this command returns more than one answer",
                               "request one answer at a time")));
    task_.emplace(std::move(work));
    perform_step(task_->start(client_.now()));
  }

  void perform_step(task::step s) {
    if (s.wait_ms != 0 || s.what == task::step::kind::wait) {
      timer_ms_ = client_.now().mono_ms + s.wait_ms;
      client_.wake_at(*timer_ms_);
    }
    for (const auto& r : s.send) send(r);
    if (s.what == task::step::kind::ask) perform_step(task_->on_confirmation(true, client_.now()));
    if (s.what == task::step::kind::finish && s.result) end(*s.result);
  }

  void send(client::request r) {
    // The cluster cannot try these, so they have only their declared consequences.
    if (plan_.parsed.dry_run && r.kind == frame_kind::admin && !cli::build::can_be_tried(r))
      return end({});
    // If-Match is for the command's first log entry, which changes the revision itself.
    if (cli::build::appends_to_log(r))
      r = cli::build::with_conditions(std::move(r), std::exchange(command().conditions, {}));
    const bool is_dry_run = plan_.parsed.dry_run && cli::build::can_be_tried(r);
    ask(is_dry_run ? cli::build::dry_run_of(r) : r, [this, is_dry_run, which = requests_sent_++](
                                                        const client::reply& answer) {
      // Stop after the dry-run entry: later steps would see a state in which nothing has changed.
      if (is_dry_run && command().spec->act != cli::action::several && !cli::is_vm_batch(command()))
        if (auto dry_run_result = result_of(answer); dry_run_result.ok())
          return end(dry_run_result);
      perform_step(task_->on_reply(answer, client_.now(), which));
    });
  }

  void ask(const client::request& r, client::reply_fn done) {
    const auto number = ++last_call_number_;
    pending_calls_[number] =
        node_.submit(r, [this, number, then = std::move(done)](const client::reply& a) {
          pending_calls_.erase(number);
          then(a);
        });
  }

  void cancel_all() {
    for (const auto& [number, id] : std::exchange(pending_calls_, {})) node_.cancel(id);
    timer_ms_.reset();
  }

  // ---------------------------------------------------------------- the response

  void end(const command_result& r) {
    cancel_all();
    has_ended_ = true;
    if (file_ && file_->is_open()) return file_->close(r.ok());
    auto response = response_to(*plan_.matched_route, plan_.parsed, r);
    if (response->bytes() != 0 && !plan_.on_end)  // an idempotency key stores the whole response
      return client_.answer_in_pieces(std::move(response));
    auto answer = answer_for(r, *response);
    if (plan_.on_end) plan_.on_end(r, answer);
    client_.answer(answer);
  }

  /// Builds the response. Session errors name an internal client ID, so they are reworded in terms
  /// of the Idempotency-Key.
  [[nodiscard]] static http_answer answer_for(const command_result& r, long_response& usual) {
    const auto cause = r.failure.details.cause;
    if (cause == error_cause::sequence_reused) return key_reused_response();
    if (cause != error_cause::sequence_forgotten) return whole_of(usual);
    return failure(make_error(r.failure.code,
                              "this Idempotency-Key has expired: its response is no longer stored",
                              "this request changed nothing; use a new key for a new request"));
  }

  call_plan plan_;
  client::port& node_;
  client_end& client_;
  bool has_begun_ = false;
  bool has_ended_ = false;
  std::optional<http_file> file_;
  std::optional<task> task_;
  std::size_t requests_sent_ = 0;  // requests sent by task_
  std::optional<std::uint64_t> timer_ms_;
  std::uint64_t last_call_number_ = 0;
  std::map<std::uint64_t, client::call_id> pending_calls_;
};

}  // namespace

std::unique_ptr<exchange> make_call(call_plan plan, client::port& node, client_end& client) {
  return std::make_unique<call>(std::move(plan), node, client);
}

void resolve_nodes(cli::invocation& command, const ask_fn& ask,
                   const std::function<void(tl::expected<void, error>)>& done,
                   cli::names_from source) {
  if (!cli::has_node_names(command)) return done({});
  ask(cli::node_names_request(default_timeout_ms, source),
      [&command, ask, done, source](const client::reply& r) {
        const auto known = result_of(r);
        if (source == cli::names_from::this_node && cli::is_from_a_witness(known))
          return resolve_nodes(command, ask, done, cli::names_from::leader);
        if (!known.ok()) return done(tl::unexpected(known.failure));
        done(cli::resolve_node_names(cli::node_names(known), command));
      });
}

}  // namespace blixard::api
