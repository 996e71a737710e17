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
  view kind;  // set or map
  view line;
  view head;  // with its type
  std::set<view> members;
};

struct chain_text {
  view head;  // with its hook
  std::vector<view> rules;
};

struct table_text {
  std::map<view, set_text> sets;
  std::map<view, chain_text> chains;
};

/// The next line; nothing is left of `from` behind the last one.
view take_line(view& from) {
  const auto end = std::min(from.find('\n'), from.size());
  const auto line = from.substr(0, end);
  from.remove_prefix(std::min(end + 1, from.size()));
  return line;
}

/// Behind "  set " and its like.
view name_in(view line) {
  const auto begin = line.find(' ', 2) + 1;
  return line.substr(begin, line.find(' ', begin) - begin);
}

set_text read_set(view line) {
  constexpr view begin = "elements = { ";
  set_text out{.kind = line.substr(2, 3), .line = line, .head = line, .members = {}};
  // nft may have joined ranges: such a set is as its line, or another one.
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

/// By "ip blixard" and its like.
std::map<view, table_text> read(view text) {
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
      table->sets[name_in(line)] = read_set(line);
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

  /// False: a set has another type, or a hook is another one.
  bool find(const table_text& from, const table_text& to) {
    for (const auto& [name, is] : to.sets) {
      const auto was = from.sets.find(name);
      if (was == from.sets.end())
        first_ += command("add " + std::string{is.kind}, name) + " " +
                  std::string{is.line.substr(is.line.find('{'))} + "\n";
      else if (was->second.head != is.head)
        return false;
      else
        members_ +=
            without("delete", name, was->second, is) + without("add", name, is, was->second);
    }
    for (const auto& [name, is] : to.chains)
      if (!change_chain(from, name, is)) return false;
    for (const auto& [name, was] : from.chains)
      if (!to.chains.contains(name))
        last_ += command("flush chain", name) + "\n" + command("delete chain", name) + "\n";
    for (const auto& [name, was] : from.sets)
      if (!to.sets.contains(name)) last_ += command("delete " + std::string{was.kind}, name) + "\n";
    return true;
  }

  /// What is called for comes before who calls for it, and goes after.
  [[nodiscard]] std::string str() const { return first_ + chains_ + members_ + last_; }

 private:
  [[nodiscard]] std::string command(const std::string& what, view name) const {
    return what + " " + std::string{table_} + " " + std::string{name};
  }

  /// Those of `a` that `b` has not.
  [[nodiscard]] std::string without(const char* what, view name, const set_text& a,
                                    const set_text& b) const {
    std::string out;
    for (const auto m : a.members)
      if (!b.members.contains(m)) (out += out.empty() ? "" : ", ") += m;
    return out.empty() ? out : command(std::string{what} + " element", name) + " { " + out + " }\n";
  }

  bool change_chain(const table_text& from, view name, const chain_text& is) {
    const auto was = from.chains.find(name);
    const bool is_new = was == from.chains.end();
    if (is_new ? is.head.find(" hook ") != view::npos : was->second.head != is.head) return false;
    if (!is_new && was->second.rules == is.rules) return true;
    // All chains are there before one of them is called for.
    (is_new ? first_ : chains_) += command(is_new ? "add chain" : "flush chain", name) + "\n";
    for (const auto rule : is.rules)
      chains_ += command("add rule", name) + " " + std::string{rule} + "\n";
    return true;
  }

  view table_;
  std::string first_, chains_, members_, last_;
};

}  // namespace

std::string filter_change(const std::string& from, const std::string& to) {
  const auto before = read(from);
  const auto after = read(to);
  std::string out;
  if (before.empty() || before.size() != after.size()) return to;
  for (const auto& [name, table] : after) {
    const auto was = before.find(name);
    difference d{name};
    if (was == before.end() || !d.find(was->second, table)) return to;
    out += d.str();
  }
  return out;
}

}  // namespace blixard::network
