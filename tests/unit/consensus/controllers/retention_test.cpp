// Tests the retention rules (`--keep`).
#include "messages/domain/retention.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <string>
#include <vector>

#include "runtime/base/text/calendar.hpp"
#include "tests/unit/state/helpers.hpp"

namespace blixard {
namespace {

using state::testing::from_text;
using ::testing::ElementsAre;

constexpr std::int64_t day_ms = 86'400'000;
constexpr std::int64_t first_ms = 1'798'761'600'000;  // Friday, 2027-01-01 00:00 UTC

std::vector<std::uint32_t> kept_dates(const std::vector<dated>& all, const std::string& rules,
                                      std::uint32_t today) {
  const auto expired = to_forget(all, from_text<pb::KeepRules>(rules), today);
  std::vector<std::uint32_t> out;
  for (std::size_t i = 0; i < all.size(); ++i)
    if (std::ranges::count(expired, i) == 0) out.push_back(all[i].date);
  return out;
}

TEST(retention, suspect_backups_displace_only_each_other) {
  /// `backups` has one letter a day, oldest first: t for trusted, s for suspect.
  const auto kept = [](std::string backups, const std::string& rules) {
    std::vector<dated> all;
    all.reserve(backups.size());
    for (std::uint32_t day = 20270101; const char kind : backups)
      all.push_back({day++, std::ssize(all), false, kind == 's'});
    for (const auto i : backups_to_expire(all, from_text<pb::KeepRules>(rules), all.back().date))
      backups[i] = '-';
    return backups;
  };
  for (const auto* rules : {"last: 2", "days: 2"}) {
    EXPECT_EQ(kept("tttt", rules), "--tt");
    EXPECT_EQ(kept("ssss", rules), "--ss");
    EXPECT_EQ(kept("tsss", rules), "t-ss");
    EXPECT_EQ(kept("ttsst", rules), "-t-st");
    EXPECT_EQ(kept("tsstt", rules), "---tt");
  }
  EXPECT_EQ(kept("tss", "last: 1"), "t-s");
}

TEST(retention, a_year_of_nights_leaves_the_last_of_each_day_week_and_month) {
  const auto rules = from_text<pb::KeepRules>("days: 3 weeks: 3 months: 3");
  std::vector<dated> all;
  for (int night = 0; night < 365; ++night) {
    all.push_back({calendar::date_at("UTC", first_ms + night * day_ms), night});
    auto expired = to_forget(all, rules, all.back().date);
    for (auto at = expired.rbegin(); at != expired.rend(); ++at)
      all.erase(all.begin() + static_cast<std::ptrdiff_t>(*at));
  }
  EXPECT_THAT(kept_dates(all, "", 0),  // the 19th and the 26th are Sundays
              ElementsAre(20271031, 20271130, 20271219, 20271226, 20271229, 20271230, 20271231));
}

TEST(retention, a_period_without_backups_does_not_count_against_a_rule) {
  const std::vector<dated> all{{20250101, 1}, {20250102, 2}, {20250102, 3}, {20270101, 4}};
  EXPECT_THAT(to_forget(all, from_text<pb::KeepRules>("days: 3"), 20280101), ElementsAre(1));
  EXPECT_THAT(kept_dates(all, "last: 2", 20280101), ElementsAre(20250102, 20270101));
  EXPECT_THAT(kept_dates(all, "years: 5", 20280101), ElementsAre(20250102, 20270101));
}

TEST(retention, a_backup_with_a_wrong_date_is_kept_and_displaces_no_other) {
  const std::vector<dated> all{{20370101, 9}, {0, 1}, {20270101, 2}, {20270102, 3}};
  EXPECT_THAT(kept_dates(all, "last: 1", 20270102), ElementsAre(20370101, 0, 20270102));
}

TEST(retention, manual_backups_displace_only_each_other_and_expire_eventually) {
  std::vector<dated> all{{20270101, 1}, {20270102, 2}};
  for (int i = 3; i <= 6; ++i) all.push_back({20270102, i, true});
  const auto expired = [&](const char* rules) {
    return to_forget(all, from_text<pb::KeepRules>(rules), 20270104);
  };
  EXPECT_THAT(expired("last: 2"), ElementsAre(2, 3));
  EXPECT_THAT(expired("days: 2"), ElementsAre(2, 3, 4))
      << "manual backups do not displace the preceding nightly backup";
  all.insert(all.end(), {{20270103, 7}, {20270104, 8}});
  EXPECT_THAT(expired("days: 2"), ElementsAre(0, 1, 2, 3, 4, 5));
}

TEST(retention, the_last_backups_are_those_taken_last_whatever_their_dates) {
  const std::vector<dated> all{{20270101, 1}, {20370101, 2}, {20200101, 3}, {20270102, 4}};
  EXPECT_THAT(to_expire(all, from_text<pb::KeepRules>("last: 2"), 20270102), ElementsAre(0, 1));
  EXPECT_THAT(to_expire(all, from_text<pb::KeepRules>("days: 2"), 20270102), ElementsAre(2));
  EXPECT_THAT(to_expire(all, {}, 20270102), ElementsAre());
}

TEST(retention, a_limited_number_of_manual_backups_stay_until_the_end_of_the_next_day) {
  std::vector<dated> all;
  while (all.size() <= recent_manual_max) all.push_back({20270131, std::ssize(all), true});
  const auto week = from_text<pb::KeepRules>("days: 7");
  EXPECT_THAT(to_expire(all, week, 20270131), ElementsAre(0));
  EXPECT_THAT(to_expire(all, week, 20270201), ElementsAre(0));
  EXPECT_EQ(to_expire(all, week, 20270202).size(), recent_manual_max);
  EXPECT_EQ(to_expire(all, from_text<pb::KeepRules>("last: 1"), 20270131).size(),
            recent_manual_max);
}

}  // namespace
}  // namespace blixard
