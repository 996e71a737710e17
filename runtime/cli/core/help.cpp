// Help: made from the command table alone.
#include <algorithm>
#include <array>

#include "runtime/base/text/suggest.hpp"
#include "runtime/cli/core/aliases.hpp"
#include "runtime/cli/core/commands.hpp"

namespace blixard::cli {
namespace {

constexpr std::size_t columns = 80;
constexpr std::size_t choice_width = 12;

/// Two columns; what does not fit into the second goes on below it.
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

std::string flag_rows(std::span<const flag_spec> flags) {
  std::size_t width = 0;
  for (const auto& f : flags) width = std::max(width, flag_usage(f).size() + 2);
  std::string out;
  for (const auto& f : flags) out += help_row(flag_usage(f), help_of(f), width);
  return out;
}

/// Breaks in front of flags so that no line is longer than 80 columns.
std::string wrapped(const std::string& text) {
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

std::string listed(const std::vector<std::string>& words) {
  std::string out;
  for (const auto& w : words) out += (out.empty() ? "" : ", ") + w;
  return out;
}

std::string command_help(const command_spec& c) {
  std::string out = wrapped(usage_of(c)) + "\n\n  " + std::string(c.summary) + "\n";
  if (const auto alias = alias_of(c.name()); !alias.empty())
    out += "  alias: " + std::string(alias) + "\n";
  if (!c.flags.empty()) out += "\nFlags\n" + flag_rows(c.flags);
  std::string choices;
  for (const auto& f : c.flags)
    if (f.kind == completes::choice)
      choices += help_row(std::string(f.name), listed(split_choices(f.choices)), choice_width);
  if (!choices.empty()) out += "\nChoices\n" + choices;
  return out + "\nExample\n  " + std::string(c.example) + "\n";
}

/// What tables say in a word, by the noun whose tables they are.
struct meaning {
  std::string_view group;
  std::string_view word;
  std::string_view text;
};
constexpr std::array meanings{
    meaning{"node", "ready", "takes VMs"},
    meaning{"node", "cordoned", "takes no new VMs; those that it has stay"},
    meaning{"node", "draining", "takes no new VMs; those that it has move away"},
    meaning{"node", "stopping", "stops for a moment; its VMs keep running"},
    meaning{"node", "joining", "was admitted, and has not registered yet"},
    meaning{"node", "leaving", "was removed; its last VMs may still run"},
    meaning{"node", "recovering", "its log is being repaired by the others"},
    meaning{"node", "disk_full", "its disk is full: it takes no new VMs; its VMs keep running"},
    meaning{"node", "read_only", "its data directory cannot be written; it takes no new VMs"},
    meaning{"node", "unreachable", "does not answer; its VMs may still run"},
    meaning{"node", "cut_off", "cannot reach the other members: its VMs are frozen"},
    meaning{"node", "down", "does not answer, and its VMs may start on other nodes"},
    meaning{"disk", "in use", "belongs to a VM, and is on the nodes that are named"},
    meaning{"disk", "not used yet", "belongs to a VM, and is on no node yet"},
    meaning{"disk", "no VM's", "belongs to no VM; it can be attached or deleted"},
    meaning{"disk", "comes to VM", "was attached to that VM, which does not have it yet"},
    meaning{"disk", "leaves VM", "was detached from that VM, which still has it"},
    meaning{"disk", "work folder", "a VM's console and its other files on a node, without disks"},
    meaning{"disk", "set aside", "left behind on a node by a VM that has moved; nothing uses it"},
    meaning{"disk", "catching up", "a copy that is being brought up to date"},
    meaning{"disk", "out since", "a copy that lacks what was written since then"},
    meaning{"policy", "good", "the VM's last backup or snapshot is good"},
    meaning{"policy", "never", "its first one is still to come; also \"not yet\""},
    meaning{"policy", "failing", "its last attempt has failed"},
    meaning{"policy", "late", "a whole date has gone by without a good one"},
    meaning{"access", "viewer", "sees what a tenant has"},
    meaning{"access", "operator", "also creates, changes and deletes it"},
    meaning{"access", "admin", "also gives roles in the tenant"},
    meaning{"cluster", "MATCH", "the last entry of the log that a member has (--wide)"},
    meaning{"cluster", "WINDOW",
            "messages on their way to it, and how many there may be (--wide)"}};

std::string group_help(std::string_view group) {
  std::string out;
  for (const auto& c : command_table())
    if (c.group == group) out += help_row(c.name(), c.summary, 18);
  std::string words;
  for (const auto& m : meanings)
    if (m.group == group) words += help_row(std::string(m.word), m.text, 18);
  return words.empty() ? out : out + "\nWords in the tables\n" + words;
}

/// Everything on one screen: a line per noun with its verbs.
std::string overview() {
  std::vector<std::pair<std::string, std::string>> rows;
  std::string tools;
  std::string_view last_group;
  for (const auto& c : command_table()) {
    if (is_tool(c)) {
      tools += (tools.empty() ? "" : ", ") + c.name();
      continue;
    }
    // Tokens are a matter of access, and the screen has no line to spare.
    const std::string_view row_of = c.group == "token" ? "access" : c.group;
    if (rows.empty() || rows.back().first != row_of) rows.emplace_back(row_of, "");
    auto& verbs = rows.back().second;
    verbs += verbs.empty() ? "" : c.group == last_group ? ", " : "; " + std::string(c.group) + " ";
    verbs += c.verb;
    last_group = c.group;
  }
  rows.emplace_back("tools", tools);
  std::string out =
      "A command is a noun, a verb, a name and flags. More: help vm, help vm create\n";
  for (const auto& [resource, verbs] : rows) out += help_row(resource, verbs, 10);
  return out + "To begin: vm create web, wait vm web, vm logs web. All take -o json, --timeout S\n";
}

}  // namespace

std::string help_of(const flag_spec& f) {
  std::string out(f.help);
  if (f.repeated) out += " (may be repeated)";
  if (const auto alias = alias_of(f.name); !alias.empty())
    out += " (alias: " + std::string(alias) + ")";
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
  // Behind a rest every word belongs to it, flags, too.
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
  return tl::unexpected(make_error(errc::invalid_argument, "there is no command " + wanted,
                                   hint.empty() ? "try help" : std::move(hint)));
}

}  // namespace blixard::cli
