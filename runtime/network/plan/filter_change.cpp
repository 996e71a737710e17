#include "runtime/network/plan/filter_change.hpp"

#include <algorithm>
#include <map>
#include <set>
#include <string_view>
#include <vector>

namespace blixard::network {
namespace {

using view = std::string_view;

struct set_text {
  view kind;  // "set" or "map"
  view line;
  view head;  // the declaration, including the type
  std::set<view> members;
};

struct chain_text {
  view head;  // the declaration, including the hook
  std::vector<view> rules;
};

struct table_text {
  std::map<view, set_text> sets;
  std::map<view, chain_text> chains;
};

/// Removes the first line from `from` and returns it.
view take_line(view& from) {
  const auto end = std::min(from.find('\n'), from.size());
  const auto line = from.substr(0, end);
  from.remove_prefix(std::min(end + 1, from.size()));
  return line;
}

/// Returns the name that follows "  set ", "  map " or "  chain ".
view name_in(view line) {
  const auto begin = line.find(' ', 2) + 1;
  return line.substr(begin, line.find(' ', begin) - begin);
}

set_text parse_set(view line) {
  constexpr view begin = "elements = { ";
  set_text out{.kind = line.substr(2, 3), .line = line, .head = line, .members = {}};
  // nft may have merged ranges, so an interval set is compared as a whole line.
  if (line.find("flags interval") != view::npos) return out;
  const auto at = line.find(begin);
  out.head = line.substr(0, std::min(at, line.rfind('}')));
  if (at == view::npos) return out;
  auto rest = line.substr(at + begin.size());
  rest = rest.substr(0, rest.find(" }"));
  while (!rest.empty()) {
    const auto end = std::min(rest.find(", "), rest.size());
    out.members.insert(rest.substr(0, end));
    rest.remove_prefix(std::min(end + 2, rest.size()));
  }
  return out;
}

/// Parses the tables in `text`, keyed by family and name, such as "ip blixard".
std::map<view, table_text> parse_tables(view text) {
  std::map<view, table_text> out;
  table_text* table = nullptr;
  chain_text* chain = nullptr;
  while (!text.empty()) {
    const auto line = take_line(text);
    if (line.starts_with("table ") && line.ends_with(" {")) {
      table = &out[line.substr(6, line.size() - 8)];
    } else if (table == nullptr) {
      continue;
    } else if (line.starts_with("  set ") || line.starts_with("  map ")) {
      table->sets[name_in(line)] = parse_set(line);
    } else if (line.starts_with("  chain ")) {
      chain = &table->chains[name_in(line)];
      chain->head = line;
    } else if (line.starts_with("    ") && chain != nullptr) {
      chain->rules.push_back(line.substr(4));
    }
  }
  return out;
}

class difference {
 public:
  explicit difference(view table) : table_(table) {}

  /// Computes the commands. Returns false if a set's type or a chain's hook has changed.
  bool find(const table_text& from, const table_text& to) {
    for (const auto& [name, current] : to.sets) {
      const auto previous = from.sets.find(name);
      if (previous == from.sets.end())
        additions_ += command("add " + std::string{current.kind}, name) + " " +
                      std::string{current.line.substr(current.line.find('{'))} + "\n";
      else if (previous->second.head != current.head)
        return false;
      else
        members_ += element_difference("delete", name, previous->second, current) +
                    element_difference("add", name, current, previous->second);
    }
    for (const auto& [name, current] : to.chains)
      if (!change_chain(from, name, current)) return false;
    // Rules refer to sets and chains, and maps refer to chains.
    std::string old_chains;
    for (const auto& [name, previous] : from.chains) {
      if (to.chains.contains(name)) continue;
      deletions_ += command("flush chain", name) + "\n";
      old_chains += command("delete chain", name) + "\n";
    }
    for (const auto& [name, previous] : from.sets)
      if (!to.sets.contains(name))
        deletions_ += command("delete " + std::string{previous.kind}, name) + "\n";
    deletions_ += old_chains;
    return true;
  }

  /// Creates each object before the rules that refer to it, and deletes it after them.
  [[nodiscard]] std::string str() const { return additions_ + chains_ + members_ + deletions_; }

 private:
  [[nodiscard]] std::string command(const std::string& what, view name) const {
    return what + " " + std::string{table_} + " " + std::string{name};
  }

  /// Returns the command that applies `what` to the elements that are in `a` but not in `b`.
  [[nodiscard]] std::string element_difference(const char* what, view name, const set_text& a,
                                               const set_text& b) const {
    std::string out;
    for (const auto m : a.members)
      if (!b.members.contains(m)) (out += out.empty() ? "" : ", ") += m;
    return out.empty() ? out : command(std::string{what} + " element", name) + " { " + out + " }\n";
  }

  bool change_chain(const table_text& from, view name, const chain_text& current) {
    const auto previous = from.chains.find(name);
    const bool is_new = previous == from.chains.end();
    if (is_new ? current.head.find(" hook ") != view::npos : previous->second.head != current.head)
      return false;
    if (!is_new && previous->second.rules == current.rules) return true;
    // Create all chains before any rule jumps to one of them.
    (is_new ? additions_ : chains_) += command(is_new ? "add chain" : "flush chain", name) + "\n";
    for (const auto rule : current.rules)
      chains_ += command("add rule", name) + " " + std::string{rule} + "\n";
    return true;
  }

  view table_;
  std::string additions_, chains_, members_, deletions_;
};

}  // namespace

std::string filter_change(const std::string& from, const std::string& to) {
  const auto before = parse_tables(from);
  const auto after = parse_tables(to);
  std::string out;
  if (before.empty() || before.size() != after.size()) return to;
  for (const auto& [name, table] : after) {
    const auto previous = before.find(name);
    difference d{name};
    if (previous == before.end() || !d.find(previous->second, table)) return to;
    out += d.str();
  }
  return out;
}

std::string ruleset_change(const ruleset& from, const ruleset& to) {
  auto out = from.text == to.text ? std::string{} : filter_change(from.text, to.text);
  const bool is_rewrite = out == to.text;
  for (const auto& [name, now] : to.sets) {
    const auto known = is_rewrite ? from.sets.end() : from.sets.find(name);
    std::string removed, added;
    counted_set::compare(known == from.sets.end() ? counted_set{} : known->second, now,
                         [&](const std::string& element, int by) {
                           auto& list = by < 0 ? removed : added;
                           (list += list.empty() ? "" : ", ") += element;
                         });
    if (!removed.empty()) out += "delete element " + name + " { " + removed + " }\n";
    if (!added.empty()) out += "add element " + name + " { " + added + " }\n";
  }
  return out;
}

}  // namespace blixard::network
