// Lists print another tenant's VMs and disks as TENANT/NAME. Commands accept that form in place of
// NAME --tenant TENANT. Pure.
#pragma once

#include <string_view>
#include <tl/expected.hpp>

#include "messages/schema/access.pb.h"
#include "runtime/cli/core/commands.hpp"

namespace blixard::cli {

/// Returns the tenant of "shop/db", or an empty string if `word` does not have that form.
[[nodiscard]] std::string_view tenant_in(std::string_view word);

/// Moves the tenant from the command's names to --tenant. The first name decides; a name from
/// another tenant is an error. A command for several VMs keeps its names, because it runs once for
/// each of them.
[[nodiscard]] tl::expected<void, error> resolve_tenant_names(invocation& inv);

/// Returns true if the command's --tenant selects an object's owner. For `network`, `access` and
/// `notify`, it grants access or filters instead.
[[nodiscard]] bool is_tenant_scoped(const command_spec& c);
/// Returns true if the command names objects, but not their tenant.
[[nodiscard]] bool names_no_tenant(const invocation& inv);
/// Makes the command apply to the caller's tenant, if the caller has roles in only one. Such a
/// caller could do nothing in `default` anyway, unless that is the one.
[[nodiscard]] tl::expected<void, error> imply_tenant(const pb::Caller& caller, invocation& inv);

}  // namespace blixard::cli
