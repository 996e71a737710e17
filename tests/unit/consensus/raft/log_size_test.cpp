// Claims about what follows from the size of the log: a snapshot is due when the log is as large as
// the state, and what stays of the log behind it serves whoever is late, within a bound.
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

TEST(log_retention, who_gets_a_snapshot_or_catches_up_finds_what_follows_and_nobody_else_counts) {
  constexpr log_retention keep{.always = 100, .most = 5000};
  const auto first = [&](std::vector<peer_status> peers) {
    return first_to_keep(log_index{10'000}, peers, keep).value();
  };
  using enum progress_state;
  EXPECT_EQ(first({}), 9901u);
  EXPECT_EQ(first({peer(2, replicate, 9990)}), 9901u);
  EXPECT_EQ(first({peer(2, replicate, 8000)}), 8001u);
  EXPECT_EQ(first({peer(2, snapshot, 0, true, 7000)}), 7001u);
  EXPECT_EQ(first({peer(2, snapshot, 0, false, 7000)}), 7001u) << "it may be restarting";
  EXPECT_EQ(first({peer(2, replicate, 8000, false)}), 9901u) << "nobody knows when it is back";
  EXPECT_EQ(first({peer(2, probe, 0)}), 9901u) << "nothing is known about its log";
  EXPECT_EQ(first({peer(2, probe, 8000)}), 8001u);
  EXPECT_EQ(first({peer(2, replicate, 10)}), 5001u) << "bounded";
  EXPECT_EQ(first({peer(2, snapshot, 0, true, 10)}), 5001u) << "bounded";
  EXPECT_EQ(first_to_keep(log_index{50}, {}, keep).value(), 1u);
}

TEST(log_growth, a_snapshot_is_due_when_the_log_behind_it_is_as_large_as_the_state) {
  log_growth g{100, 0};
  g.add(99);
  EXPECT_FALSE(g.is_too_much());
  g.add(1);
  EXPECT_TRUE(g.is_too_much());
  g.snapshot_begins();
  g.add(60);  // while it is written
  g.snapshot_ends(300);
  g.add(239);
  EXPECT_FALSE(g.is_too_much());
  g.add(1);
  EXPECT_TRUE(g.is_too_much());
  g.snapshot_begins();
  g.snapshot_failed();
  EXPECT_FALSE(g.is_too_much()) << "tried again after as much again";
  g.add(300);
  EXPECT_TRUE(g.is_too_much());
}

TEST(log_meter, knows_from_where_on_the_log_fits_a_number_of_bytes) {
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

TEST(log_meter, entries_that_take_the_place_of_others_do_not_lose_its_order) {
  log_meter m;
  for (std::uint64_t i = 1; i <= 1000; ++i) m.appended(log_index{i}, 100);
  for (std::uint64_t i = 500; i <= 2000; ++i) m.appended(log_index{i}, 100);
  const auto from = m.reach(50'000).value();
  EXPECT_GE(from, 1501u);
  EXPECT_LE(from, 1501u + 512);
}

slice part(const ref<buffer>& b, std::size_t from, std::size_t size) {
  return {b, b->data() + from, size};
}

TEST(payload_meter, a_buffer_counts_in_full_with_its_first_payload_and_then_no_more) {
  payload_meter m;
  const auto a = buffer::make(1000);
  const auto b = buffer::make(5000);
  EXPECT_EQ(m.added_by(part(a, 0, 10)), 1000u);
  EXPECT_EQ(m.added_by(part(a, 10, 10)), 0u);
  EXPECT_EQ(m.added_by(part(a, 900, 100)), 0u) << "whatever lies between them";
  EXPECT_EQ(m.added_by(part(b, 4000, 1)), 5000u);
  EXPECT_EQ(m.added_by(part(b, 4001, 1)), 0u);
}

TEST(payload_meter, a_payload_in_a_buffer_of_its_own_counts_what_it_is) {
  payload_meter m;
  for (int i = 0; i < 3; ++i) EXPECT_EQ(m.added_by(slice::copy_of("twelve bytes")), 12u);
  EXPECT_EQ(m.added_by(slice{}), 0u);
}

// Where much and little arrive by turns, the log seemed to fill a megabyte each time: a member that
// was a little late got a snapshot instead of the log.
TEST(payload_meter, a_buffer_goes_on_behind_payloads_in_buffers_of_their_own) {
  payload_meter m;
  const auto a = buffer::make(1000);
  EXPECT_EQ(m.added_by(part(a, 0, 10)), 1000u);
  EXPECT_EQ(m.added_by(slice::copy_of("twelve bytes")), 12u);
  EXPECT_EQ(m.added_by(part(a, 10, 10)), 0u);
}

TEST(payload_meter, a_buffer_that_is_filled_anew_counts_anew) {
  payload_meter m;
  const auto a = buffer::make(1000);
  EXPECT_EQ(m.added_by(part(a, 500, 10)), 1000u);
  EXPECT_EQ(m.added_by(part(a, 0, 10)), 1000u);
}

}  // namespace
}  // namespace blixard::raft
