// Determines the exit code and the last output of a job (apps/manual/how-to/jobs.md). Pure.
//
// A process has its own exit code. A guest can print one on its serial console before it powers
// off; otherwise its code is 0. A guest that crashes or is killed has no exit code.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "messages/schema/guest.pb.h"
#include "messages/schema/jobs.pb.h"
#include "runtime/guard/shared/record.hpp"

namespace blixard::vm {

/// The exit code line ends with this text and a number from 0 to 255. Loggers may add a prefix.
inline constexpr std::string_view exit_code_line = "blixard-exit ";

/// Returns the result of a run, from the guard's last state and the lines of the console.
[[nodiscard]] pb::VmEnd end_of_run(const guard_state& state, backend_kind backend,
                                   std::vector<std::string> console);
/// Returns the result of a `vm exec --last` command.
[[nodiscard]] pb::VmEnd end_of_command(const pb::GuestOutput& output);

}  // namespace blixard::vm
