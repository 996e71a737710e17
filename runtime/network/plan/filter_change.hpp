// Computes the nft commands that turn one version of our table into the next. Adding or removing a
// VM changes only set elements, and a rule changes only its chain and possibly a set. Pure.
#pragma once

#include <map>
#include <string>

#include "runtime/network/plan/counted_set.hpp"

namespace blixard::network {

/// Returns input for `nft -f`, given that `from` is installed. Both texts must come from
/// filter_for(), which writes each set on a single line. Returns `to` unchanged if an incremental
/// update is not possible, for example if an interval set differs, because nft may have merged its
/// ranges.
[[nodiscard]] std::string filter_change(const std::string& from, const std::string& to);

/// Tables, with the elements that their text omits.
struct ruleset {
  std::string text;
  std::map<std::string, counted_set> sets;  // keyed by "FAMILY TABLE SET"

  friend bool operator==(const ruleset&, const ruleset&) = default;
};

/// Like filter_change(), with the elements. Rewrites the tables if `from` is empty.
[[nodiscard]] std::string ruleset_change(const ruleset& from, const ruleset& to);

}  // namespace blixard::network
