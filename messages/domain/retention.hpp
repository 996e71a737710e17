// Retention: decides which backups or snapshots of one VM to keep under the `--keep` rules. It does
// no I/O.
//
// Each rule keeps the newest backup in each of the last N days, weeks, months or years that have a
// backup. A period without backups therefore does not count against a rule, and one backup can
// satisfy several rules.
//
// Manual backups never displace scheduled ones: the rules are applied once to the scheduled backups
// alone, and once to all backups. At most twice as many are kept as a result, and manual backups
// still expire eventually. A manual backup often precedes a risky change, so the rules for periods
// do not replace it by a later one on the same day or the next.
#pragma once

#include <algorithm>
#include <array>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <numeric>
#include <span>
#include <tuple>
#include <vector>

#include "messages/schema/policies.pb.h"

namespace blixard {

/// The number of recent manual backups that are kept in addition to the rules for periods.
inline constexpr std::size_t recent_manual_max = 10;
/// The maximum length of pb::ExpiredBackups.taken_ms.
inline constexpr int expired_listed_max = 10;

/// The runs that a policy with an interval keeps, unless its rules have a number of their own.
inline constexpr std::uint32_t recent_runs_kept = 24;

/// Returns the rules that apply to a policy. Those for periods keep only one run of each day, so
/// with them alone, each run at an interval would delete the one before it.
[[nodiscard]] inline pb::KeepRules keep_rules_of(const pb::Policy& policy) {
  auto out = policy.keep();
  if (policy.every_minutes() != 0 && out.last() == 0 && policy.action() != pb::Policy::FOLLOW)
    out.set_last(recent_runs_kept);
  return out;
}

struct dated {
  std::uint32_t date = 0;  // YYYYMMDD
  std::int64_t taken_ms = 0;
  bool is_asked = false;
  bool is_suspect = false;  // messages/domain/provenance.hpp
};

[[nodiscard]] constexpr std::chrono::year_month_day day_of(std::uint32_t date) noexcept {
  return {std::chrono::year{static_cast<int>(date / 10000)}, std::chrono::month{date / 100 % 100},
          std::chrono::day{date % 100}};
}

/// Returns the date by which a run deletes: its own, less the days that only one clock has seen.
[[nodiscard]] inline std::uint32_t retention_date_of(const pb::Run& run) noexcept {
  if (run.held_days() == 0) return run.date();
  const std::chrono::year_month_day day{std::chrono::sys_days{day_of(run.date())} -
                                        std::chrono::days{run.held_days()}};
  return static_cast<std::uint32_t>(int{day.year()}) * 10000 + unsigned{day.month()} * 100 +
         unsigned{day.day()};
}

/// Applies the rules to a sequence of backups, which must be passed from newest to oldest.
class retention_filter {
 public:
  explicit retention_filter(const pb::KeepRules& rules)
      : all_{{{rules.last()}, {rules.days()}, {rules.weeks()}, {rules.months()}, {rules.years()}}} {
  }

  [[nodiscard]] bool is_used_up() const noexcept {
    return std::ranges::all_of(all_, [](const rule& r) { return r.left == 0; });
  }

  /// Returns true if any rule keeps the next backup. Precondition: `date` is valid.
  [[nodiscard]] bool keeps(std::uint32_t date) noexcept {
    const std::int64_t days = std::chrono::sys_days{day_of(date)}.time_since_epoch().count();
    // Weeks begin on Monday, and day 0 was a Thursday.
    const std::array<std::int64_t, 5> periods{seen_++, days, (days + 3) / 7, date / 100,
                                              date / 10000};
    bool stays = false;
    for (std::size_t r = 0; r < all_.size(); ++r) {
      if (all_[r].left == 0 || all_[r].period == periods[r]) continue;
      all_[r] = {all_[r].left - 1, periods[r]};
      stays = true;
    }
    return stays;
  }

 private:
  struct rule {
    std::uint32_t left;
    std::int64_t period = -1;  // the period of the last backup that the rule kept
  };
  std::array<rule, 5> all_;
  std::int64_t seen_ = 0;
};

/// Returns the indexes in `good` of the backups that no rule keeps, in ascending order. Some
/// backups are always kept: the newest one, those without a date, and those dated after `today`
/// (the result of a wrong clock; they do not count against any rule). If there are no rules, all
/// backups are kept.
[[nodiscard]] inline std::vector<std::size_t> to_forget(std::span<const dated> good,
                                                        const pb::KeepRules& rules,
                                                        std::uint32_t today) {
  retention_filter all_filter{rules};
  retention_filter scheduled_filter{rules};
  std::vector<std::size_t> out;
  if (all_filter.is_used_up()) return out;

  std::vector<std::size_t> newest_first(good.size());
  std::iota(newest_first.begin(), newest_first.end(), std::size_t{0});
  std::ranges::sort(newest_first, [&](std::size_t a, std::size_t b) {
    return std::tie(good[a].date, good[a].taken_ms, a) >
           std::tie(good[b].date, good[b].taken_ms, b);
  });
  for (const std::size_t i : newest_first) {
    const auto date = good[i].date;
    if (date > today || date < 19700101 || !day_of(date).ok()) continue;
    const bool is_kept_as_scheduled = !good[i].is_asked && scheduled_filter.keeps(date);
    if (!all_filter.keeps(date) && !is_kept_as_scheduled) out.push_back(i);
  }
  std::ranges::sort(out);
  return out;
}

/// Like to_forget(), for backups that are listed in the order in which they were taken. The rule
/// `last` follows that order and ignores dates, and recent manual backups are kept.
[[nodiscard]] inline std::vector<std::size_t> to_expire(std::span<const dated> good,
                                                        const pb::KeepRules& rules,
                                                        std::uint32_t today) {
  pb::KeepRules periods = rules;
  periods.clear_last();
  const bool has_periods = !retention_filter{periods}.is_used_up();
  auto out = to_forget(good, periods, today);
  if (!has_periods && rules.last() != 0) {
    out.resize(good.size());
    std::iota(out.begin(), out.end(), std::size_t{0});
  }
  const auto yesterday = std::chrono::sys_days{day_of(today)} - std::chrono::days{1};
  std::vector<bool> stays(good.size());
  std::size_t scheduled = 0;
  std::size_t recent = 0;
  for (std::size_t i = good.size(); i-- > 0;) {
    const bool is_recent = has_periods && std::chrono::sys_days{day_of(good[i].date)} >= yesterday;
    stays[i] =
        good[i].is_asked ? is_recent && recent++ < recent_manual_max : scheduled++ < rules.last();
    if (good.size() - i <= rules.last()) stays[i] = true;
  }
  std::erase_if(out, [&](std::size_t i) { return stays[i]; });
  return out;
}

/// Like to_expire(), but suspect backups displace only each other. The newest backup and the newest
/// one that is not suspect always stay.
[[nodiscard]] inline std::vector<std::size_t> backups_to_expire(std::span<const dated> good,
                                                                const pb::KeepRules& rules,
                                                                std::uint32_t today) {
  std::vector<dated> trusted;
  std::vector<std::size_t> places;  // of `trusted` in `good`
  std::vector<bool> may_go(good.size());
  for (std::size_t i = 0; i < good.size(); ++i) {
    may_go[i] = good[i].is_suspect && i + 1 < good.size();
    if (good[i].is_suspect) continue;
    trusted.push_back(good[i]);
    places.push_back(i);
  }
  for (const auto i : to_expire(trusted, rules, today)) may_go[places[i]] = i + 1 < trusted.size();
  auto out = to_expire(good, rules, today);
  std::erase_if(out, [&](std::size_t i) { return !may_go[i]; });
  return out;
}

}  // namespace blixard
