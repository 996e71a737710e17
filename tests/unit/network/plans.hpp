// Builds a host's plan and name directory from scratch.
#pragma once

#include <string>

#include "runtime/network/plan/planner.hpp"
#include "runtime/network/services/directory.hpp"

namespace blixard::network {

inline void ignore_vm(const pb::Vm* /*old*/, const pb::Vm* /*now*/) {}

inline desired_state seen_by(node_id self, const state::host_view& view) {
  desired_state out{self};
  out.advance(view, ignore_vm);
  return out;
}

inline plan plan_for(const state::host_view& view, const host& here) {
  planner fresh;
  fresh.replan(seen_by(here.self, view), here);
  return fresh.current();
}

inline directory directory_for(const state::host_view& view, const host& here) {
  return {seen_by(here.self, view), here};
}

/// Returns the input for `nft -f` that creates the IPv4 and IPv6 tables with all their elements.
inline std::string tables_of(const plan& p) { return ruleset_change({}, p.routed_rules()); }

/// Returns the command that creates the route to `address`, or "none".
inline std::string route_in(const plan& p, const std::string& address) {
  std::string out = "none";
  counted_set::compare({}, p.routes, [&](const std::string& line, int /*by*/) {
    if (line.starts_with("route replace " + address + " ")) out = line;
  });
  return out;
}

}  // namespace blixard::network
