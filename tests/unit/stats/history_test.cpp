// Tests rate calculation, and the ring buffers that store the history of each statistic.
#include "runtime/stats/history.hpp"

#include <gmock/gmock.h>

#include "runtime/stats/meter.hpp"

namespace blixard::stats {
namespace {

using ::testing::ElementsAre;
using ::testing::IsNan;

values only(kind k, double value) {
  auto out = nothing_known;
  out[k] = value;
  return out;
}

TEST(meter, a_gauge_needs_one_reading_and_a_rate_needs_two) {
  meter m;
  auto reading = only(pb::Figure::CPU, 100);
  reading[pb::Figure::HOST_MEMORY] = 4096;
  m.add_reading(reading, 1000);
  EXPECT_EQ(m.now()[pb::Figure::HOST_MEMORY], 4096);
  EXPECT_THAT(m.now()[pb::Figure::CPU], IsNan());
  m.add_reading(only(pb::Figure::CPU, 107.5), 6000);
  EXPECT_EQ(m.now()[pb::Figure::CPU], 1.5);
  EXPECT_EQ(m.totals()[pb::Figure::CPU], 7.5);
  EXPECT_THAT(m.now()[pb::Figure::HOST_MEMORY], IsNan()) << "missing from the latest reading";
  EXPECT_THAT(m.totals()[pb::Figure::NETWORK_IN], IsNan()) << "missing from all readings";
}

TEST(meter, a_reset_or_replaced_counter_gives_no_rate_and_the_total_never_decreases) {
  constexpr auto k = pb::Figure::DISK_READ;
  meter m;
  m.add_reading(only(k, 1000), 1000);
  m.add_reading(only(k, 1500), 2000);
  m.add_reading(only(k, 200), 3000);
  EXPECT_THAT(m.now()[k], IsNan());
  m.add_reading(only(k, 300), 4000);
  EXPECT_EQ(m.now()[k], 100);
  m.interrupt();
  m.add_reading(only(k, 9000), 5000);
  EXPECT_THAT(m.now()[k], IsNan());
  EXPECT_EQ(m.totals()[k], 600);
}

TEST(history, a_step_averages_its_known_values_or_is_a_gap) {
  history h({.step_seconds = 10, .steps = 4});
  h.add(only(pb::Figure::CPU, 1), 100'000);
  h.add(nothing_known, 103'000);
  h.add(only(pb::Figure::CPU, 2), 109'999);
  h.add(only(pb::Figure::CPU, 0), 120'000);
  const auto got = h.series(pb::Figure::CPU, {131'000, 5'000'000});
  ASSERT_TRUE(got);
  EXPECT_THAT(got->values(), ElementsAre(1.5F, IsNan(), 0.0F, IsNan()));
  EXPECT_EQ(got->step_seconds(), 10U);
  EXPECT_EQ(got->end_ms(), 5'009'000);
  EXPECT_FALSE(h.series(pb::Figure::NETWORK_IN, {131'000, 0}));
}

TEST(history, old_values_do_not_reappear_after_the_ring_wraps) {
  history h({.step_seconds = 1, .steps = 3});
  h.add(only(pb::Figure::CPU, 1), 0);
  EXPECT_THAT(h.series(pb::Figure::CPU, {})->values(), ElementsAre(IsNan(), IsNan(), 1.0F));
  h.add(only(pb::Figure::CPU, 2), 1000);
  h.add(only(pb::Figure::CPU, 3), 2000);
  EXPECT_THAT(h.series(pb::Figure::CPU, {4000, 0})->values(), ElementsAre(3.0F, IsNan(), IsNan()));
  EXPECT_FALSE(h.series(pb::Figure::CPU, {5000, 0}));
  h.add(only(pb::Figure::CPU, 4), 1'000'000);
  EXPECT_THAT(h.series(pb::Figure::CPU, {1'000'000, 0})->values(),
              ElementsAre(IsNan(), IsNan(), 4.0F));
}

TEST(history, the_last_day_and_hour_fit_in_8_kib_after_a_week) {
  history hour(history::hour);
  history day(history::day);
  constexpr std::uint64_t minutes = 7ULL * 24 * 60;
  for (std::uint64_t minute = 0; minute < minutes; ++minute)
    for (auto* h : {&hour, &day})
      h->add(only(pb::Figure::DISK_STORED, static_cast<double>(minute)), minute * 60'000);
  EXPECT_LT(hour.bytes() + day.bytes(), 8U * 1024);
  const moment end{minutes * 60'000 - 1, 0};
  EXPECT_EQ(hour.series(pb::Figure::DISK_STORED, end)->values(0), minutes - 60.0);
  EXPECT_EQ(day.series(pb::Figure::DISK_STORED, end)->values(0), minutes - 24 * 60 + 4.5);
}

}  // namespace
}  // namespace blixard::stats
