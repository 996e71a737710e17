#include "runtime/guard/shared/spawn.hpp"

#include <fcntl.h>
#include <spawn.h>
#include <unistd.h>

#include <csignal>

#include "runtime/base/os/process.hpp"
#include "runtime/base/os/system.hpp"

namespace blixard::vm {
namespace {

/// The spawn's attributes and file actions, released at the end of the scope.
struct spawn_setup {
  posix_spawnattr_t attributes;
  posix_spawn_file_actions_t actions;
  spawn_setup() {
    posix_spawnattr_init(&attributes);
    posix_spawn_file_actions_init(&actions);
  }
  ~spawn_setup() {
    posix_spawnattr_destroy(&attributes);
    posix_spawn_file_actions_destroy(&actions);
  }
  spawn_setup(const spawn_setup&) = delete;
  spawn_setup& operator=(const spawn_setup&) = delete;
};

}  // namespace

tl::expected<pid_t, error> spawn_detached(const std::vector<std::string>& argv, int listener,
                                          int lock, const std::vector<unique_fd>& disk_locks,
                                          const std::string& log) {
  spawn_setup setup;
  sigset_t none;
  sigset_t all;
  sigemptyset(&none);
  sigfillset(&all);
  posix_spawnattr_setsigmask(&setup.attributes, &none);
  posix_spawnattr_setsigdefault(&setup.attributes, &all);
  posix_spawnattr_setflags(&setup.attributes,
                           POSIX_SPAWN_SETSID | POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF);
  // Duplicate the sources to high numbers first, because they could be 3 or 4 themselves.
  const unique_fd high_listener{::fcntl(listener, F_DUPFD_CLOEXEC, 10)};
  const unique_fd high_lock{::fcntl(lock, F_DUPFD_CLOEXEC, 10)};
  auto* actions = &setup.actions;
  posix_spawn_file_actions_addopen(actions, 0, "/dev/null", O_RDONLY, 0);
  posix_spawn_file_actions_addopen(actions, 1, "/dev/null", O_WRONLY, 0);
  posix_spawn_file_actions_addopen(actions, 2, log.c_str(), O_WRONLY | O_CREAT | O_TRUNC, 0600);
  posix_spawn_file_actions_adddup2(actions, high_listener.get(), 3);
  posix_spawn_file_actions_adddup2(actions, high_lock.get(), 4);
  std::vector<unique_fd> high;
  for (const auto& disk : disk_locks) {
    high.emplace_back(
        ::fcntl(disk.get(), F_DUPFD_CLOEXEC, 10 + static_cast<int>(disk_locks.size())));
    posix_spawn_file_actions_adddup2(actions, high.back().get(), 4 + static_cast<int>(high.size()));
  }
  pid_t pid = 0;
  const int failed = ::posix_spawn(&pid, argv[0].c_str(), actions, &setup.attributes,
                                   pointers_to(argv).data(), environ);
  if (failed != 0) return tl::unexpected(system_error("cannot start the guard " + argv[0], failed));
  return pid;
}

}  // namespace blixard::vm
