// Lists print another tenant's VMs and disks as TENANT/NAME. Commands accept that form in place of
// NAME --tenant TENANT. Pure.
#pragma once

#include <string_view>
#include <tl/expected.hpp>

#include "runtime/cli/core/commands.hpp"

namespace blixard::cli {

/// Returns the tenant of "shop/db", or an empty string if `word` does not have that form.
[[nodiscard]] std::string_view tenant_in(std::string_view word);

/// Moves the tenant from the command's names to --tenant. The first name decides; a name from
/// another tenant is an error. A command for several VMs keeps its names, because it runs once for
/// each of them.
[[nodiscard]] tl::expected<void, error> resolve_tenant_names(invocation& inv);

}  // namespace blixard::cli
