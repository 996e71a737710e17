// `vm exec` and `vm copy`: command definitions, requests and output. The multi-step procedures are
// in guest_steps.cpp.
#include <algorithm>
#include <array>
#include <utility>

#include "messages/guest_limits.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/base/text/utf8.hpp"
#include "runtime/cli/commands/vm/guest_output.hpp"
#include "runtime/cli/commands/vm/guest_run.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/ctl_exit.hpp"
#include "runtime/cli/core/flags.hpp"
#include "runtime/cli/core/format_helpers.hpp"
#include "runtime/cli/core/node_job.hpp"
#include "runtime/cli/core/resource.hpp"
#include "runtime/cli/core/tenant_names.hpp"

namespace blixard::cli {
namespace {

using namespace build;

constexpr std::uint32_t default_command_timeout_ms = 3'600'000;
constexpr std::uint32_t exec_long_poll_ms = 2'000;
constexpr std::uint32_t exec_reply_timeout_ms = 10'000;
constexpr std::uint32_t exec_retry_ms = 500;
constexpr std::uint32_t guest_pause_max_ms = 250;

constexpr std::array exec_args{arg_spec{.name = "NAME", .kind = completes::vm},
                               arg_spec{.name = "COMMAND", .rest = true}};
constexpr std::array exec_flags{
    flag_spec{.name = "--input",
              .value = "TEXT",
              .help = "text to send to the command's standard input",
              .bytes = true},
    flag_spec{.name = "--stdin",
              .help = "send your own standard input, up to 512 KiB",
              .offered = offered_in::terminals},
    flag_spec{.name = "--timeout",
              .value = "S",
              .help = "kill the command after S seconds",
              .by_default = "3600",
              .offered = offered_in::calls},
    flag_spec{.name = "--last",
              .help = "delete the VM when the command exits; the VM must have --on-exit delete"},
    tenant};
constexpr std::array copy_args{arg_spec{.name = "FROM", .kind = completes::file},
                               arg_spec{.name = "TO", .kind = completes::file}};
constexpr std::array copy_flags{tenant, time_limit};

bool is_plain_text(const std::string& word) {
  return is_utf8(word) && word.find('\0') == std::string::npos;
}

result vm_exec(const invocation& i, const request_context& c) {
  return exec_request_of(i).map([&](const pb::GuestExec& exec_request) {
    pb::Query query;
    *query.mutable_guest_exec() = exec_request;
    return guest_query(query, c.timeout_ms);
  });
}

result vm_copy(const invocation& i, const request_context& c) {
  const auto ends = ends_of_copy(i);
  if (!ends) return tl::unexpected(ends.error());
  const auto& guest_end = ends->first.vm.empty() ? ends->second : ends->first;
  pb::Query query;
  auto& file = *query.mutable_guest_file();
  file.set_tenant(guest_end.tenant);
  file.set_name(guest_end.vm);
  file.set_path(guest_end.path);
  return guest_query(query, c.timeout_ms);
}

/// Parses one argument of `vm copy` as scp does: the text before a colon is a VM name, unless it
/// contains a slash.
copy_end parse_copy_end(const std::string& word) {
  const auto at = word.find_first_of(":/");
  if (at == 0 || at == std::string::npos || word[at] == '/') return {{}, word};
  return {word.substr(0, at), word.substr(at + 1)};
}

json output_json(const pb::GuestOutput& o) {
  json out{{"exit_code", o.exit_code()}, {"signal", o.signal()}};
  put_bytes(out, "stdout", o.out());
  put_bytes(out, "stderr", o.err());
  out["truncated"] = o.truncated();
  return out;
}

std::string output_text(const pb::GuestOutput& o) { return o.out(); }

std::string copied_text(const pb::GuestPiece& all) {
  return "copied " + format_size(all.bytes()) + " to " + printable(all.path()) + "\n";
}

json copied_json(const pb::GuestPiece& all) {
  return {{"file", all.path()}, {"bytes", all.bytes()}};
}

}  // namespace

// ---------------------------------------------------------------- requests

request guest_query(const pb::Query& query, std::uint32_t timeout_ms) {
  request_context c;
  c.timeout_ms = timeout_ms;
  return make_request(frame_kind::query, query, c);
}

tl::expected<pb::GuestExec, error> exec_request_of(const invocation& i) {
  if (auto ok = check_vm(i); !ok) return tl::unexpected(ok.error());
  if (i.has("--stdin"))  // `ctl` has already replaced it with --input
    return refuse_flag("--stdin", "does not work where standard input holds the commands",
                       "use --input, or run this command by itself from a Unix shell");
  pb::GuestExec exec_request;
  exec_request.set_tenant(tenant_of(i));
  exec_request.set_name(i.args[0]);
  for (std::size_t n = 1; n < i.args.size(); ++n) {
    if (!is_plain_text(i.args[n]))
      return refuse("the command is not UTF-8, or contains a NUL character",
                    "pass binary data with --stdin");
    exec_request.add_argv(i.args[n]);
  }
  exec_request.set_input(i.value("--input").value_or(""));
  exec_request.set_timeout_ms(default_command_timeout_ms);
  exec_request.set_last(i.has("--last"));
  if (!i.has(has_time_limit)) return exec_request;
  const auto ms = parse_duration_ms(i.value("--timeout").value_or(""));
  if (!ms) return at_flag("--timeout", ms.error());
  if (*ms == 0 || *ms > guest_limits::command_ms)
    return refuse_flag("--timeout", "must be greater than 0 and at most 24h");
  exec_request.set_timeout_ms(static_cast<std::uint32_t>(*ms));
  return exec_request;
}

tl::expected<std::pair<copy_end, copy_end>, error> ends_of_copy(const invocation& i) {
  std::pair ends{parse_copy_end(i.args[0]), parse_copy_end(i.args[1])};
  // "shop/db:/etc" could be a local path, so it names a VM only if the other word does not.
  if (ends.first.vm.empty() && ends.second.vm.empty())
    for (auto* end : {&ends.first, &ends.second})
      if (const auto colon = end->path.find(':');
          colon != std::string::npos && !tenant_in(end->path.substr(0, colon)).empty())
        *end = {end->path.substr(0, colon), end->path.substr(colon + 1)};
  if (ends.first.vm.empty() == ends.second.vm.empty())
    return refuse(
        "vm copy needs one path in a VM, written as VM:/PATH, and one local path",
        "such as `vm copy app.conf web:/etc/`; write ./a:b for a local name with a colon");
  auto& guest_end = ends.first.vm.empty() ? ends.second : ends.first;
  const std::string own_tenant{tenant_in(guest_end.vm)};
  auto vm_only = i;
  if (!own_tenant.empty()) {
    if (i.has("--tenant") && tenant_of(i) != own_tenant)
      return refuse(build::quoted(guest_end.vm) + " is not a VM of the tenant in --tenant",
                    "omit either --tenant or the tenant in the name");
    guest_end.vm.erase(0, own_tenant.size() + 1);
    vm_only.flags["--tenant"] = {own_tenant};
  }
  vm_only.args = {guest_end.vm};
  if (auto ok = check_vm(vm_only); !ok) return tl::unexpected(ok.error());
  guest_end.tenant = tenant_of(vm_only);
  if (!guest_end.path.starts_with('/') || !is_plain_text(guest_end.path))
    return refuse(build::quoted(guest_end.path) + " is not an absolute path in UTF-8",
                  "such as " + guest_end.vm + ":/tmp/");
  return ends;
}

// ---------------------------------------------------------------- polling a guest command

task::step guest_run::next_request() const {
  pb::Query query;
  auto& exec = *query.mutable_guest_exec();
  exec = exec_request_;
  exec.set_wait_ms(exec_long_poll_ms);
  return send_one(guest_query(query, exec_reply_timeout_ms));
}

std::optional<task::step> guest_run::take(command_result& got, task_clock now) {
  if (got.ok()) {
    if (got.answer->guest_output().ended()) return std::nullopt;
    exec_request_.set_step(pb::GuestExec::WAIT);
    exec_request_.clear_argv();
    exec_request_.clear_input();
    retry_deadline_ = deadline{now, timeout_ms};
    auto next = next_request();
    if (got.answer->guest_output().held_open() && !std::exchange(has_noted_open_output_, true))
      next.note =
          "the program has exited, but its output arrives only when its background processes "
          "close it; to avoid this wait, start them with >/dev/null 2>&1";
    return next;
  }
  if (!retry_deadline_) return wait_for_guest(got.failure, now);
  // A reply with a log index is the node's final result for the command, so it is not retried.
  const auto code = got.failure.code;
  const bool is_lost = !got.index && (is_transient_failure(got) || code == errc::no_leader ||
                                      code == errc::not_leader || code == errc::leadership_lost);
  if (is_lost && !retry_deadline_->passed(now))
    return task::step{.what = task::step::kind::wait, .wait_ms = exec_retry_ms};
  // The command has already started, so the error code must not imply that it had no effect.
  if (outcome_of(code) == outcome::fail) {
    got.failure.code = errc::connection_lost;
    got.failure.message =
        "the command was started, but its outcome is unknown: " + got.failure.message;
  }
  return std::nullopt;
}

std::optional<task::step> guest_run::wait_for_guest(const error& refusal, task_clock now) {
  if (refusal.code != errc::invalid_state || refusal.retry_after_ms == 0) return std::nullopt;
  if (!boot_deadline_) boot_deadline_ = deadline{now, boot_wait_ms_};
  if (boot_deadline_->passed(now)) return std::nullopt;
  pause_ms_ = std::clamp(pause_ms_ + pause_ms_ / 4, guest_limits::ask_again_ms, guest_pause_max_ms);
  return task::step{.what = task::step::kind::wait,
                    .wait_ms = pause_ms_,
                    .progress = "waiting: " + printable(refusal.message)};
}

request guest_run::cancel() const {
  pb::Query query;
  auto& exec = *query.mutable_guest_exec();
  exec.set_tenant(exec_request_.tenant());
  exec.set_name(exec_request_.name());
  exec.set_id(exec_request_.id());
  exec.set_step(pb::GuestExec::CANCEL);
  return guest_query(query, exec_reply_timeout_ms);
}

// ---------------------------------------------------------------- results

std::string guest_stderr_text(const command_result& r) {
  if (!r.ok() || !r.answer) return {};
  const auto& o = r.answer->guest_output();
  if (!o.truncated()) return o.err();
  return o.err() + (o.err().empty() || o.err().ends_with('\n') ? "" : "\n") +
         "note: output beyond " + format_size(guest_limits::output_bytes) +
         " was dropped; redirect the output to a file and fetch it with `vm copy`\n";
}

int exit_code_of(const command_result& r) {
  constexpr std::uint32_t highest = 255;
  if (!r.ok() || !r.answer) return ctl_exit_code(r.failure.code);
  if (r.exit_code != 0) return r.exit_code;
  if (r.answer->plan().fails_check()) return ctl_exit::differs;
  return static_cast<int>(std::min(r.answer->guest_output().exit_code(), highest));
}

const resource& guest_resource() {
  static const resource all{
      .commands = {command_spec{"vm", "exec", exec_args, exec_flags,
                                "run a command in a VM through the guest agent",
                                "vm exec db -- df -h", contract::change(harmless, "Output"),
                                action::request, vm_exec, make_guest_exec},
                   command_spec{"vm", "copy", copy_args, copy_flags,
                                "copy a file to or from a VM through the guest agent",
                                "vm copy app.conf web:/etc/",
                                contract::change(harmless, "Copied").uploads(0).downloads(1),
                                action::request, vm_copy, make_guest_copy}},
      .views = {plain_view<&pb::Answer::guest_output, output_text, output_json>(
                    pb::Answer::kGuestOutputFieldNumber),
                plain_view<&pb::Answer::guest_piece, copied_text, copied_json>(
                    pb::Answer::kGuestPieceFieldNumber)}};
  return all;
}

}  // namespace blixard::cli
