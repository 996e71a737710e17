// Judges the absence of a node by its forecast (runtime/state/core/majority.hpp), for the state and
// for clients.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "messages/errc.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/describe/reasons.hpp"

namespace blixard::describe {

/// Also true if the voters are unknown.
[[nodiscard]] bool has_majority(const pb::Forecast& forecast) noexcept;
/// Returns true if the VMs of all other nodes would keep running, whatever drained nodes do.
[[nodiscard]] bool can_do_without(const pb::Forecast& forecast) noexcept;
/// Says why can_do_without() is false, as a clause. Returns an empty string if it is true.
[[nodiscard]] std::string absence_text(const pb::Forecast& forecast, const namer& names = {});
/// Returns the error for taking `node` away, unless can_do_without() is true. `otherwise` ends the
/// hint.
[[nodiscard]] std::optional<error> refusal_of_absence(std::uint64_t node,
                                                      const pb::Forecast& forecast,
                                                      const std::string& otherwise);

/// Lists the VMs, replicas and disks that cannot leave, or returns an empty string.
[[nodiscard]] std::string staying_text(const pb::Forecast& forecast);

[[nodiscard]] std::optional<error> refusal_of_drain(const pb::CheckedDrain& request,
                                                    const pb::Forecast& forecast);

}  // namespace blixard::describe
