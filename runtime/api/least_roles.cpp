#include "runtime/api/least_roles.hpp"

#include <algorithm>
#include <array>

#include "runtime/cli/core/commands.hpp"

namespace blixard::api {
namespace {

struct commands_of_role {
  least_role needs;
  std::string_view names;
};

/// Every other command requires a viewer if it reads, and an operator if it does not.
constexpr auto special_roles = std::to_array<commands_of_role>({
    {{"admin", true},
     "access delete|access offboard|cluster backup|cluster confirm-clock|cluster join|"
     "cluster maintain|cluster power-off|cluster rekey|cluster remove|cluster report|cluster set|"
     "cluster snapshot|cluster transfer|disk recover|network create|network delete|network set|"
     "node invite|notify create|notify delete|notify list|notify set|notify test|policy clear|"
     "policy forget|pool add|pool remove|problem silence|problem unsilence|quota delete|quota set|"
     "sso delete|sso set"},
    {{"operator", true},
     "kv cas|kv delete|kv put|node cordon|node drain|node uncordon|node undrain"},
    {{"viewer", true}, "cluster rebalance|kv get|kv list"},
    {{"admin"}, "access grant|access revoke|backup delete|backup protect|backup unprotect"},
    {{"operator"}, "backup create|backup get|vm copy"},
    {{"viewer"}, "token create|token revoke"},
});

}  // namespace

least_role least_role_of(std::string_view command, bool reads) {
  for (const auto& [needs, names] : special_roles)
    if (std::ranges::contains(cli::split_choices(names), command)) return needs;
  return {reads ? "viewer" : "operator"};
}

}  // namespace blixard::api
