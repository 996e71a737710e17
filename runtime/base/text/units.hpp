// Parses and formats sizes (256M, 2G), durations (250ms, 1.5s) and plain numbers.
//
// Size units are binary (K = 1024). A duration without a unit is in seconds. The functions do no
// I/O. Errors state what is wrong, and for sizes and durations they include a valid example.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <tl/expected.hpp>

#include "messages/errc.hpp"

namespace blixard {

/// Parses "512", "256M", "1.5GiB" or "2 GB" into bytes. The units are K, M, G, T and P, in either
/// case. A fraction that is not a whole number of bytes is rounded up: 1.2G is 1229M. Errors:
/// errc::invalid_argument (no number, unknown unit, negative, more than 2^63 - 1).
[[nodiscard]] tl::expected<std::uint64_t, error> parse_size(std::string_view text);
/// Like parse_size(), for a memory or disk size. Rejects a number below 1 MiB that has no unit,
/// such as 8192 from a user who means megabytes, and suggests the likely unit. Accepts 0.
[[nodiscard]] tl::expected<std::uint64_t, error> parse_memory_or_disk_size(std::string_view text);
/// Like parse_size(), for bytes per second. Also accepts the suffix "/s".
[[nodiscard]] tl::expected<std::uint64_t, error> parse_rate(std::string_view text);
/// Formats a size exactly if that is short ("256M", "512B"), otherwise with one decimal ("1.4G").
/// Returns "0" for 0.
[[nodiscard]] std::string format_size(std::uint64_t bytes);

/// Parses "1500ms", "0.5", "1.5h", "1h30m", "1w" or "7 days" into milliseconds. Errors:
/// errc::invalid_argument (no number, unknown unit, negative, more than a year).
[[nodiscard]] tl::expected<std::uint64_t, error> parse_duration_ms(std::string_view text);
/// Formats a duration exactly, in a form that parse_duration_ms() accepts: "0s", "1h30m", "30d".
[[nodiscard]] std::string format_duration_ms(std::uint64_t ms);
/// Formats nanoseconds with three significant digits: "850us", "12.3ms", "1.2s", "3m05s".
[[nodiscard]] std::string format_duration_ns(std::uint64_t ns);
/// Returns "40s", "6m", "3h" or "2d".
[[nodiscard]] std::string format_age(std::uint64_t ms);

/// Returns a warning if `text` is a number without a unit that may have been meant in another unit,
/// and otherwise an empty string. `name` is the flag or setting. `placeholder` is the name of its
/// value in the help: TIME and DURATION are durations, and SIZE is a size.
[[nodiscard]] std::string missing_unit_warning(std::string_view name, std::string_view placeholder,
                                               std::string_view text);

/// Formats milliseconds since the Unix epoch as "2026-11-24 02:10:33Z". Returns "-" for 0 or less.
[[nodiscard]] std::string format_utc(std::int64_t unix_ms);
/// The inverse of format_utc.
[[nodiscard]] std::optional<std::int64_t> parse_utc(const std::string& text);

/// Parses a decimal number of at most `max`. Rejects signs, spaces and trailing characters.
[[nodiscard]] tl::expected<std::uint64_t, error> parse_unsigned(std::string_view text,
                                                                std::uint64_t max = UINT64_MAX);
/// The bounds for parse_fraction(), which parses a finite decimal number in [min, max].
struct fraction_range {
  double min = 0;
  double max = 1;
};
[[nodiscard]] tl::expected<double, error> parse_fraction(std::string_view text,
                                                         fraction_range range);

}  // namespace blixard
