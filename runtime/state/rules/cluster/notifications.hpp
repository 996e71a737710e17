// Notification targets, their queues, the open alerts, and silences
// (runtime/notifications/README.md).
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "messages/schema/cluster.pb.h"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

[[nodiscard]] std::uint32_t notify_after_seconds(const pb::ClusterSettings& settings) noexcept;

/// Returns the message that the target gets next, or null.
[[nodiscard]] const pb::Notification* next_notification(const machine::tables& t,
                                                        const std::string& target);
/// Returns the number of messages that wait for the target.
[[nodiscard]] std::size_t backlog_of(const machine::tables& t, const std::string& target);
/// Adds the targets whose last attempt failed.
void show_failing_notifiers(const machine::tables& t, pb::ClusterStatus& out);

[[nodiscard]] inline bool is_in_force(const pb::Silence& silence, std::int64_t now_ms) noexcept {
  return silence.until_ms() == 0 || now_ms < silence.until_ms();
}
/// Returns the silence that is in force for the problem's key or kind, or null.
[[nodiscard]] const pb::Silence* silence_of(const silence_table& all, const pb::Alert& problem,
                                            std::int64_t now_ms);

/// Returns true for the fields of pb::Notifier that `notify set` can replace.
[[nodiscard]] bool is_notifier_setting(int field) noexcept;

}  // namespace blixard::state
