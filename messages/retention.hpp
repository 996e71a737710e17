// Which backups or snapshots of one VM stay, by the rules of `--keep`. Pure.
//
// Each rule keeps the newest one of each of the last so many days, weeks, months or years that have
// one at all. So a time without backups uses up no rule, and one backup may serve several rules.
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

#include "messages/policies.pb.h"

namespace blixard {

struct dated {
  std::uint32_t date = 0;  // YYYYMMDD
  std::int64_t taken_ms = 0;
};

[[nodiscard]] constexpr std::chrono::year_month_day day_of(std::uint32_t date) noexcept {
  return {std::chrono::year{static_cast<int>(date / 10000)}, std::chrono::month{date / 100 % 100},
          std::chrono::day{date % 100}};
}

/// Places in `good` of those that no rule keeps, ascending. Whatever the rules are, these stay:
/// the newest one; those of a date behind `today`, which a wrong clock has made and which use up no
/// rule; those without a date. Without any rule all stay.
[[nodiscard]] inline std::vector<std::size_t> to_forget(std::span<const dated> good,
                                                        const pb::KeepRules& rules,
                                                        std::uint32_t today) {
  struct rule {
    std::uint32_t left;
    std::int64_t period = -1;  // of the last one that it has kept
  };
  std::array<rule, 5> all{
      {{rules.last()}, {rules.days()}, {rules.weeks()}, {rules.months()}, {rules.years()}}};
  std::vector<std::size_t> out;
  if (std::ranges::all_of(all, [](const rule& r) { return r.left == 0; })) return out;

  std::vector<std::size_t> newest_first(good.size());
  std::iota(newest_first.begin(), newest_first.end(), std::size_t{0});
  std::ranges::sort(newest_first, [&](std::size_t a, std::size_t b) {
    return std::tie(good[a].date, good[a].taken_ms, a) >
           std::tie(good[b].date, good[b].taken_ms, b);
  });
  for (const std::size_t i : newest_first) {
    const auto date = good[i].date;
    if (date > today || date < 19700101 || !day_of(date).ok()) continue;
    const std::int64_t days = std::chrono::sys_days{day_of(date)}.time_since_epoch().count();
    // Weeks begin on Monday, and day 0 was a Thursday.
    const std::array<std::int64_t, 5> periods{static_cast<std::int64_t>(i), days, (days + 3) / 7,
                                              date / 100, date / 10000};
    bool stays = false;
    for (std::size_t r = 0; r < all.size(); ++r) {
      if (all[r].left == 0 || all[r].period == periods[r]) continue;
      all[r] = {all[r].left - 1, periods[r]};
      stays = true;
    }
    if (!stays) out.push_back(i);
  }
  std::ranges::sort(out);
  return out;
}

}  // namespace blixard
