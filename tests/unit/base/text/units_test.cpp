// Tests parsing and formatting of sizes, durations, times and numbers.
#include "runtime/base/text/units.hpp"

namespace blixard {
namespace {

struct size_case {
  std::string text;
  std::uint64_t bytes;
};

TEST(size, all_notations_are_parsed) {
  constexpr std::uint64_t KiB = 1024;
  const std::vector<size_case> cases{
      {"0", 0},
      {"512", 512},
      {"1B", 1},
      {"1k", KiB},
      {"64KB", 64 * KiB},
      {"256M", 256 * KiB * KiB},
      {"256MiB", 256 * KiB * KiB},
      {"256mi", 256 * KiB * KiB},
      {"2G", 2 * KiB * KiB * KiB},
      {"1.5G", 1536 * KiB * KiB},
      {"0.5K", 512},
      {".5G", 512 * KiB * KiB},
      {"2 GB", 2 * KiB * KiB * KiB},
      {"1.2G", 1229 * KiB * KiB},
      {"0.1T", 104'858 * KiB * KiB},
      {"1.2M", 1229 * KiB},
      {"0.3K", 308},
      {"3T", 3 * KiB * KiB * KiB * KiB},
      {"8191P", 8191 * KiB * KiB * KiB * KiB * KiB},
      {"9223372036854775807", INT64_MAX},
  };
  for (const auto& c : cases) {
    const auto n = parse_size(c.text);
    ASSERT_TRUE(n) << c.text << ": " << n.error().message;
    EXPECT_EQ(*n, c.bytes) << c.text;
  }
}

TEST(size, invalid_input_is_rejected_with_an_example) {
  for (const std::string text : {"",
                                 "M",
                                 "-1",
                                 "+1",
                                 " 1",
                                 "1 ",
                                 "1X",
                                 "1MM",
                                 "1MBB",
                                 "1,5G",
                                 "1.",
                                 "1.2.3",
                                 "0.3",
                                 "0x10",
                                 "9223372036854775808",
                                 "8192P",
                                 "99999999999999999999",
                                 "1e3",
                                 "nan",
                                 "inf"}) {
    const auto n = parse_size(text);
    ASSERT_FALSE(n) << text << " gave " << *n;
    EXPECT_EQ(n.error().code, errc::invalid_argument);
    EXPECT_NE(n.error().message.find("\"" + text + "\""), std::string::npos);
    EXPECT_NE(n.error().hint.find("256M"), std::string::npos);
  }
}

TEST(size, a_small_amount_without_a_unit_gets_a_suggestion) {
  EXPECT_EQ(parse_memory_or_disk_size("8192").error().message, "\"8192\" without a unit is bytes");
  EXPECT_EQ(parse_memory_or_disk_size("8192").error().hint, "did you mean 8192M?");
  EXPECT_EQ(parse_memory_or_disk_size("8").error().hint, "did you mean 8G?");
  EXPECT_EQ(parse_memory_or_disk_size("1048575").error().hint, "did you mean 1048575M?");
  EXPECT_EQ(parse_memory_or_disk_size("1048576"), 1U << 20);
  EXPECT_EQ(parse_memory_or_disk_size("0"), 0U);
  EXPECT_EQ(parse_memory_or_disk_size("512K"), 512U << 10);
  EXPECT_EQ(parse_memory_or_disk_size("8192B"), 8192U);
  EXPECT_EQ(parse_memory_or_disk_size("12X").error().message, parse_size("12X").error().message);
}

TEST(size, is_formatted_compactly_and_round_trips_if_exact) {
  EXPECT_EQ(format_size(0), "0");
  EXPECT_EQ(format_size(1000), "1000B");
  EXPECT_EQ(format_size(256 << 20), "256M");
  EXPECT_EQ(format_size(1536ULL << 20), "1536M");
  EXPECT_EQ(format_size(2ULL << 30), "2G");
  EXPECT_EQ(format_size(123'456'789), "117.7M");
  for (const std::uint64_t n : {1ULL, 1024ULL, 5ULL << 30, 64ULL << 10, 9999ULL})
    EXPECT_EQ(parse_size(format_size(n)), n);
}

TEST(duration, units_and_plain_seconds) {
  EXPECT_EQ(parse_duration_ms("2"), 2000u);
  EXPECT_EQ(parse_duration_ms("0.25"), 250u);
  EXPECT_EQ(parse_duration_ms("1500ms"), 1500u);
  EXPECT_EQ(parse_duration_ms("1.5s"), 1500u);
  EXPECT_EQ(parse_duration_ms("3m"), 180'000u);
  EXPECT_EQ(parse_duration_ms("1h"), 3'600'000u);
  for (const std::string text : {"", "s", "-1", "1x", "1 ", "9000000h", "ms", "1h30", "30m1h",
                                 "1h1h", "1h ", "1M", "1:30", "1.2.3", "53w"})
    EXPECT_FALSE(parse_duration_ms(text)) << text;
}

TEST(duration, usual_spellings_are_parsed_and_formatted_exactly) {
  const std::vector<std::pair<std::string, std::string>> cases{
      {"1h30m", "1h30m"}, {"1h 30min", "1h30m"}, {"1.5h", "1h30m"}, {"90 minutes", "1h30m"},
      {"1w", "7d"},       {"7 Days", "7d"},      {"36H", "1d12h"},  {"1mo", "30d"},
      {"1y", "365d"},     {"3m05s", "3m5s"},     {".25", "250ms"},  {"0", "0s"}};
  for (const auto& [text, exact] : cases) {
    const auto ms = parse_duration_ms(text);
    ASSERT_TRUE(ms) << text;
    EXPECT_EQ(format_duration_ms(*ms), exact);
    EXPECT_EQ(parse_duration_ms(exact), *ms);
  }
  EXPECT_EQ(parse_duration_ms("1h30m"), 5'400'000U);
}

TEST(rate, is_a_size_with_an_optional_suffix) {
  EXPECT_EQ(parse_rate("10 MB/s"), 10U << 20);
  EXPECT_EQ(parse_rate("10M"), 10U << 20);
  EXPECT_FALSE(parse_rate("10Mbit/s"));
}

TEST(missing_unit, is_reported_for_durations_and_small_sizes) {
  EXPECT_EQ(missing_unit_warning("--ttl", "TIME", "7"),
            "--ttl 7 has no unit, so it means 7 seconds; for another unit, add m, h or d");
  EXPECT_EQ(
      missing_unit_warning("after", "DURATION", "90"),
      "after 90 has no unit, so it means 90 seconds (1m30s); for another unit, add m, h or d");
  EXPECT_EQ(missing_unit_warning("--memory", "SIZE", "4194304"),
            "--memory 4194304 has no unit, so it means 4194304 bytes (4M); for another unit, add "
            "K, M or G");
  for (const auto& [placeholder, text] : {std::pair{"TIME", "7s"},
                                          {"TIME", "0"},
                                          {"TIME", "never"},
                                          {"S", "7"},
                                          {"N", "7"},
                                          {"SIZE", "0"},
                                          {"SIZE", "67108864"}})
    EXPECT_EQ(missing_unit_warning("--x", placeholder, text), "") << placeholder << " " << text;
}

TEST(duration, is_formatted_with_three_digits_and_a_suitable_unit) {
  EXPECT_EQ(format_duration_ns(999), "999ns");
  EXPECT_EQ(format_duration_ns(1'500), "1.5us");
  EXPECT_EQ(format_duration_ns(850'400), "850us");
  EXPECT_EQ(format_duration_ns(12'345'678), "12.3ms");
  EXPECT_EQ(format_duration_ns(1'200'000'000), "1.2s");
  EXPECT_EQ(format_duration_ns(185'000'000'000), "3m05s");
  EXPECT_EQ(format_duration_ns(7'380'000'000'000), "2h03m");
}

TEST(utc, is_formatted_to_the_second_or_as_a_dash_if_out_of_range) {
  EXPECT_EQ(format_utc(1'795'485'423'609), "2026-11-24 01:57:03Z");
  EXPECT_EQ(format_utc(1), "1970-01-01 00:00:00Z");
  EXPECT_EQ(format_utc(951'782'400'000), "2000-02-29 00:00:00Z");
  EXPECT_EQ(format_utc(1'483'228'799'999), "2016-12-31 23:59:59Z") << "before a leap second";
  EXPECT_EQ(format_utc(4'107'542'400'000), "2100-03-01 00:00:00Z");
  EXPECT_EQ(format_utc(253'402'300'799'999), "9999-12-31 23:59:59Z");
  EXPECT_EQ(format_utc(253'402'300'800'000), "-");
  for (const std::int64_t none : {INT64_MIN, std::int64_t{0}, INT64_MAX})
    EXPECT_EQ(format_utc(none), "-");
}

TEST(number, only_digits_up_to_the_limit) {
  EXPECT_EQ(parse_unsigned("0"), 0u);
  EXPECT_EQ(parse_unsigned("18446744073709551615"), UINT64_MAX);
  EXPECT_EQ(parse_unsigned("65535", 65535), 65535u);
  for (const std::string text : {"", "-1", "+1", "1 ", "1x", "0x1", "65536", "1.0"})
    EXPECT_FALSE(parse_unsigned(text, 65535)) << text;
  EXPECT_FALSE(parse_unsigned("18446744073709551616"));
}

TEST(fraction, is_bounded_and_finite) {
  EXPECT_EQ(parse_fraction("0.5", {}), 0.5);
  EXPECT_EQ(parse_fraction("1", {}), 1.0);
  for (const std::string text : {"", "-0.1", "1.1", "nan", "inf", "x", "0.5x"})
    EXPECT_FALSE(parse_fraction(text, {})) << text;
}

}  // namespace
}  // namespace blixard
