// The least role with which a command can succeed, for the OpenAPI document's `x-role`. The web UI
// offers a command only to users who have it. The cluster makes the decision, and may require more
// for some flags (runtime/state/tables/required_permissions.hpp).
//
// tests/integration/api/roles_test.py compares this table with what a cluster refuses.
#pragma once

#include <string_view>

namespace blixard::api {

struct least_role {
  std::string_view role;
  bool is_in_all_tenants = false;  // otherwise, the role in any one tenant is enough
};

/// `command` is a name such as "vm create". `reads` is true for a route with the method GET.
[[nodiscard]] least_role least_role_of(std::string_view command, bool reads);

}  // namespace blixard::api
