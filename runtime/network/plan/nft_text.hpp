// Formats the parts that all our nftables tables have. Each set is on a single line, as
// filter_change.hpp requires. Pure.
#pragma once

#include <cstdint>
#include <set>
#include <string>

#include "runtime/network/plan/desired_state.hpp"

namespace blixard::network {

/// `elements` is omitted if empty, because nft rejects an empty list.
template <class Elements, class Text>
[[nodiscard]] std::string format_collection(const std::string& kind, const std::string& name,
                                            const std::string& type, const Elements& elements,
                                            Text text) {
  std::string all;
  for (const auto& one : elements) all += (all.empty() ? "" : ", ") + text(one);
  return "  " + kind + " " + name + (type.starts_with("typeof ") ? " { " : " { type ") + type +
         "; " + (all.empty() ? "" : "elements = { " + all + " } ") + "}\n";
}
[[nodiscard]] std::string format_set(const std::string& name, const std::string& type,
                                     const std::set<std::string>& elements);
[[nodiscard]] std::string format_link_set(const std::string& name,
                                          const std::set<std::string>& links);
/// `rules` are complete lines.
[[nodiscard]] std::string format_chain(const std::string& name, const std::string& rules);

[[nodiscard]] std::string port_range_text(std::uint32_t first, std::uint32_t last);
/// Returns the match for a rule's protocol, with a trailing space; empty for all traffic. `icmp` is
/// the protocol, or the set of protocols, that "icmp" stands for.
[[nodiscard]] std::string protocol_match(const std::string& protocol, const std::string& icmp);
/// By number, because nft looks the name up in /etc/protocols, which a minimal host lacks.
inline constexpr const char* icmp6_protocol = "58";
/// Matches a TCP packet that cannot open a connection.
inline constexpr const char* tcp_continuation = "tcp flags & (syn | ack) == ack";

/// Return the rules that block cloud metadata services. `only` is a match that starts each rule.
[[nodiscard]] std::string block_metadata4(const host& here, const std::string& only = {});
[[nodiscard]] std::string block_metadata6(const std::string& only = {});

}  // namespace blixard::network
