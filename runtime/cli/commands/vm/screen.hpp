// `vm screen`: what its picture and its viewers share.
#pragma once

#include <tl/expected.hpp>

#include "messages/schema/screens.pb.h"
#include "runtime/cli/core/commands.hpp"
#include "runtime/cli/core/format.hpp"

namespace blixard::cli {

[[nodiscard]] bool is_vm_screen(const command_spec& c);
/// About the VM that the command names. Errors: invalid_argument.
[[nodiscard]] tl::expected<pb::ScreenCall, error> screen_call_of(const invocation& i);
/// Why that is no answer to a pb::ScreenCall; errc::ok: it is one.
[[nodiscard]] error screen_failure_of(const command_result& r);

}  // namespace blixard::cli
