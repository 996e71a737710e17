// Tests the decisions that depend on the size of the log. A snapshot is due when the log is as
// large as the state, and compaction keeps a bounded number of entries for lagging followers.
#include "runtime/consensus/raft/log_size.hpp"

#include <gtest/gtest.h>

#include <string>

namespace blixard::raft {
namespace {

peer_status peer(std::uint64_t id, progress_state state, std::uint64_t match, bool active = true,
                 std::uint64_t pending = 0) {
  peer_status p;
  p.id = node_id{id};
  p.state = state;
  p.match = log_index{match};
  p.recent_active = active;
  p.pending_snapshot = log_index{pending};
  return p;
}

TEST(log_retention, keeps_entries_only_for_followers_that_are_catching_up_or_receiving_a_snapshot) {
  constexpr log_retention keep{.always = 100, .most = 5000};
  const auto first = [&](std::vector<peer_status> peers) {
    return first_to_keep(log_index{10'000}, peers, keep).value();
  };
  using enum progress_state;
  EXPECT_EQ(first({}), 9901u);
  EXPECT_EQ(first({peer(2, replicate, 9990)}), 9901u);
  EXPECT_EQ(first({peer(2, replicate, 8000)}), 8001u);
  EXPECT_EQ(first({peer(2, snapshot, 0, true, 7000)}), 7001u);
  EXPECT_EQ(first({peer(2, snapshot, 0, false, 7000)}), 7001u) << "the follower may be restarting";
  EXPECT_EQ(first({peer(2, replicate, 8000, false)}), 9901u)
      << "an inactive follower may be away for a long time";
  EXPECT_EQ(first({peer(2, probe, 0)}), 9901u) << "the follower's log is unknown";
  EXPECT_EQ(first({peer(2, probe, 8000)}), 8001u);
  EXPECT_EQ(first({peer(2, replicate, 10)}), 5001u) << "bounded";
  EXPECT_EQ(first({peer(2, snapshot, 0, true, 10)}), 5001u) << "bounded";
  EXPECT_EQ(first_to_keep(log_index{50}, {}, keep).value(), 1u);
}

TEST(log_growth, a_snapshot_is_due_when_the_log_since_the_last_one_is_as_large_as_the_state) {
  log_growth g{100, 0};
  g.add(99);
  EXPECT_FALSE(g.is_snapshot_due());
  g.add(1);
  EXPECT_TRUE(g.is_snapshot_due());
  g.snapshot_started();
  g.add(60);  // appended while the snapshot is being written
  g.snapshot_finished(300);
  g.add(239);
  EXPECT_FALSE(g.is_snapshot_due());
  g.add(1);
  EXPECT_TRUE(g.is_snapshot_due());
  g.snapshot_started();
  g.snapshot_failed();
  EXPECT_FALSE(g.is_snapshot_due()) << "the retry waits until the log has grown by the same amount";
  g.add(300);
  EXPECT_TRUE(g.is_snapshot_due());
}

TEST(log_meter, finds_the_index_from_which_the_log_fits_in_a_byte_limit) {
  log_meter m;
  EXPECT_EQ(m.reach(1), log_index{});
  for (std::uint64_t i = 1; i <= 10'000; ++i) m.appended(log_index{i}, 100);
  const auto from = m.reach(100'000).value();
  EXPECT_GE(from, 9001u);
  EXPECT_LE(from, 9001u + 256);
  EXPECT_EQ(m.reach(10'000'000), log_index{1});
  m.compacted(log_index{5000});
  EXPECT_LE(m.reach(10'000'000).value(), 5000u);
  EXPECT_GT(m.reach(10'000'000).value(), 4000u);
  EXPECT_GT(m.reach(0), log_index{10'000}) << "the last entry alone is too large";
}

TEST(log_meter, stays_ordered_when_entries_are_overwritten) {
  log_meter m;
  for (std::uint64_t i = 1; i <= 1000; ++i) m.appended(log_index{i}, 100);
  for (std::uint64_t i = 500; i <= 2000; ++i) m.appended(log_index{i}, 100);
  const auto from = m.reach(50'000).value();
  EXPECT_GE(from, 1501u);
  EXPECT_LE(from, 1501u + 512);
}

slice slice_of(const ref<buffer>& b, std::size_t from, std::size_t size) {
  return {b, b->data() + from, size};
}

TEST(payload_meter, a_shared_buffer_is_counted_in_full_with_its_first_payload_only) {
  payload_meter m;
  const auto a = buffer::make(1000);
  const auto b = buffer::make(5000);
  EXPECT_EQ(m.added_by(slice_of(a, 0, 10)), 1000u);
  EXPECT_EQ(m.added_by(slice_of(a, 10, 10)), 0u);
  EXPECT_EQ(m.added_by(slice_of(a, 900, 100)), 0u) << "gaps between payloads do not matter";
  EXPECT_EQ(m.added_by(slice_of(b, 4000, 1)), 5000u);
  EXPECT_EQ(m.added_by(slice_of(b, 4001, 1)), 0u);
}

TEST(payload_meter, a_payload_with_a_dedicated_buffer_counts_its_own_size) {
  payload_meter m;
  for (int i = 0; i < 3; ++i) EXPECT_EQ(m.added_by(slice::copy_of("twelve bytes")), 12u);
  EXPECT_EQ(m.added_by(slice{}), 0u);
}

// Large and small batches may alternate. If the shared buffer were counted again each time, the log
// would appear to grow by a megabyte per batch, and a slightly lagging follower would be sent a
// snapshot instead of log entries.
TEST(payload_meter, a_shared_buffer_is_not_counted_again_after_a_dedicated_one) {
  payload_meter m;
  const auto a = buffer::make(1000);
  EXPECT_EQ(m.added_by(slice_of(a, 0, 10)), 1000u);
  EXPECT_EQ(m.added_by(slice::copy_of("twelve bytes")), 12u);
  EXPECT_EQ(m.added_by(slice_of(a, 10, 10)), 0u);
}

TEST(payload_meter, a_reused_buffer_is_counted_again) {
  payload_meter m;
  const auto a = buffer::make(1000);
  EXPECT_EQ(m.added_by(slice_of(a, 500, 10)), 1000u);
  EXPECT_EQ(m.added_by(slice_of(a, 0, 10)), 1000u);
}

}  // namespace
}  // namespace blixard::raft
