#include "apps/node/drive_protection.hpp"

#include <linux/ioprio.h>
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
    constexpr int best_effort_first = IOPRIO_CLASS_BE << IOPRIO_CLASS_SHIFT;
    (void)::syscall(SYS_ioprio_set, IOPRIO_WHO_PROCESS, 0, best_effort_first);  // this thread
  });
}

}  // namespace blixard::apps
