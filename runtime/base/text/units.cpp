#include "runtime/base/text/units.hpp"

#include <date/date.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <chrono>
#include <cmath>
#include <cstdio>
#include <ctime>

namespace blixard {
namespace {

tl::unexpected<error> invalid_quantity(std::string_view text, std::string_view what,
                                       std::string_view hint) {
  return tl::unexpected(make_error(errc::invalid_argument,
                                   "\"" + std::string(text) + "\" is not " + std::string(what),
                                   std::string(hint)));
}

struct quantity {
  double value = 0;
  bool is_integer = true;  // true if there is no decimal point; `exact` is then valid
  std::uint64_t exact = 0;
  std::string_view unit;
};

/// Splits `text` into a number (digits with at most one decimal point) and the rest, which may
/// follow after a space. Returns false if `text` does not start with such a number.
bool split_quantity(std::string_view text, quantity& out) {
  std::size_t end = 0;
  bool point = false;
  while (end < text.size() &&
         ((text[end] >= '0' && text[end] <= '9') || (text[end] == '.' && !point))) {
    point = point || text[end] == '.';
    ++end;
  }
  const auto number = text.substr(0, end);
  if (number.empty() || number.back() == '.') return false;
  out.unit = text.substr(end);
  if (out.unit.size() > 1 && out.unit.front() == ' ') out.unit.remove_prefix(1);
  out.is_integer = !point;
  const char* last = number.data() + number.size();
  if (!point) {
    const auto r = std::from_chars(number.data(), last, out.exact);
    if (r.ec != std::errc{}) return false;
  }
  const auto r = std::from_chars(number.data(), last, out.value);
  return r.ec == std::errc{};
}

char upper(char c) { return c >= 'a' && c <= 'z' ? static_cast<char>(c - 'a' + 'A') : c; }

/// Returns the unit's exponent to base 1024, or -1 for an unknown unit.
int size_power(std::string_view unit) {
  if (unit.empty()) return 0;
  if (unit.size() == 1 && upper(unit[0]) == 'B') return 0;
  constexpr std::string_view prefixes = "KMGTP";
  const auto at = prefixes.find(upper(unit[0]));
  if (at == std::string_view::npos) return -1;
  const auto rest = unit.substr(1);
  const bool bytes = rest.size() == 1 && upper(rest[0]) == 'B';
  const bool binary = rest.size() == 2 && upper(rest[0]) == 'I' && upper(rest[1]) == 'B';
  const bool short_binary = rest.size() == 1 && upper(rest[0]) == 'I';
  if (!rest.empty() && !bytes && !binary && !short_binary) return -1;
  return static_cast<int>(at) + 1;
}

constexpr std::uint64_t day_ms = 86'400'000;

struct duration_unit {
  std::string_view names;  // in upper case, each between spaces
  std::uint64_t ms;
};
constexpr std::array duration_units{duration_unit{" MS MSEC MILLISECOND MILLISECONDS ", 1},
                                    duration_unit{" S SEC SECS SECOND SECONDS ", 1000},
                                    duration_unit{" M MIN MINS MINUTE MINUTES ", 60'000},
                                    duration_unit{" H HR HRS HOUR HOURS ", 3'600'000},
                                    duration_unit{" D DAY DAYS ", day_ms},
                                    duration_unit{" W WK WEEK WEEKS ", 7 * day_ms},
                                    duration_unit{" MO MONTH MONTHS ", 30 * day_ms},
                                    duration_unit{" Y YR YEAR YEARS ", 365 * day_ms}};

/// Returns the length of `unit` in milliseconds, or 0 for an unknown unit.
std::uint64_t duration_unit_ms(std::string_view unit) {
  auto word = " " + std::string{unit} + " ";
  std::ranges::transform(word, word.begin(), upper);
  for (const auto& one : duration_units)
    if (one.names.find(word) != std::string_view::npos) return one.ms;
  return 0;
}

bool is_bare_number(std::string_view text) {
  return text.find_first_not_of("0123456789.") == std::string_view::npos;
}

std::string with_unit(double value, const char* unit) {
  char text[48];
  const int decimals = value < 9.995 ? 2 : value < 99.95 ? 1 : 0;
  std::snprintf(text, sizeof text, "%.*f", decimals, value);
  std::string out = text;
  if (decimals > 0) {
    while (out.back() == '0') out.pop_back();
    if (out.back() == '.') out.pop_back();
  }
  return out + unit;
}

}  // namespace

tl::expected<std::uint64_t, error> parse_size(std::string_view text) {
  constexpr std::string_view hint = "sizes are bytes, or a number with K, M, G, T: 256M, 2G";
  quantity q;
  if (!split_quantity(text, q)) return invalid_quantity(text, "a size", hint);
  const int power = size_power(q.unit);
  if (power < 0) return invalid_quantity(text, "a size (unknown unit)", hint);
  const std::uint64_t factor = std::uint64_t{1} << (10 * power);
  constexpr auto max = static_cast<std::uint64_t>(INT64_MAX);
  if (q.is_integer) {
    if (q.exact > max / factor) return invalid_quantity(text, "a size that fits in 63 bits", hint);
    return q.exact * factor;
  }
  const double bytes = q.value * static_cast<double>(factor);
  if (bytes >= 9.2e18) return invalid_quantity(text, "a size that fits in 63 bits", hint);
  if (bytes == std::floor(bytes)) return static_cast<std::uint64_t>(bytes);
  if (power == 0) return invalid_quantity(text, "a whole number of bytes", hint);
  // Round to the next smaller unit, at most M, so that memory and disks stay aligned.
  const std::uint64_t step = std::uint64_t{1} << (10 * std::min(power - 1, 2));
  return static_cast<std::uint64_t>(std::ceil(bytes / static_cast<double>(step))) * step;
}

tl::expected<std::uint64_t, error> parse_rate(std::string_view text) {
  if (text.ends_with("/s")) text.remove_suffix(2);
  return parse_size(text);
}

tl::expected<std::uint64_t, error> parse_memory_or_disk_size(std::string_view text) {
  constexpr std::uint64_t min_plausible_bytes =
      1 << 20;  // a smaller number is unlikely to mean bytes
  constexpr std::uint64_t suggest_gigabytes_below = 100;
  auto bytes = parse_size(text);
  if (!bytes || !is_bare_number(text) || *bytes == 0 || *bytes >= min_plausible_bytes) return bytes;
  return tl::unexpected(make_error(
      errc::invalid_argument, "\"" + std::string(text) + "\" without a unit is bytes",
      "did you mean " + std::string(text) + (*bytes < suggest_gigabytes_below ? "G?" : "M?")));
}

std::string format_size(std::uint64_t bytes) {
  constexpr std::array<const char*, 6> units{"B", "K", "M", "G", "T", "P"};
  if (bytes == 0) return "0";
  std::size_t exact = 0;
  std::uint64_t n = bytes;
  while (n >= 1024 && n % 1024 == 0 && exact + 1 < units.size()) {
    n /= 1024;
    ++exact;
  }
  if (n < 10'000) return std::to_string(n) + units[exact];
  std::size_t unit = 0;
  auto value = static_cast<double>(bytes);
  while (value >= 1023.95 && unit + 1 < units.size()) {
    value /= 1024;
    ++unit;
  }
  char text[32];
  std::snprintf(text, sizeof text, "%.1f%s", value, units[unit]);
  return text;
}

tl::expected<std::uint64_t, error> parse_duration_ms(std::string_view text) {
  constexpr std::string_view hint =
      "durations are seconds, or numbers with ms, s, m, h, d, w: 250ms, 1h30m, 7d";
  double ms = 0;
  std::uint64_t previous_unit_ms = UINT64_MAX;
  auto rest = text;
  do {
    quantity q;
    if (!split_quantity(rest, q)) return invalid_quantity(text, "a duration", hint);
    const auto unit = q.unit.substr(0, q.unit.find_first_of(" .0123456789"));
    if (unit == "M")
      return invalid_quantity(text, "a duration (M is ambiguous)",
                              "write m for minutes, or mo for months");
    const auto unit_ms = is_bare_number(text) ? 1000 : duration_unit_ms(unit);
    if (unit_ms == 0 && !unit.empty())
      return invalid_quantity(text, "a duration (unknown unit)", hint);
    if (unit_ms == 0 || unit_ms >= previous_unit_ms)
      return invalid_quantity(text, "a duration", hint);
    previous_unit_ms = unit_ms;
    ms += q.value * static_cast<double>(unit_ms);
    rest = q.unit.substr(unit.size());
    if (rest.size() > 1 && rest.front() == ' ') rest.remove_prefix(1);
  } while (!rest.empty());
  if (ms > 366.0 * day_ms) return invalid_quantity(text, "a duration of at most a year", hint);
  return static_cast<std::uint64_t>(std::llround(ms));
}

std::string format_duration_ms(std::uint64_t ms) {
  std::string out;
  for (const char* unit : {"d", "h", "m", "s", "ms"}) {
    const auto unit_ms = duration_unit_ms(unit);
    if (ms >= unit_ms) out += std::to_string(ms / unit_ms) + unit;
    ms %= unit_ms;
  }
  return out.empty() ? "0s" : out;
}

std::string format_duration_ns(std::uint64_t ns) {
  if (ns < 1000) return std::to_string(ns) + "ns";
  const auto value = static_cast<double>(ns);
  if (value < 999.5e3) return with_unit(value / 1e3, "us");
  if (value < 999.5e6) return with_unit(value / 1e6, "ms");
  if (value < 59.95e9) return with_unit(value / 1e9, "s");
  const std::uint64_t seconds = (ns + 500'000'000) / 1'000'000'000;
  char text[48];
  if (seconds < 3600)
    std::snprintf(text, sizeof text, "%um%02us", static_cast<unsigned>(seconds / 60),
                  static_cast<unsigned>(seconds % 60));
  else
    std::snprintf(text, sizeof text, "%lluh%02um", static_cast<unsigned long long>(seconds / 3600),
                  static_cast<unsigned>(seconds / 60 % 60));
  return text;
}

std::string missing_unit_warning(std::string_view name, std::string_view placeholder,
                                 std::string_view text) {
  constexpr std::uint64_t plausible_bytes = 64 << 20;  // more is unlikely to be meant as K or M
  const bool is_duration = placeholder == "TIME" || placeholder == "DURATION";
  if ((!is_duration && placeholder != "SIZE") || !is_bare_number(text)) return {};
  const std::string number{text};
  const auto start = std::string{name} + " " + number + " has no unit, so it means " + number;
  if (!is_duration) {
    const auto bytes = parse_size(text).value_or(0);
    if (bytes == 0 || bytes >= plausible_bytes) return {};
    return start + " bytes" + (bytes < 1024 ? "" : " (" + format_size(bytes) + ")") +
           "; for another unit, add K, M or G";
  }
  const auto ms = parse_duration_ms(text).value_or(0);
  if (ms == 0) return {};
  return start + (ms == 1000 ? " second" : " seconds") +
         (ms < 60'000 ? "" : " (" + format_duration_ms(ms) + ")") +
         "; for another unit, add m, h or d";
}

std::optional<std::int64_t> parse_utc(const std::string& text) {
  std::tm parts{};
  const char* end = ::strptime(text.c_str(), "%Y-%m-%d %H:%M:%SZ", &parts);
  if (end == nullptr || *end != '\0') return std::nullopt;
  return std::int64_t{::timegm(&parts)} * 1000;
}

std::string format_age(std::uint64_t ms) {
  const auto s = ms / 1000;
  if (s < 120) return std::to_string(s) + "s";
  if (s < 7200) return std::to_string(s / 60) + "m";
  return s < 172'800 ? std::to_string(s / 3600) + "h" : std::to_string(s / 86'400) + "d";
}

std::string format_utc(std::int64_t unix_ms) {
  constexpr std::int64_t year_9999_ms = 253'402'300'799'999;
  if (unix_ms <= 0 || unix_ms > year_9999_ms) return "-";
  return date::format("%F %TZ", date::sys_seconds{std::chrono::seconds{unix_ms / 1000}});
}

tl::expected<std::uint64_t, error> parse_unsigned(std::string_view text, std::uint64_t max) {
  std::uint64_t value = 0;
  const char* end = text.data() + text.size();
  const auto r = std::from_chars(text.data(), end, value);
  if (text.empty() || r.ptr != end || r.ec == std::errc::invalid_argument)
    return invalid_quantity(text, "a whole number", "");
  if (r.ec != std::errc{} || value > max)
    return invalid_quantity(text, "a number up to " + std::to_string(max), "");
  return value;
}

tl::expected<double, error> parse_fraction(std::string_view text, fraction_range range) {
  double value = 0;
  const char* end = text.data() + text.size();
  const auto r = std::from_chars(text.data(), end, value);
  if (text.empty() || r.ptr != end || r.ec != std::errc{} || !std::isfinite(value))
    return invalid_quantity(text, "a number", "");
  if (value < range.min || value > range.max) {
    char limits[64];
    std::snprintf(limits, sizeof limits, "a number from %g to %g", range.min, range.max);
    return invalid_quantity(text, limits, "");
  }
  return value;
}

}  // namespace blixard
