// The syntax and the output of `cluster selftest`. selftest.hpp runs its checks.
#pragma once

#include "runtime/cli/core/resource.hpp"

namespace blixard::cli {

[[nodiscard]] command_spec selftest_command();
[[nodiscard]] view selftest_view();

}  // namespace blixard::cli
