// Sentences about the health of a VM, and about its guest's agent.
#pragma once

#include <string>
#include <string_view>

#include "messages/schema/reasons.pb.h"

namespace blixard::describe {

/// What to type in a guest that has no agent.
inline constexpr std::string_view installs_agent =
    "`apt-get install -y qemu-guest-agent && systemctl start qemu-guest-agent` (or dnf)";

/// Empty: that reason is about something else. `cause`: its `because`, as a sentence.
[[nodiscard]] std::string of_health(const pb::Why& why, const std::string& cause);

}  // namespace blixard::describe
