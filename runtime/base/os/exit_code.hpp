// The exit codes of the node process. They are a public interface, so their meanings never change.
#pragma once

namespace blixard {

/// apps/manual/how-to/troubleshooting.md explains each code.
enum class exit_code : int {
  stopped = 0,
  usage = 2,
  configuration = 3,
  bind = 4,
  data_dir_locked = 5,
  foreign_data = 6,
  format_too_new = 7,
  corruption = 10,
  no_space = 11,
  write_failed = 12,
  removed = 13,
  tls = 14,
  invariant = 15,
};

}  // namespace blixard
