// The health check of a VM: what `vm create` and `vm set` take, and how a VM shows its health
// (INTERNAL).
#pragma once

#include <string>

#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/commands.hpp"
#include "runtime/cli/core/resource.hpp"

namespace blixard::cli {

inline constexpr flag_spec health_flag{
    .name = "--health",
    .value = "CHECK",
    .help = "restart it when this fails: http:80/path, tcp:5432, agent or exec:CMD"};
inline constexpr flag_spec health_interval{
    .name = "--health-interval", .value = "S", .help = "seconds between two checks [10]"};
inline constexpr flag_spec health_timeout{
    .name = "--health-timeout", .value = "S", .help = "seconds that one check may take [5]"};
inline constexpr flag_spec health_threshold{.name = "--health-threshold",
                                            .value = "N",
                                            .help = "failures in a row that make it unwell [3]"};
inline constexpr flag_spec health_boot{
    .name = "--health-boot",
    .value = "S",
    .help = "seconds from its start until it must have passed the check [300]"};
inline constexpr flag_spec no_health{.name = "--no-health", .help = "remove its health check"};

namespace build {
/// What is given takes the place of what `spec` has.
[[nodiscard]] checked fill_health(const invocation& i, pb::VmSpec& spec);
}  // namespace build

/// "unwell since 2026-12-21 10:05:11Z"; empty: nothing is known.
[[nodiscard]] std::string health_text(const pb::Vm& vm);
/// "tcp:5432, every 10 s, ..."; empty: it has none.
[[nodiscard]] std::string health_check_text(const pb::VmSpec& spec);
/// Null: it has no check.
[[nodiscard]] json health_json(const pb::Vm& vm);

}  // namespace blixard::cli
