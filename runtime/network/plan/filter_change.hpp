// From one table of ours to the next one, with what differs alone: a VM more or less changes
// members of sets, a rule its chain and perhaps a set, and all the rest stays as it is. Pure.
#pragma once

#include <string>

namespace blixard::network {

/// For `nft -f`, where `from` is in force. Both are as filter_for() writes them, with each set in a
/// line of its own. `to` itself where more differs, such as ranges, which nft may have joined.
[[nodiscard]] std::string filter_change(const std::string& from, const std::string& to);

}  // namespace blixard::network
