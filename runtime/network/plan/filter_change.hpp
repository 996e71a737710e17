// Computes the nft commands that turn one version of our table into the next. Adding or removing a
// VM changes only set elements, and a rule changes only its chain and possibly a set. Pure.
#pragma once

#include <string>

namespace blixard::network {

/// Returns input for `nft -f`, given that `from` is installed. Both texts must come from
/// filter_for(), which writes each set on a single line. Returns `to` unchanged if an incremental
/// update is not possible, for example if an interval set differs, because nft may have merged its
/// ranges.
[[nodiscard]] std::string filter_change(const std::string& from, const std::string& to);

}  // namespace blixard::network
