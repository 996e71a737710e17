// The health check flags of `vm create` and `vm set`, and the formatting of a VM's health (internal
// to the CLI).
#pragma once

#include <string>

#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/commands.hpp"
#include "runtime/cli/core/resource.hpp"

namespace blixard::cli {

inline constexpr flag_spec health_flag{
    .name = "--health",
    .value = "CHECK",
    .help =
        "restart the VM when this health check fails: http:80/path, tcp:5432, agent or exec:CMD"};
inline constexpr flag_spec health_interval{
    .name = "--health-interval", .value = "S", .help = "seconds between health checks [10]"};
inline constexpr flag_spec health_timeout{.name = "--health-timeout",
                                          .value = "S",
                                          .help = "seconds before a health check times out [5]"};
inline constexpr flag_spec health_threshold{
    .name = "--health-threshold",
    .value = "N",
    .help = "number of consecutive failed checks that mark the VM unhealthy [3]"};
inline constexpr flag_spec health_boot{
    .name = "--health-boot",
    .value = "S",
    .help = "seconds that a starting VM has to pass its first health check [300]"};
inline constexpr flag_spec no_health{.name = "--no-health", .help = "remove the health check"};

namespace build {
/// Parses the health check flags. Given values replace those in `spec`; the others are kept.
[[nodiscard]] checked fill_health(const invocation& i, pb::VmSpec& spec);
}  // namespace build

/// Returns the health state as shown to users, such as "healthy". JSON uses health_name() instead.
/// Empty if the state is unknown.
[[nodiscard]] std::string health_label(pb::Health health);
/// Returns text such as "unhealthy since 2026-12-21 10:05:11Z". Empty if the state is unknown.
[[nodiscard]] std::string health_text(const pb::Vm& vm);
/// Returns text such as "tcp:5432, every 10 s, ...". Empty if the VM has no health check.
[[nodiscard]] std::string health_check_text(const pb::VmSpec& spec);
/// Returns null if the VM has no health check.
[[nodiscard]] json health_json(const pb::Vm& vm);

}  // namespace blixard::cli
