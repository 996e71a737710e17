// Arguments and flags that several resources share (INTERNAL to the resources).
#pragma once

#include <array>
#include <span>
#include <string_view>

#include "runtime/cli/core/commands.hpp"

namespace blixard::cli {

inline constexpr std::span<const arg_spec> no_args;
inline constexpr std::span<const flag_spec> no_flags;

inline constexpr std::array node_arg{arg_spec{.name = "NODE", .kind = completes::node}};
inline constexpr flag_spec tenant{.name = "--tenant",
                                  .value = "T",
                                  .help = "tenant name",
                                  .kind = completes::name,
                                  .by_default = "default"};
/// For an object whose name is enough unless the caller sees it in several tenants.
inline constexpr flag_spec which_tenant{.name = "--tenant",
                                        .value = "T",
                                        .help = "tenant name",
                                        .kind = completes::name,
                                        .by_default = "the one that has this name"};
inline constexpr flag_spec of_tenant{.name = "--tenant",
                                     .value = "T",
                                     .help = "list only those of this tenant",
                                     .kind = completes::name,
                                     .by_default = "all tenants"};
inline constexpr flag_spec stale{.name = "--stale",
                                 .help = "use the connected node's state, which may be out of date",
                                 .group = advanced_group,
                                 .offered = offered_in::calls};
inline constexpr std::array stale_flag{stale};
inline constexpr flag_spec accept_host_flag{
    .name = "--accept-host-access",
    .help =
        "let a VM from another cluster's copy use the host files, devices and LANs that it names",
    .group = advanced_group};
inline constexpr flag_spec with_label{.name = "--label",
                                      .value = "K=V",
                                      .help = "filter by label: K=V, K (any value), !K or K!=V",
                                      .repeated = true};
inline constexpr flag_spec limit{.name = "--limit",
                                 .value = "N",
                                 .help = "maximum number of items",
                                 .kind = completes::number,
                                 .by_default = "10000",
                                 .group = advanced_group};
inline constexpr flag_spec after{.name = "--after",
                                 .value = "NEXT",
                                 .help = "continue a list from the previous page's `next` value",
                                 .group = advanced_group};
inline constexpr flag_spec wide{.name = "--wide",
                                .help = "show additional technical columns",
                                .offered = offered_in::terminals};
inline constexpr flag_spec yes{
    .name = "--yes", .help = "do not ask for confirmation", .offered = offered_in::terminals};
/// The shell replaces this flag with --password-hash (runtime/cli/shell/password.hpp).
inline constexpr flag_spec ask_password{.name = "--password",
                                        .help = "ask for the user's password on the terminal",
                                        .offered = offered_in::terminals};

/// A `set` command keeps the current value of an omitted flag, so the default does not apply there.
constexpr flag_spec without_default(flag_spec flag) {
  flag.by_default = {};
  return flag;
}

}  // namespace blixard::cli
