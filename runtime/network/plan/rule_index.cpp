#include "runtime/network/plan/rule_index.hpp"

#include <algorithm>

#include "runtime/network/plan/nft_text.hpp"

namespace blixard::network {
namespace {

/// Stands for a rule without ports. It covers every real range.
constexpr std::pair<std::uint32_t, std::uint32_t> any_port{0, UINT32_MAX};

void add_ports_of(const pb::Rule& rule, auto& to) {
  if (rule.ports().empty()) to.push_back(any_port);
  for (const auto& range : rule.ports()) to.emplace_back(range.first(), range.last());
}

/// Merges the ranges that overlap. Prefixes stay prefixes, because one contains the other.
template <class Bound>
std::vector<std::pair<Bound, Bound>> without_overlaps(std::vector<std::pair<Bound, Bound>> all) {
  std::ranges::sort(all);
  std::vector<std::pair<Bound, Bound>> out;
  for (const auto& [first, last] : all) {
    if (out.empty() || out.back().second < first) out.emplace_back(first, last);
    out.back().second = std::max(out.back().second, last);
  }
  return out;
}

void append_element(std::string& list, const std::string& element) {
  (list += list.empty() ? "" : ", ") += element;
}

}  // namespace

void rule_index::add(const std::string& own, const std::string& peers, const pb::Rule& rule) {
  add_ports_of(rule, by_own_and_protocol_[own][rule.protocol()].by_match[peers]);
}

void rule_index::add(const std::string& own, const ip_range& peers, const pb::Rule& rule) {
  add_ports_of(rule,
               by_own_and_protocol_[own][rule.protocol()].by_prefix[{peers.first, peers.last}]);
}

void rule_index::append_matches(const std::string& protocol, const traffic& all,
                                std::vector<std::string>& out) const {
  const auto ports_match = [&](const port_ranges& ports) {
    if (ports.front() == any_port) return protocol_match(protocol, syntax_.icmp);
    std::string list;
    for (const auto& [first, last] : ports) append_element(list, port_range_text(first, last));
    return protocol + " dport { " + list + " } ";
  };
  for (const auto& [peers, ports] : all.by_match)
    out.push_back(peers + " " + ports_match(without_overlaps(ports)));

  // Both are keyed by the address field. The pairs have no ranges, so that a hash table holds them.
  std::map<std::string, std::string> pairs;
  std::map<std::pair<std::string, port_ranges>, std::vector<prefix>> by_ports;
  for (const auto& [peers, given] : all.by_prefix) {
    const auto field = (peers.first.is_6 ? "ip6 " : "ip ") + syntax_.peer_side;
    port_ranges others;
    for (const auto& [first, last] : without_overlaps(given)) {
      if (peers.first == peers.second && first == last)
        append_element(pairs[field], to_text(peers.first) + " . " + std::to_string(first));
      else
        others.emplace_back(first, last);
    }
    if (!others.empty()) by_ports[{field, std::move(others)}].push_back(peers);
  }
  for (const auto& [field, list] : pairs)
    out.push_back(field + " . " + protocol + " dport { " + list + " } ");
  for (const auto& [key, prefixes] : by_ports) {
    std::string list;
    for (const auto& [first, last] : without_overlaps(prefixes))
      append_element(list, prefix_text({first, last}));
    out.push_back(key.first + " { " + list + " } " + ports_match(key.second));
  }
}

rule_index::text rule_index::str() const {
  text out;
  for (const auto& [own, by_protocol] : by_own_and_protocol_) {
    std::vector<std::string> matches;
    for (const auto& [protocol, all] : by_protocol) append_matches(protocol, all, matches);
    const auto is_protected = "    " + syntax_.own_field + " @" + own + " ";
    // In a chain of its own, `return` would not skip the rest of the calling chain.
    const bool is_inline = matches.size() == 1 || syntax_.verdict == "return";
    std::string lines;
    for (const auto& match : matches)
      lines += (is_inline ? is_protected : "    ") + match + syntax_.verdict + "\n";
    const auto chain = syntax_.chain + "_" + own;
    out.lines += is_inline ? lines : is_protected + "jump " + chain + "\n";
    if (!is_inline) out.chains += format_chain(chain, lines);
  }
  return out;
}

}  // namespace blixard::network
