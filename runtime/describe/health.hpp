// Sentences about VM health checks and the guest agent.
#pragma once

#include <string>
#include <string_view>

#include "messages/schema/reasons.pb.h"

namespace blixard::describe {

/// The command that installs the agent in a guest.
inline constexpr std::string_view agent_install_command =
    "`apt-get install -y qemu-guest-agent && systemctl start qemu-guest-agent` (or dnf)";

/// Returns an empty string for a code of another topic. `cause` is the sentence for
/// `why.because()`.
[[nodiscard]] std::string health_sentence(const pb::Why& why, const std::string& cause);

}  // namespace blixard::describe
