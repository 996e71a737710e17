#include "runtime/vm/guest/agent_work.hpp"

#include <algorithm>
#include <nlohmann/json.hpp>
#include <utility>
#include <vector>

#include "messages/guest_limits.hpp"
#include "runtime/base/text/base64.hpp"

namespace blixard::vm {
namespace {

using nlohmann::json;

static_assert(agent_reader::text_max_bytes / 4 * 3 > guest_limits::output_bytes,
              "output that the reader truncated must exceed the limit, so that it is detected");

constexpr std::uint64_t status_every_max_ms = 500;
constexpr std::uint64_t kill_takes_ms = 200;
/// The timeout for a response that may be large: the agent sends up to 32 MiB of output.
constexpr std::uint64_t long_answer_ms = 30'000;

/// Kills process $1 and its descendants, provided that $1 is still a child of the agent.
constexpr const char* kill_script =
    R"(end() { kill -STOP $1; for c in $(cat /proc/$1/task/*/children); do end $c; done; )"
    R"(kill -KILL $1; }; grep -q "^PPid:.$PPID\$" /proc/$1/status && end $1)";

/// Exits with `probe_found_nothing` if process $1 does not exist.
constexpr const char* probe_script = R"(kill -0 $1 || exit 42)";
constexpr std::uint32_t probe_found_nothing = 42;
constexpr std::uint32_t probe_timeout_ms = 30'000;
constexpr std::uint64_t probe_every_max_ms = 30'000;

std::string as_arguments(const json& j) {
  return j.dump(-1, ' ', false, json::error_handler_t::replace);
}

json member_of(const json& object, const char* key) {
  return object.is_object() ? object.value(key, json{}) : json{};
}

std::optional<std::int64_t> integer_in(const json& j) {
  return j.is_number_integer() ? std::optional{j.get<std::int64_t>()} : std::nullopt;
}

std::optional<std::int64_t> pid_in(const agent_response& a) {
  return a ? integer_in(member_of(json::parse(*a, nullptr, false), "pid")) : std::nullopt;
}

std::string bytes_in(const json& j) {
  return j.is_string() ? base64_decode(j.get_ref<const std::string&>()).value_or("") : "";
}

tl::unexpected<error> invalid_response() {
  return tl::unexpected(make_error(errc::invalid_argument, "its response is invalid"));
}

guest_command::outcome output_in(const json& status) {
  constexpr std::uint32_t by_signal = 128;
  const auto code = integer_in(member_of(status, "exitcode"));
  const auto signal = integer_in(member_of(status, "signal"));
  if (!code && !signal) return invalid_response();
  pb::GuestOutput out;
  out.set_ended(true);
  out.set_signal(static_cast<std::uint32_t>(signal.value_or(0)));
  out.set_exit_code(signal ? by_signal + out.signal() % by_signal
                           : static_cast<std::uint32_t>(code.value_or(0)));
  const auto take = [&](const char* data, const char* truncated) {
    auto bytes = bytes_in(member_of(status, data));
    if (bytes.size() > guest_limits::output_bytes || member_of(status, truncated) == true)
      out.set_truncated(true);
    bytes.resize(std::min(bytes.size(), guest_limits::output_bytes));
    return bytes;
  };
  out.set_out(take("out-data", "out-truncated"));
  out.set_err(take("err-data", "err-truncated"));
  return out;
}

}  // namespace

void agent_call::submit(agent_request request) {
  answer_ = std::make_shared<std::optional<agent_response>>();
  sender_(std::move(request), [to = answer_](const agent_response& a) { *to = a; });
}

std::optional<agent_response> agent_call::take() {
  if (!is_answered()) return std::nullopt;
  return std::move(*std::exchange(answer_, nullptr));
}

// ------------------------------------------------------------------ guest_command

guest_command::guest_command(agent_sender by, const pb::GuestExec& order, output what,
                             std::uint64_t now_ms)
    : call_(std::move(by)),
      answer_within_ms_(what == output::kept ? long_answer_ms : order.timeout_ms()),
      deadline_ms_(now_ms + order.timeout_ms()) {
  json arguments{{"path", order.argv(0)},
                 {"arg", std::vector<std::string>(order.argv().begin() + 1, order.argv().end())},
                 {"capture-output", what == output::kept}};
  if (!order.input().empty()) arguments["input-data"] = base64_encode(order.input());
  agent_request request{.command = "guest-exec", .arguments = as_arguments(arguments)};
  if (what == output::dropped) request.within_ms = answer_within_ms_;
  call_.submit(std::move(request));
}

std::optional<std::uint64_t> guest_command::deadline() const {
  if (call_.is_answered() && !outcome_) return 0;
  if (outcome_) return std::nullopt;
  const auto of_probe = probe_ ? probe_->deadline() : std::nullopt;
  return call_.is_open() ? of_probe : std::min(next_ms_, of_probe.value_or(next_ms_));
}

void guest_command::start_probe(std::uint64_t now_ms) {
  pb::GuestExec order;
  for (const char* word : {"/bin/sh", "-c", probe_script, "sh"}) order.add_argv(word);
  order.add_argv(std::to_string(pid_));
  order.set_timeout_ms(probe_timeout_ms);
  probe_ = std::make_unique<guest_command>(call_.sender(), order, output::dropped, now_ms);
  next_probe_ms_.reset();
}

void guest_command::work_on_probe(std::uint64_t now_ms) {
  probe_->work(now_ms);
  const auto end = probe_->end();
  if (!end) return;
  probe_.reset();
  has_exited_ = *end && (*end)->exit_code() == probe_found_nothing;
  const bool has_no_shell = !*end && end->error().code == errc::invalid_argument;
  probe_interval_ms_ = std::min(2 * probe_interval_ms_, probe_every_max_ms);
  if (!has_exited_ && !has_no_shell) watch_program(now_ms);
}

void guest_command::request_status(std::int64_t pid) {
  call_.submit({"guest-exec-status", as_arguments({{"pid", pid}}), answer_within_ms_});
}

void guest_command::work(std::uint64_t now_ms) {
  if (outcome_) return;
  if (probe_) work_on_probe(now_ms);
  if (const auto a = call_.take()) {
    if (stage_ == stage::starting) return on_started(*a, now_ms);
    if (stage_ == stage::running) return on_status(*a, now_ms);
    killer_pid_ = pid_in(*a);
    next_ms_ = now_ms + kill_takes_ms;
  }
  if (call_.is_open() || now_ms < next_ms_) return;
  request_status(pid_);
  if (stage_ != stage::killing) return;
  // The agent keeps a command's record until its exit status has been queried.
  if (killer_pid_) request_status(*killer_pid_);
  outcome_ = tl::unexpected(
      make_error(errc::cancelled, killer_pid_ ? "was killed" : "may still be running"));
}

void guest_command::on_started(const agent_response& a, std::uint64_t now_ms) {
  const auto pid = pid_in(a);
  if (!pid) {
    outcome_ = a ? invalid_response() : tl::unexpected<error>(a.error());
    return;
  }
  pid_ = *pid;
  stage_ = stage::running;
  next_ms_ = now_ms + poll_interval_ms_;
}

void guest_command::on_status(const agent_response& a, std::uint64_t now_ms) {
  const auto status = a ? json::parse(*a, nullptr, false) : json{};
  const auto code = a ? errc::ok : a.error().code;
  if (member_of(status, "exited") == true) {
    outcome_ = output_in(status);
  } else if (code == errc::invalid_argument || code == errc::unsupported) {
    outcome_ = tl::unexpected(make_error(errc::connection_lost, a.error().message));
  } else if (now_ms < deadline_ms_) {
    poll_interval_ms_ = std::min(2 * poll_interval_ms_, status_every_max_ms);
    next_ms_ = std::min(now_ms + poll_interval_ms_, deadline_ms_);
    is_held_open_ = is_held_open_ || (a && has_exited_);
    if (a && next_probe_ms_ && now_ms >= *next_probe_ms_) start_probe(now_ms);
  } else if (!a) {
    outcome_ = tl::unexpected(a.error());
  } else {
    stage_ = stage::killing;
    const std::vector<std::string> words{"-c", kill_script, "sh", std::to_string(pid_)};
    call_.submit({.command = "guest-exec",
                  .arguments = as_arguments({{"path", "/bin/sh"}, {"arg", words}})});
  }
}

// ------------------------------------------------------------------ file_chunk

file_chunk::file_chunk(agent_sender by, pb::GuestFile order)
    : call_(std::move(by)), request_(std::move(order)) {
  const char* mode = request_.read_bytes() != 0 ? "rb" : "r+b";
  call_.submit({.command = "guest-file-open",
                .arguments = as_arguments({{"path", request_.path()}, {"mode", mode}})});
}

void file_chunk::submit(stage next, const char* command, const std::string& more_arguments) {
  stage_ = next;
  call_.submit(
      {command, R"({"handle":)" + std::to_string(handle_) + more_arguments + "}", long_answer_ms});
}

void file_chunk::work() {
  const auto a = call_.take();
  if (!a) return;
  const auto before = stage_;
  if (*a)
    on_response(**a);
  else if (result_)
    result_ = tl::unexpected(a->error());
  if (call_.is_open()) return;
  if (before == stage::opening || before == stage::closing)
    outcome_ = std::move(result_);
  else
    submit(stage::closing, "guest-file-close", {});
}

void file_chunk::on_response(const std::string& answer) {
  const auto parsed = json::parse(answer, nullptr, false);
  const bool reads = request_.read_bytes() != 0;
  switch (stage_) {
    case stage::opening:
      if (const auto handle = integer_in(parsed)) {
        handle_ = *handle;
        return submit(stage::seeking, "guest-file-seek",
                      R"(,"whence":0,"offset":)" + std::to_string(request_.offset()));
      }
      result_ = invalid_response();
      return;
    case stage::seeking:
      if (reads)
        return submit(stage::transferring, "guest-file-read",
                      R"(,"count":)" + std::to_string(request_.read_bytes()));
      return submit(stage::transferring, "guest-file-write",
                    R"(,"buf-b64":")" + base64_encode(request_.data()) + '"');
    case stage::transferring: {
      if (reads) result_->set_data(bytes_in(member_of(parsed, "buf-b64")));
      const auto bytes = reads ? result_->data().size() : request_.data().size();
      result_->set_bytes(bytes);
      if (integer_in(member_of(parsed, "count")) != static_cast<std::int64_t>(bytes) ||
          result_->data().size() > request_.read_bytes())
        result_ = reads ? invalid_response()
                        : tl::unexpected<error>(
                              make_error(errc::invalid_argument,
                                         "the write was incomplete: is the guest's disk full?"));
      return;
    }
    case stage::closing:
      return;
  }
}

}  // namespace blixard::vm
