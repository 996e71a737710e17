// What a VM's spec becomes by `vm set`: pure. Internal to the state machine.
//
// What VmSet.spec has is taken. Labels, ports and their like join those that are there, or take the
// place of one with the same key; VmSet.without names those that go first. A field that
// VmSet.fields names is given anew: also 0, also none. When it holds is for vm_set.cpp to say.
#pragma once

#include <cstdint>
#include <optional>

#include "messages/schema/cluster.pb.h"

namespace blixard::state {

/// The first field of a VM's spec that the request names and nothing changes; nothing: there is
/// none.
[[nodiscard]] std::optional<std::uint32_t> fixed_field(const pb::VmSet& request,
                                                       std::uint32_t level);

/// Without the addresses that it gives alone (place_addresses in networks.hpp).
[[nodiscard]] pb::VmSpec changed(const pb::VmSpec& before, const pb::VmSet& request,
                                 std::uint32_t level);

}  // namespace blixard::state
