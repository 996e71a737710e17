// Generates the help pages from the command table.
#include <algorithm>
#include <array>

#include "runtime/base/text/suggest.hpp"
#include "runtime/cli/core/aliases.hpp"
#include "runtime/cli/core/commands.hpp"

namespace blixard::cli {
namespace {

constexpr std::size_t columns = 80;
constexpr std::size_t choice_width = 12;
constexpr std::size_t usage_flags_max = 20;

/// Formats a two-column row. The second column wraps onto further lines.
std::string help_row(const std::string& left, std::string_view right, std::size_t width) {
  std::string out = "  " + left + std::string(left.size() < width ? width - left.size() : 1, ' ');
  std::size_t at = out.size();
  while (!right.empty()) {
    const auto word = right.substr(0, right.find(' '));
    right.remove_prefix(std::min(right.size(), word.size() + 1));
    if (at + word.size() > columns && at > width + 2) {
      out.back() = '\n';
      out += std::string(width + 2, ' ');
      at = width + 2;
    }
    out += word;
    out += ' ';
    at += word.size() + 1;
  }
  out.back() = '\n';
  return out;
}

std::string flag_usage(const flag_spec& f) {
  return std::string(f.name) + (f.value.empty() ? "" : " ") + std::string(f.value);
}

/// Lists the flags under the headings of their groups, in the order in which those first occur.
std::string flag_rows(std::span<const flag_spec> flags) {
  std::size_t width = 0;
  std::vector<std::string_view> groups{""};
  const auto group_of = [](const flag_spec& f) { return f.group == advanced_group ? "" : f.group; };
  for (const auto& f : flags) {
    width = std::max(width, flag_usage(f).size() + 2);
    if (std::ranges::count(groups, group_of(f)) == 0) groups.push_back(group_of(f));
  }
  std::string out;
  for (const auto group : groups) {
    out += "\n" + std::string{group.empty() ? "Flags" : group} + "\n";
    for (const auto& f : flags)
      if (group_of(f) == group) out += help_row(flag_usage(f), help_of(f), width);
  }
  return out;
}

/// Wraps a usage line at 80 columns, breaking only before flags.
std::string wrap_usage(const std::string& text) {
  std::string out;
  std::size_t line = 0;
  for (std::size_t at = 0; at < text.size();) {
    auto end = text.find(" [", at + 1);
    if (end == std::string::npos) end = text.size();
    if (line > 0 && line + (end - at) > columns) {
      out += "\n   ";
      line = 3;
    }
    out += text.substr(at, end - at);
    line += end - at;
    at = end;
  }
  return out;
}

std::string comma_separated(const std::vector<std::string>& words) {
  std::string out;
  for (const auto& w : words) out += (out.empty() ? "" : ", ") + w;
  return out;
}

std::string command_help(const command_spec& c) {
  auto usage = usage_of(c);
  if (c.flags.size() > usage_flags_max) usage = usage.substr(0, usage.find(" [-")) + " [FLAG...]";
  std::string out = wrap_usage(usage) + "\n\n  " + std::string(c.summary) + "\n";
  if (const auto alias = alias_of(c.name()); !alias.empty())
    out += "  alias: " + std::string(alias) + "\n";
  if (!c.flags.empty()) out += flag_rows(c.flags);
  std::string choices;
  for (const auto& f : c.flags)
    if (f.kind == completes::choice)
      choices +=
          help_row(std::string(f.name), comma_separated(split_choices(f.choices)), choice_width);
  if (!choices.empty()) out += "\nChoices\n" + choices;
  for (const auto& a : c.args)
    if (a.kind == completes::name && !a.choices.empty())
      out += "\nKnown names\n" +
             help_row(std::string(a.name), comma_separated(split_choices(a.choices)), choice_width);
  return out + "\nExample\n  " + std::string(c.example) + "\n";
}

/// Explains a term that appears in the tables of one resource.
struct table_term {
  std::string_view group;
  std::string_view word;
  std::string_view text;
};
constexpr std::array table_terms{
    table_term{"node", "ready", "accepts new VMs"},
    table_term{"node", "cordoned", "accepts no new VMs; existing VMs stay"},
    table_term{"node", "draining", "accepts no new VMs; existing VMs migrate to other nodes"},
    table_term{"node", "drained", "accepts no new VMs; everything that had to leave has left"},
    table_term{"node", "stopping",
               "is restarting, for example for an update; its VMs keep running"},
    table_term{"node", "joining", "was admitted to the cluster but has not registered yet"},
    table_term{"node", "leaving", "was removed from the cluster; some VMs may still run on it"},
    table_term{"node", "recovering", "other nodes are repairing its Raft log"},
    table_term{"node", "disk_full",
               "is out of disk space and accepts no new VMs; existing VMs keep running"},
    table_term{"node", "read_only", "cannot write to its data directory and accepts no new VMs"},
    table_term{"node", "unreachable", "does not respond; its VMs may still be running"},
    table_term{"node", "cut_off", "cannot reach a majority of the nodes; its VMs are frozen"},
    table_term{"node", "down",
               "does not respond and has lost its lease; its VMs can fail over to other nodes"},
    table_term{"disk", "in use", "attached to a VM and stored on the listed nodes"},
    table_term{"disk", "not used yet", "attached to a VM but not stored on any node yet"},
    table_term{"disk", "detached", "not attached to any VM; you can attach or delete it"},
    table_term{"disk", "attaching to VM", "attached, but the VM does not have the disk open yet"},
    table_term{"disk", "detaching from VM", "detached, but the VM still has the disk open"},
    table_term{"disk", "work directory", "a VM's console log and other non-disk files on a node"},
    table_term{"disk", "leftover", "unused files of a VM that now runs on another node"},
    table_term{"disk", "comparing", "an out-of-date replica whose differences are being sought"},
    table_term{"disk", "still in POOL", "a replica that has yet to move to the disk's pool"},
    table_term{"disk", "resyncing", "a replica that is being brought up to date"},
    table_term{"disk", "node removed", "a replica on a node that was removed from the cluster"},
    table_term{"disk", "out of date since", "a replica that has missed the writes since that time"},
    table_term{"policy", "good", "the VM's last backup or snapshot succeeded"},
    table_term{"policy", "never", "the VM has no backup or snapshot yet"},
    table_term{"policy", "failing", "the last attempt failed"},
    table_term{"policy", "late", "a whole scheduled period has passed without a success"},
    table_term{"access", "viewer", "can view a tenant's VMs, disks and other resources"},
    table_term{"access", "operator", "can also create, change and delete those resources"},
    table_term{"access", "admin", "can also grant roles in the tenant"},
    table_term{"access", "auditor", "can view all tenants, and all events, grants and tokens"},
    table_term{"cluster", "MATCH", "index of the last Raft log entry on the node (--wide)"},
    table_term{"cluster", "WINDOW", "Raft messages in flight to the node, and the limit (--wide)"}};

std::string group_help(std::string_view group) {
  std::string out;
  for (const auto& c : command_table())
    if (c.group == group) out += help_row(c.name(), c.summary, 18);
  std::string words;
  for (const auto& m : table_terms)
    if (m.group == group) words += help_row(std::string(m.word), m.text, 18);
  return words.empty() ? out : out + "\nTerms used in tables\n" + words;
}

/// Returns the overview: one row of verbs per resource.
std::string overview() {
  std::vector<std::pair<std::string, std::string>> rows;
  std::string tools;
  for (const auto& c : command_table()) {
    if (is_tool(c)) {
      tools += (tools.empty() ? "" : ", ") + c.name();
      continue;
    }
    if (rows.empty() || rows.back().first != c.group) rows.emplace_back(c.group, "");
    auto& verbs = rows.back().second;
    verbs += (verbs.empty() ? "" : ", ") + std::string{c.verb};
  }
  rows.emplace_back("tools", tools);
  std::string out =
      "usage: RESOURCE VERB [NAME] [FLAG...]    For details: help vm, help vm create\n";
  for (const auto& [resource, verbs] : rows) out += help_row(resource, verbs, 10);
  return out + "Try: vm create web, wait vm web, vm logs web. Common flags: -o json, --timeout S\n";
}

}  // namespace

std::string description_of(const flag_spec& f) {
  std::string out(f.help);
  if (!f.by_default.empty()) out += " [" + std::string{f.by_default} + "]";
  if (!f.effect.empty()) out += " (" + std::string{f.effect} + ")";
  return out;
}

std::string help_of(const flag_spec& f) {
  auto out = description_of(f);
  if (f.repeated) out += " (may be repeated)";
  return out;
}

std::string usage_of(const command_spec& c) {
  std::string args;
  for (const auto& a : c.args) {
    const std::string name = std::string(a.name) + (a.rest || a.several ? "..." : "");
    args += a.optional ? " [" + name + "]" : " " + name;
  }
  std::string flags;
  for (const auto& f : c.flags) flags += " [" + flag_usage(f) + "]" + (f.repeated ? "..." : "");
  // A `rest` argument consumes all following words, including flags, so the flags come first.
  const bool rest = !c.args.empty() && c.args.back().rest;
  return c.name() + (rest ? flags + args : args + flags);
}

tl::expected<std::string, error> help_text(std::span<const std::string> topic) {
  if (topic.empty()) return overview();
  std::string wanted;
  for (const auto& word : topic) wanted += (wanted.empty() ? "" : " ") + word;
  std::vector<std::string> names;
  for (const auto& c : command_table()) {
    if (c.name() == current_name(wanted)) return command_help(c);
    names.push_back(c.name());
    if (!c.group.empty()) names.emplace_back(c.group);
  }
  if (topic.size() == 1)
    if (auto rows = group_help(topic[0]); !rows.empty()) return rows;
  auto hint = did_you_mean(wanted, names);
  if (const auto typed = parse_command(topic); hint.empty() && !typed) hint = typed.error().hint;
  return tl::unexpected(make_error(errc::invalid_argument, "unknown command " + wanted,
                                   hint.empty() ? "try help" : std::move(hint)));
}

}  // namespace blixard::cli
