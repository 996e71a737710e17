// Prints a plan; see stack_views.hpp.
#include <algorithm>
#include <array>
#include <deque>
#include <sstream>
#include <utility>

#include "runtime/base/text/names.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/cli/commands/stacks/stack_views.hpp"

namespace blixard::cli {
namespace {

constexpr std::array<const char*, 4> plan_action_names{"change", "create", "replace", "delete"};
constexpr std::array<const char*, 4> plan_outcome_names{"planned", "done", "failed", "skipped"};
constexpr std::array<const char*, 3> plan_restart_names{"no", "maybe", "yes"};

std::string plan_values_text(const pb::Plan::Setting& setting, bool is_new) {
  constexpr std::size_t value_width_max = 60;
  std::string out;
  for (const auto& value : is_new ? setting.after() : setting.before()) {
    const auto lines = std::ranges::count(value, '\n');
    // The end of an SSH key has its comment.
    const auto text = lines != 0 ? "(" + std::to_string(lines) + (lines == 1 ? " line)" : " lines)")
                      : setting.key() == "ssh_key" && value.size() > value_width_max
                          ? "..." + value.substr(value.size() - value_width_max / 2)
                          : value;
    out += (out.empty() ? "" : ", ") + printable(text);
  }
  return out.empty() ? "(default)" : out;
}

/// Shows the lines of a text from its first to its last change.
std::string changed_lines_text(const pb::Plan::Setting& setting) {
  constexpr std::size_t shown_max = 40;
  const auto lines_of = [](const auto& values) {
    std::deque<std::string> out;
    for (const auto& value : values) {
      std::istringstream text{value};
      for (std::string line; std::getline(text, line);) out.push_back(line);
    }
    return out;
  };
  auto before = lines_of(setting.before());
  auto after = lines_of(setting.after());
  for (; !before.empty() && !after.empty() && before.front() == after.front(); after.pop_front())
    before.pop_front();
  for (; !before.empty() && !after.empty() && before.back() == after.back(); after.pop_back())
    before.pop_back();
  std::string out;
  for (const auto& [sign, lines] : {std::pair{"      - ", &before}, {"      + ", &after}}) {
    for (std::size_t i = 0; i < std::min(lines->size(), shown_max); ++i)
      out += sign + printable((*lines)[i]) + "\n";
    if (lines->size() > shown_max)
      out +=
          sign + ("(" + std::to_string(lines->size() - shown_max)) + " more lines; see -o json)\n";
  }
  return out;
}

std::string plan_setting_line(const pb::Plan::Change& change, const pb::Plan::Setting& setting) {
  const bool is_new = change.action() == pb::Plan::CREATE;
  std::string out = "    " + setting.key() + ": ";
  if (setting.is_secret())
    out += is_new ? "(secret)" : "(secret, changed)";
  else
    out +=
        (is_new ? "" : plan_values_text(setting, false) + " -> ") + plan_values_text(setting, true);
  if (setting.restart() == pb::Plan::NEEDS_RESTART) out += "  (needs a restart)";
  if (setting.restart() == pb::Plan::MAY_NEED_RESTART) out += "  (may need a restart)";
  const auto is_text = [](const std::string& value) {
    return value.find('\n') != std::string::npos;
  };
  const bool has_lines = std::ranges::any_of(setting.before(), is_text) ||
                         std::ranges::any_of(setting.after(), is_text);
  return out + "\n" + (has_lines ? changed_lines_text(setting) : "");
}

std::string plan_heading(const pb::Plan::Change& change) {
  constexpr std::array<const char*, 4> signs{"~ ", "+ ", "! ", "- "};
  const auto& object = change.object();
  const bool deletes = change.action() == pb::Plan::REPLACE || change.action() == pb::Plan::DELETE;
  std::string notes;
  const auto note = [&](bool applies, const std::string& text) {
    if (applies) notes += (notes.empty() ? "" : "; ") + text;
  };
  note(change.adopts(), "adopt");
  note(change.action() == pb::Plan::REPLACE, "replace");
  note(change.deletes_data(), "DELETES ITS DATA");
  note(deletes && object.kind() == pb::ObjectRef::VM && !change.deletes_data(), "to the trash");
  note(change.restarts(), "restart if needed");
  note(change.node() != 0, "on node " + change.node_name());
  return signs.at(change.action()) +
         printable(object_id{object.kind(), object.tenant(), object.name()}.label()) +
         (notes.empty() ? "" : "  (" + notes + ")") + "\n";
}

std::string plan_counts_text(const pb::Plan& plan) {
  if (plan.changes().empty() && plan.unchanged() == 0) return "no changes: nothing is declared\n";
  const bool is_done = plan.status() == pb::Plan::APPLIED;
  std::string out;
  for (const auto action :
       {pb::Plan::CREATE, pb::Plan::CHANGE, pb::Plan::REPLACE, pb::Plan::DELETE})
    if (const auto n = std::ranges::count(plan.changes(), action, &pb::Plan::Change::action);
        n != 0)
      out += std::to_string(n) + (is_done ? " " : " to ") + plan_action_names.at(action) +
             (is_done ? "d, " : ", ");
  return (out.empty() ? "no changes, " : out) + std::to_string(plan.unchanged()) + " unchanged\n";
}

std::string plan_warnings_text(const pb::Plan& plan) {
  std::string out;
  for (auto i = static_cast<int>(plan.warnings_shown()); i < plan.warnings_size(); ++i)
    out += "warning: " + printable(plan.warnings(i)) + "\n";
  return out;
}

std::string plan_outcome_text(const pb::Plan& plan) {
  std::array<name_list, plan_outcome_names.size()> by_outcome;
  for (const auto& change : plan.changes()) {
    const auto& object = change.object();
    by_outcome.at(change.outcome())
        .add(plan_action_names.at(change.action()) +
             (" " + printable(object_id{object.kind(), object.tenant(), object.name()}.label())));
  }
  const auto& done = by_outcome.at(pb::Plan::Change::DONE);
  const auto& skipped = by_outcome.at(pb::Plan::Change::SKIPPED);
  std::string out = "done: " + (done.empty() ? "nothing" : done.text()) + "\n";
  for (const auto& failure : plan.failures()) out += "failed: " + printable(failure) + "\n";
  return out + (skipped.empty() ? "" : "not done because of that: " + skipped.text() + "\n");
}

}  // namespace

std::string stack_plan_text(const pb::Plan& plan) {
  // `apply` has shown the changes and the notes before.
  if (plan.status() == pb::Plan::PARTLY_APPLIED)
    return plan_warnings_text(plan) + plan_outcome_text(plan);
  if (plan.status() == pb::Plan::APPLIED && !plan.changes().empty())
    return plan_warnings_text(plan) + plan_counts_text(plan);
  std::string out;
  std::string previous;
  for (const auto& change : plan.changes()) {
    std::string lines;
    for (const auto& setting : change.settings()) lines += plan_setting_line(change, setting);
    // Objects with the same settings, such as web-{1..50}, list them once.
    if (lines != previous) out += std::exchange(previous, lines);
    out += plan_heading(change);
  }
  out += previous;
  for (const auto& note : plan.notes()) out += "note: " + printable(note) + "\n";
  return out + plan_warnings_text(plan) + plan_counts_text(plan);
}

json plan_json(const pb::Plan& plan) {
  const auto texts = [](const auto& all) { return json(std::vector(all.begin(), all.end())); };
  auto changes = json::array();
  for (const auto& change : plan.changes()) {
    auto all = json::array();
    for (const auto& setting : change.settings())
      all.push_back({{"key", setting.key()},
                     {"old", texts(setting.before())},
                     {"new", texts(setting.after())},
                     {"secret", setting.is_secret()},
                     {"omitted", setting.is_omitted()},
                     {"needs_restart", plan_restart_names.at(setting.restart())}});
    const auto kind = change.object().kind();
    changes.push_back({{"action", plan_action_names.at(change.action())},
                       {"kind", section_of(kind).noun()},
                       {"tenant", change.object().tenant()},
                       {"name", change.object().name()},
                       {"settings", std::move(all)},
                       {"adopts", change.adopts()},
                       {"restarts", change.restarts()},
                       {"deletes_data", change.deletes_data()},
                       {"outcome", plan_outcome_names.at(change.outcome())},
                       {"node", change.node()}});
  }
  return {{"stack", plan.stack()},
          {"applied", plan.status() == pb::Plan::APPLIED},
          {"changes", std::move(changes)},
          {"unchanged", plan.unchanged()},
          {"failures", texts(plan.failures())},
          {"notes", texts(plan.notes())}};
}

}  // namespace blixard::cli
