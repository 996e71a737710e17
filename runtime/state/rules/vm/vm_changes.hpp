// Computes a VM's new spec from a `vm set` request. These are pure functions, internal to the state
// machine.
//
// Fields that are set in VmSet.spec overwrite the old values. Labels, ports and similar list items
// are appended, or replace the item with the same key; the items named in VmSet.without are removed
// first. A field that is listed in VmSet.fields is replaced even if its new value is zero or empty.
// vm_set.cpp decides when a change takes effect.
#pragma once

#include <cstdint>
#include <optional>

#include "messages/schema/cluster.pb.h"

namespace blixard::state {

/// Returns the number of the first field in VmSet.fields that cannot be changed at this feature
/// level, or nullopt if all of them can.
[[nodiscard]] std::optional<std::uint32_t> first_immutable_field(const pb::VmSet& request,
                                                                 std::uint32_t level);

/// Returns the new spec. Addresses that the request gives without a network are not applied here;
/// see match_addresses_to_nics() in nics.hpp.
[[nodiscard]] pb::VmSpec changed_spec(const pb::VmSpec& before, const pb::VmSet& request,
                                      std::uint32_t level);

}  // namespace blixard::state
