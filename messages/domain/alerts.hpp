// The kinds of alerts, the limits of notifications, and which alerts a target wants.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <string_view>

#include "messages/schema/notifications.pb.h"

namespace blixard {

inline constexpr std::size_t notifiers_max = 16;
/// Messages that wait for one target. Beyond this, the oldest is dropped.
inline constexpr std::size_t notification_backlog_max = 50;
inline constexpr int alerts_per_message_max = 100;
inline constexpr int alerts_per_entry_max = 1000;
inline constexpr std::size_t alert_text_max_bytes = 300;
inline constexpr std::size_t problem_text_max_bytes = 1000;
/// With pauses that double from 2 s to 10 min, these take about two hours.
inline constexpr std::uint32_t notification_attempts_max = 20;
inline constexpr std::size_t open_alerts_max = 100'000;
inline constexpr std::size_t silences_max = 1000;
inline constexpr int problems_listed_max = 200;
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
inline constexpr alert_kind no_reserve{"cluster.no_reserve", pb::SEVERITY_WARNING};
inline constexpr alert_kind power_off_planned{"cluster.power_off_planned", pb::SEVERITY_WARNING};
inline constexpr alert_kind memory_held{"node.memory_held", pb::SEVERITY_WARNING};
inline constexpr alert_kind node_recovering{"node.recovering", pb::SEVERITY_WARNING};
inline constexpr alert_kind network_conflict{"node.network_conflict", pb::SEVERITY_CRITICAL};
inline constexpr alert_kind network_limited{"node.network_limited", pb::SEVERITY_WARNING};
inline constexpr alert_kind bridge_missing{"node.bridge_missing", pb::SEVERITY_WARNING};
inline constexpr alert_kind bridge_stp{"node.bridge_stp", pb::SEVERITY_WARNING};
inline constexpr alert_kind no_kvm{"node.no_kvm", pb::SEVERITY_WARNING};
inline constexpr alert_kind unconfined{"node.unconfined", pb::SEVERITY_INFO};
inline constexpr alert_kind vm_degraded{"vm.degraded", pb::SEVERITY_WARNING};
inline constexpr alert_kind vm_interrupted{"vm.interrupted", pb::SEVERITY_WARNING};
inline constexpr alert_kind image_damaged{"image.damaged", pb::SEVERITY_WARNING};
inline constexpr alert_kind snapshot_suspect{"snapshot.suspect", pb::SEVERITY_WARNING};
inline constexpr alert_kind policy_broken{"policy.broken", pb::SEVERITY_WARNING};
inline constexpr alert_kind service_down{"service.down", pb::SEVERITY_WARNING};
inline constexpr alert_kind network_full{"network.full", pb::SEVERITY_WARNING};
inline constexpr alert_kind rule_idle{"rule.no_effect", pb::SEVERITY_INFO};
inline constexpr alert_kind notify_failing{"notify.failing", pb::SEVERITY_WARNING};
inline constexpr alert_kind quota_reached{"quota.reached", pb::SEVERITY_INFO};
inline constexpr alert_kind token_expiring{"token.expiring", pb::SEVERITY_INFO};
inline constexpr alert_kind access_open{"access.open", pb::SEVERITY_INFO};
inline constexpr alert_kind drive_slow{"node.drive_slow", pb::SEVERITY_WARNING};
inline constexpr alert_kind disk_lost{"disk.lost", pb::SEVERITY_CRITICAL};
inline constexpr alert_kind copy_kept{"disk.copy_kept", pb::SEVERITY_WARNING};
inline constexpr alert_kind link_bad{"node.link_bad", pb::SEVERITY_WARNING};
inline constexpr alert_kind path_bad{"cluster.path_bad", pb::SEVERITY_WARNING};
inline constexpr alert_kind two_voters{"cluster.two_voters", pb::SEVERITY_INFO};
inline constexpr alert_kind ca_expiring{"cluster.ca_expiring", pb::SEVERITY_WARNING};
inline constexpr alert_kind image_lost{"image.lost", pb::SEVERITY_WARNING};
inline constexpr alert_kind restore_unfinished{"restore.unfinished", pb::SEVERITY_WARNING};
inline constexpr alert_kind backup_missing{"backup.missing", pb::SEVERITY_WARNING};
inline constexpr alert_kind policy_paused{"policy.paused", pb::SEVERITY_INFO};
inline constexpr alert_kind standby_late{"standby.late", pb::SEVERITY_WARNING};
inline constexpr alert_kind standby_misfit{"standby.does_not_fit", pb::SEVERITY_WARNING};
inline constexpr alert_kind split_brain{"standby.split_brain", pb::SEVERITY_CRITICAL};
inline constexpr alert_kind policy_skipped{"policy.skipped", pb::SEVERITY_WARNING};
inline constexpr alert_kind disk_unverified{"disk.unverified", pb::SEVERITY_WARNING};
inline constexpr alert_kind trash_purged{"trash.purged_early", pb::SEVERITY_WARNING};
inline constexpr alert_kind backup_local{"backup.local", pb::SEVERITY_WARNING};
inline constexpr alert_kind task_failed{"task.failed", pb::SEVERITY_WARNING};
inline constexpr alert_kind node_drained{"node.drained", pb::SEVERITY_WARNING};
inline constexpr alert_kind worker_stuck{"node.worker_stuck", pb::SEVERITY_WARNING};
inline constexpr alert_kind clock_wrong{"node.clock_wrong", pb::SEVERITY_WARNING};
inline constexpr alert_kind deletions_held{"cluster.deletions_held", pb::SEVERITY_WARNING};
/// In the order of the label of the metric blixard_problems.
inline constexpr std::array all{
    no_majority,        maintenance_failed, node_down,       node_disk_full,   certificate_expiring,
    pool_filling,       pool_unavailable,   vm_failed,       vm_pending,       vm_unhealthy,
    redundancy_lost,    disk_damaged,       backup_failed,   backup_late,      backup_test_failed,
    no_reserve,         power_off_planned,  memory_held,     node_recovering,  network_conflict,
    network_limited,    bridge_missing,     bridge_stp,      no_kvm,           unconfined,
    vm_degraded,        vm_interrupted,     image_damaged,   snapshot_suspect, policy_broken,
    service_down,       network_full,       rule_idle,       notify_failing,   quota_reached,
    token_expiring,     access_open,        drive_slow,      disk_lost,        copy_kept,
    link_bad,           path_bad,           two_voters,      ca_expiring,      image_lost,
    restore_unfinished, backup_missing,     policy_paused,   standby_late,     standby_misfit,
    split_brain,        policy_skipped,     disk_unverified, trash_purged,     backup_local,
    task_failed,        worker_stuck,       clock_wrong,     deletions_held,   node_drained};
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
  const bool is_about_itself =
      alert.kind() == alert_kinds::notify_failing.name && alert.name() == target.name();
  return target.type() != pb::Notifier::HEARTBEAT && !is_about_itself &&
         alert.severity() >= target.severity() &&
         (!alert.key().empty() || alert.index() > target.events_index()) &&
         (target.kinds().empty() || std::ranges::any_of(target.kinds(), matches)) &&
         (target.tenants().empty() || std::ranges::count(target.tenants(), alert.tenant()) != 0);
}

}  // namespace blixard
