// How a node's process ends: the codes are an interface, and never change their meaning.
#pragma once

namespace blixard {

/// Exit codes of `blixard node` (README.md says what each means). Stable.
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
