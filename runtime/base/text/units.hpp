// Parses and formats sizes (256M, 2G), durations (250ms, 1.5s) and plain numbers.
//
// Size units are binary (K = 1024). A duration without a unit is in seconds. The functions do no
// I/O. Errors state what is wrong, and for sizes and durations they include a valid example.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <tl/expected.hpp>

#include "messages/errc.hpp"

namespace blixard {

/// Parses "512", "256M", "2G", "1.5GiB" or "64KB" into bytes. The units are K, M, G, T and P, in
/// either case. Errors: errc::invalid_argument (no number, unknown unit, negative, more than 2^63 -
/// 1).
[[nodiscard]] tl::expected<std::uint64_t, error> parse_size(std::string_view text);
/// Like parse_size(), for a memory or disk size. Rejects a number below 1 MiB that has no unit,
/// such as 8192 from a user who means megabytes, and suggests the likely unit. Accepts 0.
[[nodiscard]] tl::expected<std::uint64_t, error> parse_memory_or_disk_size(std::string_view text);
/// Formats a size exactly if that is short ("256M"), otherwise with one decimal ("1.4G"). Returns
/// "0" for 0.
[[nodiscard]] std::string format_size(std::uint64_t bytes);

/// Parses "1500ms", "2s", "0.5", "3m" or "1h" into milliseconds. Errors: errc::invalid_argument (no
/// number, unknown unit, negative, more than a year).
[[nodiscard]] tl::expected<std::uint64_t, error> parse_duration_ms(std::string_view text);
/// Formats nanoseconds with three significant digits: "850us", "12.3ms", "1.2s", "3m05s".
[[nodiscard]] std::string format_duration_ns(std::uint64_t ns);

/// Formats milliseconds since the Unix epoch as "2026-11-24 02:10:33Z". Returns "-" for 0 or less.
[[nodiscard]] std::string format_utc(std::int64_t unix_ms);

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
