// `blixard restore --from` fetches a cluster state that a policy has saved to a backup target.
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
  std::string secrets;         // path of the secrets file
  std::string cluster;         // prefix of the cluster id; may be empty if the target has only one
  std::string taken;           // prefix of a timestamp; empty means the newest backup
  std::int64_t before_ms = 0;  // 0 means any time
};

/// Parses the URL and reads the secrets. Errors: invalid_argument.
[[nodiscard]] tl::expected<backup_target, error> target_of(const restore_source& from);

/// Parses the value of --before. Errors: invalid_argument.
[[nodiscard]] tl::expected<std::int64_t, error> parse_before(const std::string& text);

struct fetched_state {
  consensus::backup state;
  std::int64_t taken_ms = 0;
};
/// Downloads the state. Blocks, only reads from the target, and leaves no files behind.
[[nodiscard]] tl::expected<fetched_state, error> fetch_state(const backup_target& target,
                                                             const restore_source& from);

}  // namespace blixard::apps
