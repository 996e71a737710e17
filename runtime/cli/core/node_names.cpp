#include "runtime/cli/core/node_names.hpp"

#include <algorithm>
#include <set>

#include "messages/domain/node_name.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/node_number.hpp"
#include "runtime/base/text/suggest.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/core/build_helpers.hpp"

namespace blixard::cli {
namespace {

constexpr std::string_view node_id_prefix = "node ";

bool is_number(std::string_view text) { return parse_unsigned(text).has_value(); }

/// Returns the node name in `word`, in lower case. Returns an empty string if the word is an ID, or
/// anything else that the command must validate itself.
std::string name_in(const invocation& inv, std::string word) {
  for (auto& c : word)
    if (c >= 'A' && c <= 'Z') c = static_cast<char>(c - 'A' + 'a');
  const bool is_any_node = word == "any" && inv.spec->name() == "vm set";
  return is_number(word) || !is_dns_label(word) || is_any_node ? std::string{} : word;
}

/// Calls `f(word)` for each word that refers to a node, until `f` returns false.
template <class Invocation, class F>
bool for_each_node(Invocation& inv, F&& f) {
  const auto& specs = inv.spec->args;
  for (std::size_t i = 0; i < inv.args.size() && !specs.empty(); ++i)
    if (specs[std::min(i, specs.size() - 1)].kind == completes::node && !f(inv.args[i]))
      return false;
  for (const auto& flag : inv.spec->flags) {
    const auto given = inv.flags.find(flag.name);
    if (flag.kind != completes::node || given == inv.flags.end()) continue;
    for (auto& value : given->second)
      if (!f(value)) return false;
  }
  return true;
}

}  // namespace

node_names::node_names(const command_result& answer) {
  if (!answer.ok() || !answer.answer) return;
  const auto& nodes = answer.answer->nodes().nodes();
  std::set<std::string_view> taken;
  for (const auto& node : nodes)
    if (!node.removed()) taken.insert(node.name());
  // A removed node keeps its name only until a member, or a later node, has the same name.
  for (auto node = nodes.rbegin(); node != nodes.rend(); ++node)
    if (!node->removed() || taken.insert(node->name()).second) add(node->id(), node->name());
}

void node_names::add(std::uint64_t id, const std::string& name) {
  if (!is_custom_node_name(id, name) || reads_as_node_number(name)) return;
  const auto has_it_too = [&](const auto& other) {
    return other.first != id && other.second == name;
  };
  if (std::ranges::any_of(names_, has_it_too)) ambiguous_.insert(name);
  names_[id] = name;
}

std::string node_names::of(std::uint64_t id) const {
  const auto known = names_.find(id);
  return known == names_.end() || ambiguous_.contains(known->second) ? std::to_string(id)
                                                                     : known->second;
}

std::string node_names::of(const google::protobuf::RepeatedField<std::uint64_t>& ids) const {
  std::string out;
  for (const auto id : ids) out += (out.empty() ? "" : ", ") + of(id);
  return out;
}

std::string node_names::in(std::string_view sentence) const {
  std::string out;
  for (auto at = sentence.find(node_id_prefix); at != std::string_view::npos;
       at = sentence.find(node_id_prefix)) {
    out += sentence.substr(0, at + node_id_prefix.size());
    sentence.remove_prefix(at + node_id_prefix.size());
    const auto digits = sentence.substr(0, sentence.find_first_not_of("0123456789"));
    const auto id = parse_unsigned(digits);
    out += id ? of(*id) : std::string{digits};
    sentence.remove_prefix(digits.size());
  }
  return out.append(sentence);
}

tl::expected<std::uint64_t, error> node_names::id_of(std::string_view name) const {
  std::vector<std::uint64_t> ids;
  for (const auto& [id, known] : names_)
    if (known == name) ids.push_back(id);
  if (ids.size() == 1) return ids[0];
  if (ids.size() > 1)
    return build::refuse("nodes " + std::to_string(ids[0]) + " and " + std::to_string(ids[1]) +
                             " are both named " + excerpt(name),
                         "use the node's ID instead", errc::conflict);
  constexpr std::string_view default_prefix = "node-";
  if (name.starts_with(default_prefix))
    if (const auto id = parse_unsigned(name.substr(default_prefix.size()))) return *id;
  std::vector<std::string> all;
  all.reserve(names_.size());
  for (const auto& [id, known] : names_) all.push_back(known);
  const auto similar = did_you_mean(name, all);
  return tl::unexpected(make_error(errc::not_found, "there is no node " + excerpt(name),
                                   similar.empty() ? "see `node list`" : similar,
                                   {.names = {std::string{name}}}));
}

request node_names_request(std::uint32_t timeout_ms, names_from source) {
  const bool is_local = source == names_from::this_node;
  pb::Query q;
  q.set_stale(is_local);
  q.mutable_node_list()->set_names(true);
  request_context c;
  c.timeout_ms = timeout_ms;
  return build::make_request(is_local ? frame_kind::local : frame_kind::query, q, c);
}

bool is_from_a_witness(const command_result& answer) {
  return answer.failure.code == errc::invalid_state;
}

bool has_node_names(const invocation& inv) {
  if (inv.spec->act == action::watch) {
    const auto watched = parse_command(inv.args);
    return watched && watched->spec->act != action::watch && has_node_names(*watched);
  }
  return !for_each_node(inv, [&](const std::string& word) { return name_in(inv, word).empty(); });
}

bool prints_nodes_while_running(const invocation& inv) {
  return inv.spec->act == action::watch || inv.has("--follow") || inv.spec->verb == "drain" ||
         inv.spec->verb == "maintain" || inv.spec->verb == "rebalance" || inv.has("--back") ||
         inv.has("--wait") || inv.spec->verb == "migrate" || follows_events(inv) ||
         inv.spec->act == action::selftest;
}

tl::expected<void, error> resolve_node_names(const node_names& names, invocation& inv) {
  tl::expected<void, error> out;
  for_each_node(inv, [&](std::string& word) {
    const auto name = name_in(inv, word);
    if (name.empty()) return true;
    const auto id = names.id_of(name);
    if (id)
      word = std::to_string(*id);
    else
      out = tl::unexpected(id.error());
    return id.has_value();
  });
  return out;
}

const node_names& invocation::names() const {
  static const node_names none;
  return nodes ? *nodes : none;
}

}  // namespace blixard::cli
