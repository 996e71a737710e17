// Computes when a daily or weekly schedule is due in a time zone, using the system's tzdata.
// Instants are milliseconds since the Unix epoch, and dates are YYYYMMDD. A zone that is unknown on
// this host is treated as UTC.
//
// A schedule is due exactly once at each of its local times, even when daylight saving time
// changes. A local time that is skipped maps to the first instant after the gap, and a local time
// that occurs twice maps to its first occurrence.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace blixard::calendar {

struct schedule {
  std::uint32_t minute = 0;    // minutes after local midnight
  std::uint32_t weekdays = 0;  // bit mask, bit 0 is Monday; 0 means every day
  std::string_view zone;
  /// If not 0, the schedule is also due at this interval from `minute`. It must divide a day.
  std::uint32_t every_minutes = 0;
};

struct occurrence {
  std::uint32_t date = 0;
  std::int64_t at_ms = 0;
  friend bool operator==(const occurrence&, const occurrence&) = default;
};

/// Returns the first occurrence after `unix_ms`.
[[nodiscard]] occurrence next_after(const schedule& when, std::int64_t unix_ms);
/// Returns the last occurrence at or before `unix_ms`.
[[nodiscard]] occurrence last_at_or_before(const schedule& when, std::int64_t unix_ms);
/// Returns by how many minutes the occurrence at `at_ms` is later than its local time. That is 0
/// unless daylight saving time skipped the local time.
[[nodiscard]] std::uint32_t minutes_postponed(const schedule& when, std::int64_t at_ms);
[[nodiscard]] std::uint32_t date_at(std::string_view zone, std::int64_t unix_ms);
/// Formats an instant as local time in `zone`: "Mon 2026-12-28 02:00".
[[nodiscard]] std::string local_text(std::string_view zone, std::int64_t unix_ms);

/// Parses "02:00", "18:30:00", "2am", "2:30 PM", "noon" or "midnight" into minutes after midnight.
[[nodiscard]] std::optional<std::uint32_t> parse_time_of_day(std::string_view text);

[[nodiscard]] bool is_known_zone(std::string_view zone);
/// Returns the zone's exact name, given that name in any letter case.
[[nodiscard]] std::optional<std::string> zone_named(std::string_view name);
/// Returns the time zone of this process: $TZ if valid, otherwise the host's zone, otherwise "UTC".
[[nodiscard]] std::string local_zone_name();

}  // namespace blixard::calendar
