// --wait and --no-wait, for the commands that start work which continues in the cluster (INTERNAL).
//
// A command that returns at once by default declares a procedure that follows its work
// (wait_spec::follow). A command that waits by default needs nothing: with --no-wait, its task ends
// as soon as the work could continue without it (procedure::background_hint).
#pragma once

#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/procedure.hpp"

namespace blixard::cli {

inline constexpr std::string_view awaited_phases =
    "pending|scheduled|starting|running|paused|stopping|stopped|suspended|failed|deleted";

/// Returns the command's flags, with --wait and --no-wait unless it has its own.
[[nodiscard]] std::vector<flag_spec> with_wait_flags(const command_spec& c);

/// Waits until each VM in `applied` has reached a phase: the value of --wait, which only the API
/// can give, or else wait_spec::phase. Returns null if there is neither.
[[nodiscard]] std::unique_ptr<procedure> follow_vms(const procedure_plan& plan,
                                                    const command_result& applied);

[[nodiscard]] constexpr wait_spec vm_wait(std::string_view phase,
                                          long_work work = long_work::returns) {
  return {work, awaited_phases, "respond when the VM reaches this phase", phase, follow_vms};
}

/// Returns what the work that began at log index `begun` is doing, or an empty string if it is
/// done.
using progress_fn = tl::expected<std::string, error> (*)(const pb::Answer& shown, log_index begun);

/// Repeats the `show` command of the same object until its work is done or --timeout has passed.
[[nodiscard]] std::unique_ptr<procedure> follow_object(const procedure_plan& plan,
                                                       const command_result& applied,
                                                       progress_fn progress);

}  // namespace blixard::cli
