// The kinds of alerts, the limits of notifications, and which alerts a target wants.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <string_view>

#include "messages/problem_kinds.hpp"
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
#define BLIXARD_PROBLEM_KIND(id, name, severity, ...) \
  inline constexpr alert_kind id{name, pb::SEVERITY_##severity};
BLIXARD_PROBLEM_KINDS(BLIXARD_PROBLEM_KIND)
#undef BLIXARD_PROBLEM_KIND
/// In the order of the label of the metric blixard_problems.
#define BLIXARD_PROBLEM_ID(id, ...) id,
inline constexpr std::array all{BLIXARD_PROBLEM_KINDS(BLIXARD_PROBLEM_ID)};
#undef BLIXARD_PROBLEM_ID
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
