// When a time of day comes in a time zone, by the system's tzdata. Instants are milliseconds since
// the Unix epoch, and a date is YYYYMMDD. A zone that this host does not know counts as UTC.
//
// Each date has its time exactly once. One that the clocks skip comes with the first instant behind
// the gap, and one that they repeat comes the first time.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace blixard::calendar {

struct schedule {
  std::uint32_t minute = 0;    // of the day
  std::uint32_t weekdays = 0;  // bit 0: Monday; none: each day
  std::string_view zone;
};

struct occurrence {
  std::uint32_t date = 0;
  std::int64_t at_ms = 0;
  friend bool operator==(const occurrence&, const occurrence&) = default;
};

/// The first one behind that instant.
[[nodiscard]] occurrence next_after(const schedule& when, std::int64_t unix_ms);
/// The last one that is not behind it.
[[nodiscard]] occurrence last_until(const schedule& when, std::int64_t unix_ms);
[[nodiscard]] std::uint32_t date_at(std::string_view zone, std::int64_t unix_ms);
/// "Mon 2026-12-28 02:00", as clocks show it there.
[[nodiscard]] std::string local_text(std::string_view zone, std::int64_t unix_ms);

[[nodiscard]] bool is_known_zone(std::string_view zone);
/// Of this process: TZ, else the host's, else "UTC".
[[nodiscard]] std::string own_zone();

}  // namespace blixard::calendar
