// Starts a VM's guard so that it outlives the node process.
#pragma once

#include <sys/types.h>

#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "messages/unique_fd.hpp"

namespace blixard::vm {

/// Starts a process in a new session, with `listener` as fd 3, `lock` as fd 4, `disk_locks` from fd
/// 5 on, and standard error redirected to `log`. Returns its pid. Errors are as from system_error.
[[nodiscard]] tl::expected<pid_t, error> spawn_detached(const std::vector<std::string>& argv,
                                                        int listener, int lock,
                                                        const std::vector<unique_fd>& disk_locks,
                                                        const std::string& log);

}  // namespace blixard::vm
