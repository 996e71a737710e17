// Suspended VMs as people and programs see them, and what comes of `vm suspend` and `vm resume`.
#pragma once

#include <optional>
#include <string>

#include "messages/errc.hpp"
#include "messages/ids.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/resource.hpp"

namespace blixard::cli {

/// A phase for people. To the cluster such a VM is stopped.
inline constexpr const char* suspended_phase = "suspended";

/// phase_name() and desired_name(), or "suspended".
[[nodiscard]] std::string shown_phase(const pb::Vm& vm);
[[nodiscard]] std::string shown_desired(const pb::Vm& vm);

/// "move", "suspend", "shutdown", and back; other names are the first.
[[nodiscard]] std::string host_stop_name(pb::OnHostStop what);
[[nodiscard]] pb::OnHostStop host_stop_of_name(const std::string& name);

/// Its saved memory, or how far that is; empty and null: it has none.
[[nodiscard]] std::string suspension_text(const pb::Vm& vm);
[[nodiscard]] json suspension_json(const pb::Vm& vm);

/// Why `vm suspend` or `vm resume`, which was the entry `since`, has come to nothing. Nothing: it
/// has not, so far.
[[nodiscard]] std::optional<error> suspension_failure(const pb::Vm& vm, log_index since);
/// What to tell a person whose VM has booted instead of going on; empty: it has not.
[[nodiscard]] std::string lost_memory_note(const pb::Vm& vm, log_index since);

}  // namespace blixard::cli
