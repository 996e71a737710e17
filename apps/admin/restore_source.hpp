// `blixard restore --from`: the state of a cluster, as a policy has put it on a target.
#pragma once

#include <cstdint>
#include <string>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "runtime/base/text/backup_target.hpp"
#include "runtime/consensus/member/recovery.hpp"

namespace blixard::apps {

struct restore_source {
  std::string url;
  std::string secrets;  // the name of their file
  std::string cluster;  // the first digits of its id; empty: the target has only one
  std::string taken;    // the beginning of a time; empty: the newest
};

/// Errors: invalid_argument.
[[nodiscard]] tl::expected<backup_target, error> target_of(const restore_source& from);

struct fetched_state {
  consensus::backup state;
  std::int64_t taken_ms = 0;
};
/// Blocks, and leaves no file. The target is only read.
[[nodiscard]] tl::expected<fetched_state, error> fetch_state(const backup_target& target,
                                                             const restore_source& from);

}  // namespace blixard::apps
