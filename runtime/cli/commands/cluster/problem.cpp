// The `problem` commands, which list and silence what is degraded.
#include "runtime/cli/commands/cluster/problem.hpp"

#include <algorithm>
#include <array>
#include <utility>

#include "messages/domain/alerts.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/core/build.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/ctl_exit.hpp"
#include "runtime/cli/core/flags.hpp"

namespace blixard::cli {
namespace {

using namespace build;

constexpr std::array problem_arg{arg_spec{.name = "PROBLEM"}};
constexpr std::array problem_list_flags{stale, problem_exit_flag};
constexpr std::array silence_flags{flag_spec{.name = "--for",
                                             .value = "TIME",
                                             .help = "how long the silence lasts",
                                             .by_default = "for good"}};

result list_problems(const invocation& i, const request_context& c) {
  pb::Query query;
  query.mutable_cluster_status();
  return read_request(query, i, c);
}

result silence_problem(const invocation& i, const request_context& c) {
  const auto seconds = seconds_flag(i, "--for", 3650 * 86'400);
  if (!seconds) return tl::unexpected(seconds.error());
  pb::Command command;
  command.mutable_problem_silence()->set_name(printable(i.arg(0)));
  command.mutable_problem_silence()->set_seconds(*seconds);
  return propose(frame_kind::command, command, c);
}

result unsilence_problem(const invocation& i, const request_context& c) {
  pb::Command command;
  command.set_problem_unsilence(printable(i.arg(0)));
  return propose(frame_kind::command, command, c);
}

int exit_code_for(const pb::ProblemList& problems) {
  const auto& all = problems.items();
  if (all.empty() || all[0].has_silence() || all[0].severity() == pb::SEVERITY_INFO)
    return ctl_exit::ok;
  return all[0].severity() == pb::SEVERITY_CRITICAL ? ctl_exit::critical : ctl_exit::warning;
}

class status_reader final : public procedure {
 public:
  explicit status_reader(const procedure_plan& plan)
      : inv_(plan.inv), timeout_ms_(plan.timeout_ms) {}

  task::step start(task_clock now) override {
    return send_one(
        inv_.spec->build(inv_, {.now_ms = now.wall_ms, .client = {}, .timeout_ms = timeout_ms_}));
  }
  task::step on_reply(const reply& r, task_clock /*now*/, std::size_t which) override {
    auto got = result_of(r);
    if (which != 0) {
      if (got.ok()) failed_.answer = got.answer;
      return finish_with(std::move(failed_));
    }
    if (got.ok() && inv_.has("--exit-code")) {
      if (!got.answer->status().has_problems())
        return finish_with(make_error(errc::unsupported,
                                      "the node that answered has no list of problems",
                                      "it is a witness, or has only just started"));
      got.exit_code = exit_code_for(got.answer->status().problems());
    }
    const auto code = got.failure.code;
    if (inv_.has("--stale") || (code != errc::no_leader && code != errc::timeout))
      return finish_with(std::move(got));
    failed_ = std::move(got);
    return send_one(local_status(1000));
  }

 private:
  const invocation inv_;
  const std::uint32_t timeout_ms_;
  command_result failed_;
};

/// Checks the name first, because a mistyped one would silence nothing.
class silencer final : public procedure {
 public:
  explicit silencer(const procedure_plan& plan)
      : inv_(plan.inv), op_(plan.op), timeout_ms_(plan.timeout_ms) {}

  task::step start(task_clock now) override {
    command_ = silence_problem(inv_, {now.wall_ms, op_.client, op_.seq, timeout_ms_});
    if (!command_) return finish_with(command_.error());
    return send_one(list_problems(inv_, {.client = {}, .timeout_ms = timeout_ms_}));
  }
  task::step on_reply(const reply& r, task_clock /*now*/, std::size_t which) override {
    auto got = result_of(r);
    if (which != 0 || !got.ok()) return finish_with(std::move(got));
    const auto& known = got.answer->status().problems();
    const auto name = inv_.arg(0);
    if (std::ranges::count(alert_kinds::all, name, &alert_kind::name) == 0 &&
        std::ranges::count(known.items(), name, &pb::Alert::key) == 0 &&
        std::ranges::count(known.silences(), name, &pb::Silence::name) == 0 && known.omitted() == 0)
      return finish_with(make_error(errc::not_found,
                                    "no problem has the key or the kind " + build::quoted(name),
                                    "`problem list` shows the keys"));
    return send_one(std::move(command_));
  }

 private:
  const invocation inv_;
  const operation_id op_;
  const std::uint32_t timeout_ms_;
  result command_;
};

std::string silence_text(const pb::Silence& silence) {
  return "silenced " +
         (silence.until_ms() == 0 ? "for good" : "until " + format_utc(silence.until_ms())) +
         (silence.by().empty() ? "" : " by " + printable(silence.by()));
}

std::string problem_list_text(const command_result& r, const invocation& /*inv*/,
                              std::size_t /*columns*/) {
  const auto& status = r.answer->status();
  if (!status.has_problems()) return "the node that answered has no list of problems\n";
  auto out = problems_text(status, problems_listed_max);
  for (const auto& silence : status.problems().silences())
    out += printable(silence.name()) + " is " + silence_text(silence) + "\n";
  return out;
}

json silence_json(const pb::Silence& silence) {
  return {{"name", silence.name()}, {"until_ms", silence.until_ms()}, {"by", silence.by()}};
}

json advice_json(const pb::Advice& way) {
  auto out = list_json("steps", way.steps(), [](const pb::Advice::Step& step) {
    constexpr std::array<const char*, pb::Advice::Action_ARRAYSIZE> actions{
        "run",  "start_node", "mount_pool",  "replace_drive", "make_room",
        "wait", "inspect",    "check_drive", "check_link",    "join_node"};
    return json{{"action", pb::Advice::Action_IsValid(step.action())
                               ? actions[static_cast<std::size_t>(step.action())]
                               : "unknown"},
                {"command", std::vector<std::string>(step.command().begin(), step.command().end())},
                {"node", step.node()},
                {"pool", step.pool()}};
  });
  out["when"] = way.when();
  out["loses_data"] = way.loses_data();
  return out;
}

}  // namespace

std::string problems_text(const pb::ClusterStatus& status, int most) {
  if (!status.has_problems()) return {};
  const auto& all = status.problems().items();
  if (all.empty()) return "no problems\n";
  std::string out;
  for (int i = 0; i < std::min(all.size(), most); ++i) {
    const auto& problem = all[i];
    out += std::string{problem.has_silence() ? "silenced" : severity_name(problem.severity())} +
           ": " + printable(problem.text()) + "\n";
    if (!problem.has_silence()) out += "  fix: " + printable(problem.fix()) + "\n";
    out += "  " + printable(problem.key()) + ", since " + format_utc(problem.since_ms()) +
           (problem.has_silence() ? ", " + silence_text(problem.silence()) : "") + "\n";
  }
  const auto more =
      static_cast<std::uint64_t>(std::max(all.size() - most, 0)) + status.problems().omitted();
  if (more == 0) return out;
  return out + "and " + std::to_string(more) + " more" +
         (all.size() > most ? ": see `problem list`\n" : "\n");
}

json problems_json(const pb::ClusterStatus& status) {
  const auto& list = status.problems();
  json out = list_json("problems", list.items(), [](const pb::Alert& a) {
    return json{{"key", a.key()},
                {"kind", a.kind()},
                {"severity", severity_name(a.severity())},
                {"tenant", a.tenant()},
                {"name", a.name()},
                {"node", a.node()},
                {"since_ms", a.since_ms()},
                {"text", a.text()},
                {"fix", a.fix()},
                {"advice", list_json("advice", a.advice(), advice_json)["advice"]},
                {"silence", a.has_silence() ? silence_json(a.silence()) : json(nullptr)}};
  });
  if (!status.has_problems()) out["problems"] = nullptr;
  out["problems_omitted"] = list.omitted();
  out.update(list_json("silences", list.silences(), silence_json));
  return out;
}

std::unique_ptr<procedure> make_status(const procedure_plan& plan) {
  return std::make_unique<status_reader>(plan);
}

const resource& problem_resource() {
  static const resource all{
      .commands = {{"problem", "list", no_args, problem_list_flags,
                    "list what is degraded, with a fix for each problem", "problem list",
                    contract::read("ProblemList"), action::request, list_problems, make_status},
                   {"problem", "silence", problem_arg, silence_flags,
                    "keep a problem, or all of a kind, out of notifications and exit codes",
                    "problem silence node.no_kvm --for 7d", contract::log_entry(harmless),
                    action::request, silence_problem,
                    [](const procedure_plan& plan) -> std::unique_ptr<procedure> {
                      return std::make_unique<silencer>(plan);
                    }},
                   {"problem", "unsilence", problem_arg, no_flags, "end a silence",
                    "problem unsilence node.no_kvm", contract::log_entry(harmless), action::request,
                    unsilence_problem}},
      .views = {{pb::Answer::kStatusFieldNumber, problem_list_text,
                 [](const command_result& r, const invocation*) {
                   return problems_json(r.answer->status());
                 }}}};
  return all;
}

}  // namespace blixard::cli
