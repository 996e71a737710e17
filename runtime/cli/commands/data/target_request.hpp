// Work that a node does for a command on a target of backups (pb::StoreErrand), and the flags that
// name a target (INTERNAL to the procedures).
#pragma once

#include <cstdint>
#include <optional>
#include <string_view>

#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/procedure.hpp"

namespace blixard::cli {

inline constexpr flag_spec from_flag{
    .name = "--from", .value = "URL", .help = "the target [those of the cluster's policies]"};
inline constexpr flag_spec secrets_flag{
    .name = "--secrets",
    .value = "FILE",
    .help = "file with the target's passphrase and keys (-: standard input; a terminal is asked)",
    .kind = completes::file};

/// What `flag` and --secrets say, checked. Each is empty where it is not given. Errors:
/// invalid_argument.
[[nodiscard]] tl::expected<pb::BackupTarget, error> target_of(const invocation& i,
                                                              std::string_view flag);

class target_request {
 public:
  explicit target_request(std::uint32_t timeout_ms) : timeout_ms_(timeout_ms) {}

  [[nodiscard]] task::step start(pb::StoreErrand what);
  /// Takes an answer. Nothing: it has ended, see end().
  [[nodiscard]] std::optional<task::step> on_reply(const reply& r);
  [[nodiscard]] task::step on_timer() const;
  /// With a pb::StoreReport; or why there is none.
  [[nodiscard]] const command_result& end() const noexcept { return end_; }

 private:
  const std::uint32_t timeout_ms_;
  pb::Query question_;
  node_id on_;
  int lost_ = 0;  // answers in a row
  command_result end_;
};

}  // namespace blixard::cli
