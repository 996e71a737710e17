// How `blixard ctl` ends, and each of its programs that is no node: the codes are an interface, and
// never change their meaning (README.md, "Exit codes"). Those of a node are in
// runtime/base/os/exit_code.hpp.
#pragma once

#include "messages/errc.hpp"

namespace blixard::cli {

namespace ctl_exit {
inline constexpr int ok = 0;
inline constexpr int failed = 1;  // surely not applied
inline constexpr int usage = 2;
inline constexpr int not_found = 3;
inline constexpr int not_allowed = 4;
inline constexpr int unreached = 5;  // no leader, or nobody there: nothing was sent
inline constexpr int conflict = 6;
inline constexpr int unknown = 7;  // whether it happened
inline constexpr int unplaceable = 8;
}  // namespace ctl_exit

/// Of `ctl` for an answer's code.
[[nodiscard]] int ctl_exit_code(errc code) noexcept;

}  // namespace blixard::cli
