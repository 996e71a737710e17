// Exit codes of `blixard ctl` and of the other subcommands, except `blixard node`. The codes are a
// public interface and never change their meaning (apps/manual/reference/cli.md, "Exit codes"). A
// node's exit codes are in runtime/base/os/exit_code.hpp.
#pragma once

#include "messages/errc.hpp"

namespace blixard::cli {

namespace ctl_exit {
inline constexpr int ok = 0;
inline constexpr int failed = 1;  // definitely not applied
inline constexpr int usage = 2;
inline constexpr int not_found = 3;
inline constexpr int not_allowed = 4;
inline constexpr int unreached = 5;  // no leader or no reachable node; nothing was sent
inline constexpr int conflict = 6;
inline constexpr int unknown = 7;  // the outcome is unknown
inline constexpr int unplaceable = 8;
inline constexpr int differs = 9;   // `diff --exit-code` has found changes
inline constexpr int warning = 10;  // `cluster status --exit-code`
inline constexpr int critical = 11;
}  // namespace ctl_exit

/// Maps an answer's error code to an exit code.
[[nodiscard]] int ctl_exit_code(errc code) noexcept;

}  // namespace blixard::cli
