#include "apps/cli/reference.hpp"

#include <algorithm>
#include <array>
#include <sstream>
#include <string_view>
#include <utility>
#include <vector>

#include "messages/domain/alerts.hpp"
#include "metrics/catalogue.hpp"
#include "runtime/base/config/settings.hpp"
#include "runtime/cli/core/aliases.hpp"
#include "runtime/cli/core/commands.hpp"
#include "runtime/model/vm_operations.hpp"
#include "runtime/model/vm_settings.hpp"
#include "runtime/state/rules/data/backup_view.hpp"
#include "runtime/stats/exposition.hpp"

namespace blixard::apps {
namespace {

constexpr std::string_view commands_introduction = R"(# Commands

Run a command as `blixard vm list`, or as `vm list` in the shell. `help vm create` prints the same text as this page.
Defaults are in square brackets. [The command line](cli.md) describes output formats and exit codes.

Every command accepts these flags:
)";

constexpr std::string_view settings_introduction = R"(# Node settings

You can give each setting in three ways. Flags override environment variables, and variables override the file.

| Source | Example |
|---|---|
| Flag of `blixard node` | `--data-dir /var/lib/blixard` |
| Environment variable | `BLIXARD_DATA_DIR=/var/lib/blixard` |
| Key in the TOML file given with `--config FILE` | `data_dir = "/var/lib/blixard"` |

- The installed service reads `/etc/blixard/node.toml`. `systemctl reload blixard` applies a changed file.
- `blixard node --check --config FILE` validates the settings without starting a node.
- A node warns about a setting that has no effect with its other settings, such as `--memory` on a witness.
- Settings marked with `...` take several values. Repeat the flag, separate the values with commas in a variable, or
  write an array in the file (`join = ["10.0.0.1:7001", "10.0.0.2:7001"]`).
- Settings without a value are switches: `--witness`, `BLIXARD_WITNESS=true`, `witness = true`.
- Write sizes as `256M` or `2G`, and durations as `30s` or `10m`. Paths may start with `~`.
- Raft's timings depend on each other: `tick-ms` is at most `heartbeat-ms`, `election-min-ms` is at least twice
  `heartbeat-ms`, and `election-max-ms` is longer than `election-min-ms`. Use the same timings on all nodes.
- Defaults are in square brackets.
)";

constexpr std::string_view metrics_introduction = R"(# Metrics

The manual's Monitoring guide shows how to scrape these metrics with Prometheus.

## Node metrics

Each node serves these at `/metrics`.
)";

constexpr std::string_view vm_metrics_introduction = R"(
## VM metrics

Each node serves these at `/metrics/vms` for the VMs that it runs, with the labels `tenant` and `vm`. File system
metrics also have the label `mountpoint`. The leader serves the backup metrics of all VMs, with the label `policy`.
A value that is unknown has no series.
)";

constexpr std::string_view vm_settings_introduction = R"(# VM settings

`vm create` accepts all of these flags, and `vm set` those that can be changed. `help vm create`
describes each flag.

- **API name** is the parameter's name in the [HTTP API](api.md).
- **Changes** is when a change by `vm set` takes effect. `vm show` lists the changes that wait for the next start.
- **Role** is the role that the setting requires in all tenants, besides the operator role in the VM's tenant.
  `--network` also requires a network that is open to the tenant, and `--mac` on a LAN the operator role in all tenants.
)";

constexpr std::string_view vm_states_introduction = R"(# VM states

A command that a VM's state does not allow fails with `invalid_state` (exit code 6), or with `not_found` (exit code 3)
if the VM is in the trash. The error names the state, and a command that leads out of it. An allowed command can still
fail for another reason, such as a lack of capacity. If the VM is already in the requested state, nothing changes.
)";

constexpr std::string_view problem_kinds_introduction = R"(# Kinds of problems

[`problem list`](../how-to/problems.md) reports these kinds of problems. A problem is a warning unless it is marked here
as critical or as info.

Suspect or damaged backups are not on this list, because only their target knows about them. `backup list` shows them.
)";

namespace problem_headings {
constexpr std::string_view cluster = "The cluster";
constexpr std::string_view nodes = "Nodes";
constexpr std::string_view vms = "VMs";
constexpr std::string_view disks = "Disks and images";
constexpr std::string_view backups = "Backups, policies and standby sites";
constexpr std::string_view networks = "Networks and access";
}  // namespace problem_headings

struct documented_problem {
  alert_kind kind;
  std::string_view heading;
  std::string_view text;
};
#define BLIXARD_DOCUMENTED_PROBLEM(id, name, severity, heading, text) \
  documented_problem{alert_kinds::id, problem_headings::heading, text},
constexpr std::array documented_problems{BLIXARD_PROBLEM_KINDS(BLIXARD_DOCUMENTED_PROBLEM)};
#undef BLIXARD_DOCUMENTED_PROBLEM

std::string generated_notice(std::string_view page) {
  return "<!-- Generated by `blixard texts " + std::string(page) + "`. Do not edit. -->\n";
}

/// Renders a table row, escaping characters that Markdown would read as the end of a cell or as an
/// HTML tag.
std::string table_row(const std::vector<std::string>& cells) {
  std::string out = "|";
  for (const auto& cell : cells) {
    out += ' ';
    bool in_code = false;
    for (const char c : cell) {
      if (c == '`') in_code = !in_code;
      if (c == '|' || (c == '<' && !in_code)) out += '\\';
      out += c;
    }
    out += " |";
  }
  return out + "\n";
}

std::string table_head(const std::vector<std::string>& titles) {
  std::string out = "\n" + table_row(titles) + "|";
  for (std::size_t i = 0; i < titles.size(); ++i) out += "---|";
  return out + "\n";
}

std::string as_code(std::string_view name, std::string_view value = {}) {
  return "`" + std::string(name) + (value.empty() ? "" : " ") + std::string(value) + "`";
}

std::string flag_table(std::span<const cli::flag_spec> flags) {
  std::string out = flags.empty() ? "" : table_head({"Flag", "Description"});
  for (const auto& f : flags) {
    const auto value = f.kind == cli::completes::choice ? f.choices : f.value;
    out += table_row({as_code(f.name, value), cli::help_of(f)});
  }
  return out;
}

std::string command_section(cli::command_spec c) {
  const auto flags = std::exchange(c.flags, {});  // the flags go in the table, not the usage line
  std::string out = "\n### " + c.name() + "\n\n" + as_code(cli::usage_of(c)) + ": " +
                    std::string(c.summary) + ".";
  if (const auto alias = cli::alias_of(c.name()); !alias.empty())
    out += " Alias: " + as_code(alias) + ".";
  if (const auto& declared = c.declares.causes; declared.kind != cli::harm::none)
    out += (declared.kind == cli::harm::stops ? "\n\n**Stops guests.** " : "\n\n**Destroys.** ") +
           std::string(declared.sentence);
  return out + "\n" + flag_table(flags) + "\nExample: " + as_code(c.example) + "\n";
}

std::string label_cell(const metrics::label_info& label) {
  if (label.name.empty()) return {};
  std::string out = as_code(label.name);
  for (std::size_t i = 0; i < label.count; ++i)
    out += (i == 0 ? ": " : ", ") + std::string(label.values[i]);
  return out;
}

/// Returns a row for each "# HELP NAME TEXT" line of a Prometheus page.
std::string rows_of_exposition(const std::string& page) {
  constexpr std::string_view prefix = "# HELP ";
  std::string out;
  std::istringstream lines(page);
  for (std::string line; std::getline(lines, line);) {
    if (!line.starts_with(prefix)) continue;
    const auto blank = line.find(' ', prefix.size());
    const auto name = line.substr(prefix.size(), blank - prefix.size());
    out += table_row(
        {as_code(name), name.ends_with("_total") ? "counter" : "gauge", line.substr(blank + 1)});
  }
  return out;
}

std::string role_cell(const model::required_role& needs) {
  if (needs.role == pb::ROLE_NONE) return {};
  return (needs.role == pb::ROLE_ADMIN ? "admin" : "operator") +
         (needs.condition.empty() ? "" : ", if " + std::string(needs.condition));
}

}  // namespace

std::string vm_settings_reference() {
  auto out = generated_notice("vm-settings") + std::string(vm_settings_introduction) +
             table_head({"Flag", "API name", "Default", "Changes", "Role"});
  for (const auto& s : model::vm_settings())
    out += table_row({as_code(s.flag, s.value), as_code(s.api_name()), s.shown_default(),
                      std::string(model::effect_text(s.change)), role_cell(s.needs)});
  return out;
}

std::string problem_kinds_reference() {
  auto out = generated_notice("problem-kinds") + std::string(problem_kinds_introduction);
  for (std::string_view last; const auto& [kind, heading, text] : documented_problems) {
    if (std::exchange(last, heading) != heading) out += "\n## " + std::string(heading) + "\n\n";
    out += "- " + as_code(kind.name);
    if (kind.severity != pb::SEVERITY_WARNING)
      out += " (" + std::string(severity_name(kind.severity)) + ")";
    out += ": " + std::string(text) + "\n";
  }
  return out;
}

std::string vm_states_reference() {
  auto out = generated_notice("vm-states") + std::string(vm_states_introduction) +
             table_head({"State", "Meaning"});
  std::vector<std::string> titles{"Command"};
  for (const auto& state : model::vm_states()) {
    titles.emplace_back(state.name);
    out += table_row({titles.back(), std::string(state.meaning)});
  }
  out += "\n## Allowed commands\n" + table_head(titles);
  for (const auto& operation : model::vm_operations()) {
    std::vector<std::string> cells{""};
    for (const auto& command : cli::split_choices(operation.commands))
      cells[0] += (cells[0].empty() ? "" : ", ") + as_code(command);
    for (const auto& state : model::vm_states())
      cells.emplace_back(operation.allows(state.state) ? "yes" : "");
    out += table_row(cells);
  }
  return out;
}

std::string commands_reference() {
  auto out = generated_notice("commands") + std::string(commands_introduction) +
             flag_table(cli::common_flags());
  std::string_view last_heading;
  for (const auto& c : cli::command_table()) {
    const auto heading = cli::is_tool(c) ? "tools" : c.group;
    if (heading != std::exchange(last_heading, heading))
      out += "\n## " + std::string(heading) + "\n";
    out += command_section(c);
  }
  return out;
}

std::string settings_reference() {
  auto out = generated_notice("settings") + std::string(settings_introduction);
  for (const auto& s : setting_table()) {
    if (const auto heading = heading_before(s); !heading.empty())
      out += "\n## " + std::string(heading) + "\n" + table_head({"Flag", "Description"});
    const bool is_list = s.kind == setting_kind::list || s.kind == setting_kind::table;
    const auto value = std::string(s.value) + (is_list ? "..." : "");
    out += table_row({as_code("--" + std::string(s.name), value), std::string(s.help)});
  }
  return out;
}

std::string metrics_reference() {
  auto out = generated_notice("metrics") + std::string(metrics_introduction) +
             table_head({"Metric", "Type", "Label", "Description"});
  for (const auto& m : metrics::catalogue) {
    const auto* type = metrics::is_histogram(m.kind)      ? "histogram"
                       : m.kind == metrics::kind::counter ? "counter"
                                                          : "gauge";
    out +=
        table_row({as_code(m.name), type, label_cell(metrics::info(m.label)), std::string(m.help)});
  }
  return out + std::string(vm_metrics_introduction) +
         table_head({"Metric", "Type", "Description"}) +
         rows_of_exposition(stats::exposition_of({}) + state::backup_metrics_help());
}

}  // namespace blixard::apps
