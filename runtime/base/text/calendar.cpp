#include "runtime/base/text/calendar.hpp"

#include <date/tz.h>
#include <strings.h>

#include <algorithm>
#include <chrono>
#include <cstdlib>
#include <exception>

#include "runtime/base/text/units.hpp"

namespace blixard::calendar {
namespace {

using std::chrono::milliseconds;
using std::chrono::minutes;

constexpr std::uint32_t all_weekdays = 0x7f;
constexpr std::int64_t latest_ms = 250'000'000'000'000;  // year 9892; keeps dates at 8 digits

/// Returns null for UTC and for unknown zones.
const date::time_zone* find_zone(std::string_view name) {
  if (name == "UTC") return nullptr;
  try {
    const auto* zone = date::locate_zone(name);
    (void)zone->get_info(date::sys_seconds{});  // loads the zone's file, which may throw
    return zone;
  } catch (const std::exception&) {  // the library reports an unknown zone only by throwing
    return nullptr;
  }
}

date::local_seconds local_time(const date::time_zone* zone, std::int64_t unix_ms) {
  const date::sys_seconds at{std::chrono::seconds{unix_ms / 1000}};
  return zone != nullptr ? zone->to_local(at) : date::local_seconds{at.time_since_epoch()};
}

std::uint32_t date_of(date::local_days day) {
  const date::year_month_day d{day};
  return static_cast<std::uint32_t>(static_cast<int>(d.year())) * 10000 +
         static_cast<unsigned>(d.month()) * 100 + static_cast<unsigned>(d.day());
}

/// Finds the nearest occurrence. Searches forwards from shortly before `unix_ms` if `step` is 1,
/// and backwards from shortly after it if `step` is -1.
occurrence search(const schedule& when, std::int64_t unix_ms, int step) {
  constexpr minutes clock_change_max{180};
  const auto now_ms = std::clamp<std::int64_t>(unix_ms, 0, latest_ms);
  const auto* zone = find_zone(when.zone);
  const auto weekdays = (when.weekdays & all_weekdays) == 0 ? all_weekdays : when.weekdays;
  const minutes period = when.every_minutes != 0 ? minutes{when.every_minutes} : date::days{1};
  const auto now = local_time(zone, now_ms);
  const auto first_today = date::floor<date::days>(now) + minutes{when.minute} % period;
  const auto start = (now - first_today) / period - step * (clock_change_max / period + 2);
  for (date::local_seconds local = first_today + start * period;; local += step * period) {
    const auto day = date::floor<date::days>(local);
    if ((weekdays >> (date::weekday{day}.iso_encoding() - 1) & 1U) == 0) continue;
    const auto at = zone != nullptr ? zone->to_sys(local, date::choose::earliest).time_since_epoch()
                                    : local.time_since_epoch();
    const std::int64_t at_ms = milliseconds{at}.count();
    if ((at_ms > now_ms) == (step > 0)) return {date_of(day), at_ms};
  }
}

}  // namespace

occurrence next_after(const schedule& when, std::int64_t unix_ms) {
  return search(when, unix_ms, 1);
}

occurrence last_at_or_before(const schedule& when, std::int64_t unix_ms) {
  return search(when, unix_ms, -1);
}

std::uint32_t minutes_postponed(const schedule& when, std::int64_t at_ms) {
  const auto at = local_time(find_zone(when.zone), at_ms) - minutes{when.minute};
  return static_cast<std::uint32_t>(date::floor<minutes>(at - date::floor<date::days>(at)).count());
}

std::uint32_t date_at(std::string_view zone, std::int64_t unix_ms) {
  const auto at = local_time(find_zone(zone), std::clamp<std::int64_t>(unix_ms, 0, latest_ms));
  return date_of(date::floor<date::days>(at));
}

std::string local_text(std::string_view zone, std::int64_t unix_ms) {
  return date::format("%a %F %R",
                      local_time(find_zone(zone), std::clamp<std::int64_t>(unix_ms, 0, latest_ms)));
}

std::optional<std::uint32_t> parse_time_of_day(std::string_view text) {
  std::string plain;
  bool follows_space = false;
  for (const char c : text) {
    if (follows_space && !plain.empty() && c >= '0' && c <= '9') return std::nullopt;
    follows_space = c == ' ';
    if (c != ' ') plain += c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c;
  }
  if (plain == "midnight") return 0;
  if (plain == "noon") return 12 * 60;
  const auto letter = std::min(plain.find_first_of("ap"), plain.size());
  auto half = plain.substr(letter);
  std::erase(half, '.');
  if (!half.empty() && half != "am" && half != "pm") return std::nullopt;
  const auto clock = std::string_view{plain}.substr(0, letter);
  const auto colon = clock.find(':');
  if (colon == clock.npos && half.empty()) return std::nullopt;  // "2" could be 02:00 or 14:00
  auto minutes = colon == clock.npos ? "00" : clock.substr(colon + 1);
  if (minutes.ends_with(":00")) minutes.remove_suffix(3);
  const auto hour = parse_unsigned(clock.substr(0, colon), half.empty() ? 23 : 12);
  const auto minute = parse_unsigned(minutes, 59);
  if (!hour || !minute || minutes.size() != 2 || (*hour == 0 && !half.empty())) return std::nullopt;
  const auto hours = half.empty() ? *hour : *hour % 12 + (half == "pm" ? 12 : 0);
  return static_cast<std::uint32_t>(hours * 60 + *minute);
}

bool is_known_zone(std::string_view zone) { return zone == "UTC" || find_zone(zone) != nullptr; }

std::optional<std::string> zone_named(std::string_view name) {
  const std::string given{name};
  if (is_known_zone(given)) return given;
  try {
    for (const auto& zone : date::get_tzdb().zones)
      if (::strcasecmp(zone.name().c_str(), given.c_str()) == 0) return zone.name();
  } catch (const std::exception&) {  // the host has no time zone database
    return std::nullopt;
  }
  return std::nullopt;
}

std::string local_zone_name() {
  std::string name;
  if (const char* given = std::getenv("TZ")) name = given[0] == ':' ? given + 1 : given;
  try {
    if (!is_known_zone(name)) name = date::current_zone()->name();
  } catch (const std::exception&) {
    return "UTC";
  }
  return name == "Etc/UTC" ? "UTC" : name;
}

}  // namespace blixard::calendar
