// Decides whether a restore may use the backup or standby copy that its flags select. The user must
// name a backup that is known to be bad, and one that may not be the newest because a target did
// not answer. A refusal lists the choices. Pure.
#pragma once

#include <optional>
#include <span>
#include <string_view>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/schema/backup_stores.pb.h"

namespace blixard::describe {

inline constexpr const char* earlier_vm_warning =
    "the backup is from an earlier VM with the same name";

/// Returns true if the backup's UTC time starts with `time`: "2026-12-26", "2026-12-26T02:00" or
/// "2026-12-26 02:00:07Z".
[[nodiscard]] bool was_taken(const pb::StoredBackup& backup, std::string_view time);

/// `chosen` is the newest of `all` that matches `time`, the value of --taken. `unread` says why
/// `all` may be incomplete. Errors: invalid_state.
[[nodiscard]] tl::expected<void, error> check_choice(const pb::StoredBackup& chosen,
                                                     std::span<const pb::StoredBackup> all,
                                                     std::string_view time,
                                                     const std::optional<error>& unread = {});

}  // namespace blixard::describe
