// The parts of `vm screen` that screenshots and the VNC viewer (--open) share.
#pragma once

#include <tl/expected.hpp>

#include "messages/schema/screens.pb.h"
#include "runtime/cli/core/commands.hpp"
#include "runtime/cli/core/format.hpp"

namespace blixard::cli {

[[nodiscard]] bool is_vm_screen(const command_spec& c);
/// Builds the screen request for the VM that the command names. Fails with errc::invalid_argument.
[[nodiscard]] tl::expected<pb::ScreenCall, error> screen_call_of(const invocation& i);

}  // namespace blixard::cli
