// Text and JSON output for suspended VMs, and the outcome of `vm suspend` and `vm resume`.
#pragma once

#include <optional>
#include <string>

#include "messages/errc.hpp"
#include "messages/ids.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/resource.hpp"

namespace blixard::cli {

/// A phase that exists only in the output. In the cluster state, a suspended VM is stopped.
inline constexpr const char* suspended_phase = "suspended";

/// Like phase_name() and desired_name(), but these return "suspended" for a suspended VM.
[[nodiscard]] std::string shown_phase(const pb::Vm& vm);
[[nodiscard]] std::string shown_desired(const pb::Vm& vm);

/// Converts between pb::OnHostStop and its JSON values "move", "suspend" and "shutdown". Any other
/// name means pb::HOST_STOP_MOVE.
[[nodiscard]] std::string host_stop_name(pb::OnHostStop what);

/// Describes the VM's saved memory, or the progress of saving or loading it. The result is empty or
/// null if the VM has no saved memory.
[[nodiscard]] std::string suspension_text(const pb::Vm& vm);
[[nodiscard]] json suspension_json(const pb::Vm& vm);

/// Returns why the `vm suspend` or `vm resume` at log index `since` failed, or nullopt if it has
/// not failed so far.
[[nodiscard]] std::optional<error> suspension_failure(const pb::Vm& vm, log_index since);
/// Returns a note for the user if the VM booted instead of resuming. Otherwise returns an empty
/// string.
[[nodiscard]] std::string lost_memory_note(const pb::Vm& vm, log_index since);

}  // namespace blixard::cli
