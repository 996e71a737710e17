// Tests the change map's limits and its rules for intents. tests/sim/disks tests it with crashes.
#include "runtime/disks/replication/change_map.hpp"

#include "tests/unit/disks/replication/rig.hpp"

namespace blixard::replication {
namespace {

void save_intents_of(change_map& map) { map.end_intents(map.begin_intents()); }

void checkpoint_of(change_map& map) {
  (void)map.begin_checkpoint();
  map.end_checkpoint();
  save_intents_of(map);
}

TEST(change_map, lists_the_changes_since_each_of_its_newest_marks) {
  change_map map{100'000, 16};
  EXPECT_TRUE(map.record({99, 1})) << "without a mark, nothing needs an intent";
  for (mark_id mark = 1; mark <= marks_max + 1; ++mark) {
    map.set_mark(mark);
    (void)map.record({10 * mark, 2});
  }
  (void)map.record({51, 5'000});
  EXPECT_THAT(map.marks(), ::testing::ElementsAre(5, 4, 3, 2));
  EXPECT_EQ(map.changes_since(1), std::nullopt);
  EXPECT_EQ(map.changes_since(3), (range_runs{{30, 2}, {40, 2}, {50, 5'001}}));
}

TEST(change_map, a_region_stays_announced_until_it_was_idle_for_a_whole_checkpoint) {
  change_map map{1'000, 16};
  map.set_mark(1);
  EXPECT_FALSE(map.record({15, 1}));
  save_intents_of(map);
  EXPECT_TRUE(map.record({0, 16}));
  EXPECT_FALSE(map.record({15, 2})) << "it reaches into the next region";
  checkpoint_of(map);
  EXPECT_TRUE(map.record({16, 1}));
  checkpoint_of(map);
  EXPECT_FALSE(map.is_idle());
  (void)map.begin_checkpoint();
  map.end_checkpoint();
  EXPECT_TRUE(map.is_idle());
  (void)map.begin_intents();
  EXPECT_FALSE(map.record({16, 1})) << "its intent is being cleared";
}

TEST(change_map, too_many_runs_are_joined_across_the_smallest_gaps) {
  range_runs runs;
  for (std::uint64_t i = 0; i < runs_max; ++i) runs.push_back({100 * i, 1});
  EXPECT_EQ(merged(runs, {}), runs);
  auto joined = runs;
  joined[7].count = 4;
  EXPECT_EQ(merged(runs, {{703, 1}}), joined);
}

TEST(change_map, a_relay_compares_only_the_listed_changes_and_then_allows_marks) {
  rig r({replica_state::in_sync, replica_state::out});
  r.finish_jobs();
  EXPECT_FALSE(r->may_set_mark());
  r.decide_open();
  r.take_actions();
  r.connect(remote_id, complete_stamp(3));
  r->finished(r.take_actions(kind::sync).at(0).job, 0, r.now());
  const auto job = r.take_actions(kind::list_changes).at(0).job;
  r->narrow(job, {{10, 5}, {900, 70}});
  r->finished(job, 0, r.now());
  EXPECT_EQ(rig::ranges_of(r.finish_jobs(), kind::compare), 75U);
  EXPECT_FALSE(r->may_set_mark());
  r.catch_up();
  EXPECT_TRUE(r->may_set_mark());
}

}  // namespace
}  // namespace blixard::replication
