// `cluster power-off`: stops all guests before the hosts are powered off.
#pragma once

#include "runtime/cli/core/resource.hpp"

namespace blixard::cli {

[[nodiscard]] command_spec cluster_power_off_command();
[[nodiscard]] view power_off_view();

}  // namespace blixard::cli
