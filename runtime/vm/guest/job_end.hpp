// The exit code and the last output of a job (apps/manual/how-to/jobs.md). Pure.
//
// A process has an exit code. A guest has none: it says one by a line on its serial console before
// it powers off, or has 0. One that crashes, or is killed, has none.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "messages/schema/guest.pb.h"
#include "messages/schema/jobs.pb.h"
#include "runtime/guard/shared/record.hpp"

namespace blixard::vm {

/// A line that ends with this and a number from 0 to 255: loggers put their own words in front.
inline constexpr std::string_view exit_code_line = "blixard-exit ";

/// `state`: the last that its guard has written. `console`: what it has printed, line by line.
[[nodiscard]] pb::VmEnd end_of_run(const guard_state& state, backend_kind backend,
                                   std::vector<std::string> console);
/// Of `vm exec --last`.
[[nodiscard]] pb::VmEnd end_of_command(const pb::GuestOutput& output);

}  // namespace blixard::vm
