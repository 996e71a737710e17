#include "apps/node/drive_protection.hpp"

#include <spdlog/spdlog.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "runtime/base/os/memory_lock.hpp"

namespace blixard::apps {

void protect_from_slow_drives(net::loop& wal_loop) {
  if (const auto locked = lock_used_code(); !locked)
    spdlog::warn("{}. If the system's drive hangs, a VM may not be frozen in time",
                 locked.error().message);
  wal_loop.post([] {
    // See ioprio_set(2). libc lacks these values, and <linux/ioprio.h> is not always valid C++.
    constexpr int who_process = 1;
    constexpr int best_effort_first = 2 << 13;
    (void)::syscall(SYS_ioprio_set, who_process, 0, best_effort_first);  // this thread
  });
}

}  // namespace blixard::apps
