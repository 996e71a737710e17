// Arguments and flags that several nouns take (INTERNAL to the nouns).
#pragma once

#include <array>
#include <span>
#include <string_view>

#include "runtime/cli/core/commands.hpp"

namespace blixard::cli {

inline constexpr std::span<const arg_spec> no_args;
inline constexpr std::span<const flag_spec> no_flags;

inline constexpr std::array node_arg{arg_spec{.name = "NODE", .kind = completes::node}};
inline constexpr flag_spec tenant{
    .name = "--tenant", .value = "T", .help = "the tenant [default]", .kind = completes::name};
inline constexpr flag_spec stale{
    .name = "--stale", .help = "answer at once from what this node knows, which may be old"};
inline constexpr std::array stale_flag{stale};
inline constexpr flag_spec with_label{
    .name = "--label",
    .value = "K=V",
    .help = "only those with this label; also K (any value), !K and K!=V",
    .repeated = true};
inline constexpr flag_spec limit{.name = "--limit", .value = "N", .help = "at most N [10000]"};
inline constexpr flag_spec after{
    .name = "--after", .value = "NEXT", .help = "continue a list: `next` of the previous answer"};
inline constexpr flag_spec wide{.name = "--wide", .help = "show technical columns, too"};
inline constexpr flag_spec yes{.name = "--yes", .help = "do not ask for confirmation"};

}  // namespace blixard::cli
