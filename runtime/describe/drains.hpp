// Judges a drain by its forecast, for the state and for a client whose cluster is being updated.
#pragma once

#include <optional>
#include <string>

#include "messages/errc.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard::describe {

/// Lists the VMs, replicas and disks that cannot leave, or returns an empty string.
[[nodiscard]] std::string staying_text(const pb::Forecast& forecast);

[[nodiscard]] std::optional<error> refusal_of_drain(const pb::CheckedDrain& request,
                                                    const pb::Forecast& forecast);

}  // namespace blixard::describe
