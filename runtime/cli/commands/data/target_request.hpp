// Has a node perform an operation on a backup target (pb::StoreErrand) and polls for the result.
// Also defines the flags that name a target (internal to the CLI).
#pragma once

#include <cstdint>
#include <optional>
#include <string_view>

#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/procedure.hpp"

namespace blixard::cli {

inline constexpr flag_spec from_flag{.name = "--from",
                                     .value = "URL",
                                     .help = "backup target to use",
                                     .by_default = "the targets of the cluster's policies",
                                     .offered = offered_in::calls};
inline constexpr flag_spec secrets_flag{
    .name = "--secrets",
    .value = "FILE",
    .help =
        "local file with the backup target's passphrase and keys; `-` reads standard input, or "
        "prompts on a terminal",
    .kind = completes::file};

/// Parses and validates the target's URL, given by `flag`, and --secrets. Each field is empty if
/// its flag is not given. Fails with invalid_argument.
[[nodiscard]] tl::expected<pb::BackupTarget, error> target_of(const invocation& i,
                                                              std::string_view flag);

/// Parses --taken, --before and --cluster into a request for the backup that they select.
[[nodiscard]] tl::expected<pb::StoreErrand::Listing, error> backup_choice_of(const invocation& i);

/// Returns backup_target::warning for the secrets that the user gave.
[[nodiscard]] std::string secrets_warning(const pb::BackupTarget& target);

class target_request {
 public:
  /// How often, a second apart, a request is offered to a node that is busy with other requests.
  static constexpr int refusals_max = 300;

  explicit target_request(std::uint32_t timeout_ms) : timeout_ms_(timeout_ms) {}

  [[nodiscard]] task::step start(pb::StoreErrand what);
  /// Handles a reply and returns the next step. Returns nullopt once the operation has finished;
  /// see end().
  [[nodiscard]] std::optional<task::step> on_reply(const reply& r);
  [[nodiscard]] task::step on_timer() const;
  /// Returns the result: a pb::StoreReport or an error.
  [[nodiscard]] const command_result& end() const noexcept { return end_; }

 private:
  const std::uint32_t timeout_ms_;
  pb::Query query_;
  node_id node_;
  int lost_replies_ = 0;  // consecutive lost replies
  int refusals_ = 0;      // by a node that had no free slot
  command_result end_;
};

}  // namespace blixard::cli
