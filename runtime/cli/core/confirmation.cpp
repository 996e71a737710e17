// See confirmation.hpp.
#include "runtime/cli/core/confirmation.hpp"

#include <algorithm>
#include <utility>

#include "messages/schema/cluster.pb.h"
#include "runtime/base/text/text_table.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/flags.hpp"
#include "runtime/cli/core/node_names.hpp"
#include "runtime/cli/core/shapes.hpp"
#include "runtime/describe/consequence_limit.hpp"

namespace blixard::cli {
namespace {

pb::Consequences found_in(const command_result& tried) {
  if (!tried.each) return tried.answer ? tried.answer->consequences() : pb::Consequences{};
  pb::Consequences out;
  for (const auto& one : *tried.each)
    if (one.answer) out.MergeFrom(one.answer->consequences());
  shorten(out);
  return out;
}

/// Returns the command as it will run. `names` stands for the VMs of a batch, however they were
/// selected.
std::string command_text(const invocation& inv, const std::string& names) {
  auto out = inv.spec->name();
  if (!names.empty()) out += " " + names;
  for (std::size_t i = 0; names.empty() && i < inv.args.size(); ++i)
    out += " " + quote_word(inv.args[i]);
  for (const auto& [flag, values] : inv.flags) {
    if (flag == "-o" || (!names.empty() && flag == selector_flag(inv))) continue;
    const auto spec = std::ranges::find(inv.spec->flags, flag, &flag_spec::name);
    if (spec != inv.spec->flags.end() && spec->value.empty())
      out += " " + flag;
    else
      for (const auto& value : values) out += " " + flag + " " + quote_word(value);
  }
  return printable(out);
}

task::step question_after(std::string lines, const invocation& inv, const std::string& names) {
  lines += "Run `" + command_text(inv, names) + "`" +
           std::string{inv.spec->declares.causes.question_end} + "?";
  return {.what = task::step::kind::ask, .question = std::move(lines)};
}

class confirmation final : public procedure {
 public:
  confirmation(const procedure_plan& plan, std::vector<invocation> each, std::string names)
      : inv_(plan.inv),
        timeout_ms_(plan.timeout_ms),
        each_(names.empty() ? std::vector{plan.inv} : std::move(each)),
        names_(std::move(names)) {}

  task::step start(task_clock now) override { return try_next(now); }

  task::step on_reply(const reply& r, task_clock now, std::size_t /*which*/) override {
    const auto& got = tried_.emplace_back(result_of(r));
    // Only the command itself has its denial recorded. In a batch, the other VMs are still tried.
    const auto code = got.failure.code;
    const bool proceeds =
        got.ok() || code == errc::permission_denied ||
        (is_unchecked_ && code == errc::invalid_argument) ||
        (!names_.empty() && (code == errc::not_found || code == errc::invalid_state));
    return proceeds ? try_next(now) : finish_with(got);
  }

  task::step on_confirmation(bool agreed, task_clock /*now*/) override {
    return agreed ? finish_with(command_result{})
                  : finish_with(make_error(errc::cancelled, "nothing was done"));
  }

 private:
  task::step try_next(task_clock now) {
    if (tried_.size() == each_.size()) return ask();
    const auto& next = each_[tried_.size()];
    const auto built = next.spec->build(next, {.now_ms = now.wall_ms, .timeout_ms = timeout_ms_});
    if (!built) return finish_with(built.error());
    is_unchecked_ = !build::appends_to_log(*built);
    return build::can_be_tried(*built) ? send_one(build::dry_run_of(*built)) : ask();
  }

  [[nodiscard]] bool has_found_nothing() const {
    const auto& declared = inv_.spec->declares.causes;
    if (declared.asks != asking::if_found || !names_.empty() || tried_.empty()) return false;
    const auto& answer = tried_[0].answer;
    return answer && answer->has_consequences() && answer->consequences().destroys().empty() &&
           (declared.kind == harm::destroys || answer->consequences().stops().empty());
  }

  [[nodiscard]] task::step ask() const {
    if (has_found_nothing()) return finish_with(command_result{});
    const auto& declared = inv_.spec->declares.causes;
    auto text = consequences_text(inv_, result_of_each(tried_));
    if (declared.details != nullptr && !tried_.empty() && tried_[0].ok())
      text += declared.details(tried_[0]);
    return question_after(std::move(text), inv_, names_);
  }

  const invocation inv_;
  const std::uint32_t timeout_ms_;
  const std::vector<invocation> each_;
  const std::string names_;  // empty unless it is a batch
  std::vector<command_result> tried_;
  bool is_unchecked_ = false;  // a forced removal, which a leader of release 0.10 cannot try
};

}  // namespace

harm declared_harm(const invocation& inv) {
  const auto& declared = inv.spec->declares.causes;
  const auto has_any = [&](std::string_view flags) {
    return std::ranges::any_of(split_choices(flags), [&](const std::string& word) {
      const auto given = inv.spec->args.first(std::min(inv.spec->args.size(), inv.args.size()));
      return inv.has(word) || std::ranges::contains(given, word, &arg_spec::name);
    });
  };
  const bool applies =
      (declared.only_with.empty() || has_any(declared.only_with)) && !has_any(declared.not_with);
  return applies ? declared.kind : harm::none;
}

consequences consequences_of(const invocation& inv, const command_result& tried) {
  consequences out{declared_harm(inv)};
  if (out.kind != harm::none) out.sentences.emplace_back(inv.spec->declares.causes.sentence);
  const auto found = found_in(tried);
  out.sentences.append_range(found.stops());
  out.sentences.append_range(found.destroys());
  if (!found.stops().empty()) out.kind = std::max(out.kind, harm::stops);
  if (!found.destroys().empty()) out.kind = harm::destroys;
  return out;
}

std::string consequences_text(const invocation& inv, const command_result& tried) {
  std::string out;
  for (const auto& sentence : consequences_of(inv, tried).sentences)
    out += printable(sentence) + "\n";
  return out;
}

bool takes_yes(const command_spec& command) {
  return std::ranges::contains(command.flags, yes.name, &flag_spec::name);
}

bool may_ask(const invocation& inv) {
  return !inv.is_confirmed && takes_yes(*inv.spec) && !inv.has(yes.name) && !inv.has("--dry-run");
}

bool needs_confirmation(const invocation& inv) {
  return may_ask(inv) && declared_harm(inv) != harm::none &&
         inv.spec->declares.causes.asks != asking::with_plan;
}

task::step ask_about(const invocation& inv, const std::vector<std::string>& findings) {
  auto text = consequences_text(inv, {});
  for (const auto& one : findings) text += printable(one) + "\n";
  return question_after(std::move(text), inv, {});
}

std::unique_ptr<procedure> make_confirmation(const procedure_plan& plan,
                                             std::vector<invocation> each, std::string names) {
  return std::make_unique<confirmation>(plan, std::move(each), std::move(names));
}

}  // namespace blixard::cli
