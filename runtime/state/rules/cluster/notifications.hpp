// Notification targets, their queues, and the open alerts (runtime/notifications/README.md).
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>

#include "messages/schema/cluster.pb.h"
#include "runtime/state/core/condition.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

[[nodiscard]] std::uint32_t notify_after_seconds(const pb::ClusterSettings& settings) noexcept;

/// Returns the message that the target gets next, or null.
[[nodiscard]] const pb::Notification* next_notification(const machine::tables& t,
                                                        const std::string& target);
/// Adds the targets whose last attempt failed.
void show_failing_notifiers(const machine::tables& t, pb::ClusterStatus& out);

/// Returns everything that needs a person right now, by pb::Alert.key (problems.cpp). A node that
/// is expected back from a planned reboot is no problem, and neither are its replicas. O(VMs).
[[nodiscard]] std::map<std::string, pb::Alert> find_problems(const machine::tables& t,
                                                             const node_observer& observer,
                                                             std::int64_t now_ms);

}  // namespace blixard::state
