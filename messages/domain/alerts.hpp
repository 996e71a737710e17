// The kinds of alerts, the limits of notifications, and which alerts a target wants.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <string_view>

#include "messages/schema/notifications.pb.h"

namespace blixard {

inline constexpr std::uint32_t notifications_level = 3;

inline constexpr std::size_t notifiers_max = 16;
/// Messages that wait for one target. Beyond this, the oldest is dropped.
inline constexpr std::size_t notification_backlog_max = 50;
inline constexpr int alerts_per_message_max = 100;
inline constexpr int alerts_per_entry_max = 1000;
inline constexpr std::size_t alert_text_max_bytes = 300;
/// With pauses that double from 2 s to 10 min, these take about two hours.
inline constexpr std::uint32_t notification_attempts_max = 20;
inline constexpr std::uint32_t default_notify_after_seconds = 30;
inline constexpr std::uint32_t notify_after_max_seconds = 3600;

struct alert_kind {
  std::string_view name;  // a JSON value
  pb::Severity severity;
};
namespace alert_kinds {
inline constexpr alert_kind no_majority{"cluster.no_majority", pb::SEVERITY_CRITICAL};
inline constexpr alert_kind maintenance_failed{"cluster.maintenance_failed", pb::SEVERITY_WARNING};
inline constexpr alert_kind node_down{"node.down", pb::SEVERITY_CRITICAL};
inline constexpr alert_kind node_disk_full{"node.disk_full", pb::SEVERITY_CRITICAL};
inline constexpr alert_kind certificate_expiring{"node.certificate_expiring", pb::SEVERITY_WARNING};
inline constexpr alert_kind pool_filling{"pool.filling", pb::SEVERITY_WARNING};
inline constexpr alert_kind pool_unavailable{"pool.unavailable", pb::SEVERITY_CRITICAL};
inline constexpr alert_kind vm_failed{"vm.failed", pb::SEVERITY_CRITICAL};
inline constexpr alert_kind vm_pending{"vm.pending", pb::SEVERITY_CRITICAL};
inline constexpr alert_kind vm_unhealthy{"vm.unhealthy", pb::SEVERITY_WARNING};
inline constexpr alert_kind redundancy_lost{"disk.redundancy_lost", pb::SEVERITY_WARNING};
inline constexpr alert_kind disk_damaged{"disk.damaged", pb::SEVERITY_WARNING};
inline constexpr alert_kind backup_failed{"backup.failed", pb::SEVERITY_WARNING};
inline constexpr alert_kind backup_late{"backup.late", pb::SEVERITY_WARNING};
inline constexpr alert_kind backup_test_failed{"backup.test_failed", pb::SEVERITY_WARNING};
inline constexpr std::array all{
    no_majority,     maintenance_failed, node_down,     node_disk_full, certificate_expiring,
    pool_filling,    pool_unavailable,   vm_failed,     vm_pending,     vm_unhealthy,
    redundancy_lost, disk_damaged,       backup_failed, backup_late,    backup_test_failed};
}  // namespace alert_kinds

/// Indexed by pb::Severity. These names are JSON values.
inline constexpr std::array<std::string_view, pb::Severity_ARRAYSIZE> severity_names{
    "info", "warning", "critical"};
[[nodiscard]] inline std::string_view severity_name(pb::Severity severity) noexcept {
  return pb::Severity_IsValid(severity) ? severity_names[static_cast<std::size_t>(severity)]
                                        : "unknown";
}

/// Returns true if `kind` is `wanted`, or starts with it and a dot: "vm" matches "vm.failed".
[[nodiscard]] inline bool is_of_kind(std::string_view kind, std::string_view wanted) noexcept {
  return kind.starts_with(wanted) && (kind.size() == wanted.size() || kind[wanted.size()] == '.');
}

[[nodiscard]] inline bool wants(const pb::Notifier& target, const pb::Alert& alert) {
  const auto matches = [&](const auto& wanted) { return is_of_kind(alert.kind(), wanted); };
  return target.type() != pb::Notifier::HEARTBEAT && alert.severity() >= target.severity() &&
         (!alert.key().empty() || alert.index() > target.events_index()) &&
         (target.kinds().empty() || std::ranges::any_of(target.kinds(), matches)) &&
         (target.tenants().empty() || std::ranges::count(target.tenants(), alert.tenant()) != 0);
}

}  // namespace blixard
