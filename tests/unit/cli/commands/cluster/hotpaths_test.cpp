// Tests the hot paths view: how each row is computed, and that every row refers to existing
// metrics.
#include "runtime/cli/commands/cluster/hotpaths.hpp"

#include <gtest/gtest.h>

#include <algorithm>

#include "metrics/catalogue.hpp"

namespace blixard::cli {
namespace {

std::optional<double> value_of(const samples& s, std::string_view what) {
  for (const auto& f : hotpath_stats(s))
    if (f.row->what == what) return f.value;
  ADD_FAILURE() << "no row " << what;
  return std::nullopt;
}

TEST(hotpaths, a_name_matches_all_its_series_but_not_longer_names) {
  const std::vector<std::string> lines = {"# HELP blixard_router_sent_total Frames.",
                                          "blixard_router_sent_total{class=\"high\"} 3",
                                          "blixard_router_sent_total{class=\"low\"} 4",
                                          "blixard_router_sent_total_more 100",
                                          "not a sample",
                                          "blixard_pool_block_allocations_total 14"};
  const auto s = read_samples(lines);
  EXPECT_EQ(s.size(), 4u);
  EXPECT_EQ(value_of(s, "heap allocations per frame"), 2.0);
}

TEST(hotpaths, a_ratio_without_samples_has_no_value) {
  EXPECT_EQ(value_of({}, "placement: hit rate"), std::nullopt);
  EXPECT_EQ(value_of({}, "frames dropped"), 0.0);
  EXPECT_NE(hotpaths_text({}).find("hit rate"), std::string::npos);
}

TEST(hotpaths, each_cache_has_a_separate_hit_rate) {
  const std::vector<std::string> lines = {"blixard_cache_hits_total{cache=\"placement\"} 0",
                                          "blixard_cache_misses_total{cache=\"placement\"} 100",
                                          "blixard_cache_hits_total{cache=\"summary\"} 900",
                                          "blixard_cache_misses_total{cache=\"summary\"} 100",
                                          "blixard_cache_hits_total{cache=\"peer\"} 1",
                                          "blixard_cache_misses_total{cache=\"peer\"} 1"};
  const auto s = read_samples(lines);
  EXPECT_EQ(value_of(s, "placement: hit rate"), 0.0);
  EXPECT_EQ(value_of(s, "summary: hit rate"), 0.9);
  EXPECT_EQ(value_of(s, "peer: hit rate"), 0.5);
}

// Otherwise, renaming a metric would leave a row that is always 0.
TEST(hotpaths, every_row_uses_metrics_from_the_catalogue) {
  for (const auto& row : hotpath_rows())
    for (const auto list : {row.numerator, row.denominator})
      for (const auto series : list) {
        const auto name = series.substr(0, series.find('{'));
        EXPECT_TRUE(std::ranges::any_of(metrics::catalogue, [&](const auto& m) {
          const std::string whole{m.name};
          return name == whole || (m.kind == metrics::kind::durations &&
                                   (name == whole + "_sum" || name == whole + "_count"));
        })) << name;
      }
}

TEST(hotpaths, latencies_are_means_and_are_shown_with_a_unit) {
  const samples s{{"blixard_wal_fsync_duration_seconds_sum", 1.0},
                  {"blixard_wal_fsync_duration_seconds_count", 4}};
  EXPECT_EQ(value_of(s, "mean time of a sync of this node's log"), 0.25);
  EXPECT_NE(hotpaths_text(s).find(" 250ms  below 25ms\n"), std::string::npos);
}

TEST(hotpaths, every_row_says_what_is_good) {
  const auto text = hotpaths_text({});
  for (const auto& row : hotpath_rows()) {
    EXPECT_FALSE(row.good.empty()) << row.what;
    EXPECT_TRUE(text.contains("  " + std::string(row.good) + "\n")) << row.what;
  }
}

}  // namespace
}  // namespace blixard::cli
