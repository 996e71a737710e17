// Tests daily schedules in time zones: each date has exactly one occurrence, even across daylight
// saving changes.
#include "runtime/base/text/calendar.hpp"

#include <gtest/gtest.h>

#include <cstdlib>
#include <limits>
#include <utility>

#include "runtime/base/text/units.hpp"

namespace blixard::calendar {
namespace {

constexpr std::int64_t hour_ms = 3'600'000;
constexpr std::int64_t new_year_2027 = 1'798'761'600'000;  // a Friday
constexpr schedule berlin{2 * 60 + 30, 0, "Europe/Berlin"};

/// Returns the occurrence on `date` as UTC text, or "none".
std::string time_of(const schedule& when, std::uint32_t date) {
  auto one = next_after(when, new_year_2027);
  while (one.date < date) one = next_after(when, one.at_ms);
  return one.date == date ? format_utc(one.at_ms) : "none";
}

TEST(calendar, a_skipped_time_occurs_at_the_first_instant_after_the_gap) {
  EXPECT_EQ(time_of(berlin, 20270327), "2027-03-27 01:30:00Z");
  EXPECT_EQ(time_of(berlin, 20270328), "2027-03-28 01:00:00Z");
  EXPECT_EQ(time_of(berlin, 20270329), "2027-03-29 00:30:00Z");
}

TEST(calendar, a_repeated_time_occurs_only_the_first_time) {
  EXPECT_EQ(time_of(berlin, 20271031), "2027-10-31 00:30:00Z");
  EXPECT_EQ(time_of(berlin, 20271101), "2027-11-01 01:30:00Z");
}

TEST(calendar, each_date_of_a_year_occurs_once_from_any_starting_instant) {
  // Havana changes its clocks at midnight, Lord Howe by half an hour.
  for (const auto* zone : {"Europe/Berlin", "America/Havana", "Australia/Lord_Howe", "UTC"})
    for (const std::uint32_t minute : {0U, 30U, 135U, 1439U}) {
      const schedule when{minute, 0, zone};
      ASSERT_TRUE(is_known_zone(zone));
      auto one = last_at_or_before(when, new_year_2027 + 48 * hour_ms);
      const auto first = one.date;
      for (int day = 0; day < 365; ++day) {
        const auto next = next_after(when, one.at_ms);
        ASSERT_GT(next.date, one.date) << zone << " " << minute;
        ASSERT_EQ(next_after(when, next.at_ms - 1), next);
        ASSERT_EQ(last_at_or_before(when, next.at_ms - 1), one);
        ASSERT_EQ(last_at_or_before(when, next.at_ms + hour_ms), next);
        one = next;
      }
      EXPECT_EQ(one.date, first + 10000) << zone << " " << minute;
    }
}

TEST(calendar, weekdays_are_evaluated_in_the_time_zone) {
  const schedule working_days{8 * 60, 0x1f, "Pacific/Auckland"};
  const auto monday = next_after(working_days, new_year_2027);
  EXPECT_EQ(monday.date, 20270104U);
  EXPECT_EQ(format_utc(monday.at_ms), "2027-01-03 19:00:00Z");
  EXPECT_EQ(local_text("Pacific/Auckland", monday.at_ms), "Mon 2027-01-04 08:00");
  EXPECT_EQ(last_at_or_before(working_days, monday.at_ms - 1).date, 20270101U);
  EXPECT_EQ(date_at("America/New_York", new_year_2027), 20261231U);
}

TEST(calendar, an_unknown_zone_is_utc_and_an_extreme_clock_still_gives_a_date) {
  for (const auto* zone : {"Europe/Atlantis", "", "../../etc/passwd", "zone.tab"})
    EXPECT_FALSE(is_known_zone(zone)) << zone;
  EXPECT_EQ(next_after({60, 0, "Europe/Atlantis"}, new_year_2027).at_ms, new_year_2027 + hour_ms);
  EXPECT_EQ(next_after(berlin, std::numeric_limits<std::int64_t>::max()).date / 10000, 9892U);
  EXPECT_EQ(next_after(berlin, -5).date, 19700101U);
}

TEST(calendar, the_local_zone_comes_from_the_environment) {
  ::setenv("TZ", ":Asia/Tokyo", 1);
  EXPECT_EQ(local_zone_name(), "Asia/Tokyo");
  ::unsetenv("TZ");
  EXPECT_TRUE(is_known_zone(local_zone_name()));
}

TEST(time_of_day, is_parsed_in_the_12_hour_and_24_hour_forms) {
  for (const auto& [text, minute] : {std::pair{"02:00", 120U},
                                     {"2:00", 120U},
                                     {"23:59:00", 1439U},
                                     {"2am", 120U},
                                     {"2 PM", 840U},
                                     {"2:30pm", 870U},
                                     {"2:30 p.m.", 870U},
                                     {"12am", 0U},
                                     {"12:15am", 15U},
                                     {"12pm", 720U},
                                     {"noon", 720U},
                                     {"Midnight", 0U}})
    EXPECT_EQ(calendar::parse_time_of_day(text), minute) << text;
  for (const char* text :
       {"1 2:30", "1 1pm", "", "2", "24:00", "2:5", "2:60", "13pm", "0am", "2a", "am", "2:00:30"})
    EXPECT_FALSE(calendar::parse_time_of_day(text)) << text;
}

TEST(calendar, an_interval_follows_the_local_clock_and_the_days_of_the_week) {
  const auto count = [](const schedule& when, std::uint32_t date) {
    int out = 0;
    for (auto one = next_after(when, new_year_2027 - 24 * hour_ms); one.date <= date;) {
      const auto next = next_after(when, one.at_ms);
      EXPECT_EQ(last_at_or_before(when, next.at_ms - 1), one);
      out += std::exchange(one, next).date == date ? 1 : 0;
    }
    return out;
  };
  constexpr schedule hourly{150, 0, "Europe/Berlin", 60};
  EXPECT_EQ(format_utc(next_after(hourly, new_year_2027).at_ms), "2027-01-01 00:30:00Z");
  EXPECT_EQ(count(hourly, 20271031), 24);
  EXPECT_EQ(count({0, 0, "Europe/Berlin", 30}, 20270328), 46);
  EXPECT_EQ(count({120, 0x1f, "UTC", 360}, 20270101), 4);
  EXPECT_EQ(count({120, 0x1f, "UTC", 360}, 20270102), 0);
}

}  // namespace
}  // namespace blixard::calendar
