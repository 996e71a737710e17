// Tests how the log recovers from a full disk, whether the log itself or other files filled it.
#include "messages/limits.hpp"
#include "runtime/consensus/storage/reserve.hpp"
#include "runtime/consensus/storage/write_queue.hpp"
#include "tests/unit/consensus/storage/support.hpp"

namespace blixard::storage::test {
namespace {

sim_disk small_disk() {
  sim_disk disk;
  disk.set_faults({.capacity_bytes = 300'000});
  return disk;
}

store_options with_reserve() {
  auto with = options(4096);
  with.reserve_bytes = 4 * limits::MiB;
  return with;
}

/// Writes one entry. Returns false if the disk is full.
bool write(store& disk, std::uint64_t index) {
  const auto entries = make_entries(index, index, 1, 500);
  const persist_batch batch{persist_seq{index}, nullptr, entries, {}, true};
  const auto written = disk.write({&batch, 1});
  if (!written) {
    EXPECT_EQ(written.error().code, storage_errc::no_space);
    return false;
  }
  EXPECT_TRUE(disk.sync());
  while (disk.prepare().value_or(false)) {
  }
  return true;
}

TEST(space, timely_snapshots_keep_the_log_from_filling_the_disk) {
  auto disk = small_disk();
  auto [store, found] = open(disk, with_reserve());
  std::size_t snapshots = 0;
  for (std::uint64_t i = 1; i <= 5000; ++i) {
    ASSERT_TRUE(write(*store, i)) << i;
    ASSERT_FALSE(store->space_state().full);
    if (!store->space_state().wants_snapshot) continue;
    ++snapshots;
    ASSERT_TRUE(store->save_snapshot(make_snapshot(i, 1, 1000)));
    ASSERT_TRUE(store->compact(log_index{1}))
        << "on a nearly full disk, compaction ignores the request to keep more";
    ASSERT_TRUE(write(*store, ++i));
    ASSERT_FALSE(store->space_state().wants_snapshot);
  }
  EXPECT_LT(snapshots, 20U);
  disk.crash_keeping_first(0);
  const auto after = store::examine(disk, dir);
  ASSERT_FALSE(after->corrupt) << after->corrupt->what;
  EXPECT_GE(after->last_index, log_index{5000});
}

TEST(space, a_log_that_filled_the_disk_resumes_after_a_snapshot_in_the_reserve) {
  auto disk = small_disk();
  auto [store, found] = open(disk, with_reserve());
  std::uint64_t next = 1;
  while (write(*store, next)) ++next;
  EXPECT_TRUE(store->space_state().full);
  EXPECT_TRUE(store->space_state().wants_snapshot);
  EXPECT_FALSE(write(*store, next)) << "the reserve is for the snapshot only";
  const auto own = make_snapshot(next, 1, 1000);
  const std::vector<entry> following = make_entries(next + 1, next + 3, 1, 500);
  const persist_batch batch{persist_seq{next}, &own, following, {}, true};
  ASSERT_TRUE(store->write({&batch, 1}));
  ASSERT_TRUE(store->sync());
  ASSERT_TRUE(write(*store, next + 4));
  EXPECT_FALSE(store->space_state().full);
  EXPECT_GT(disk.content(std::string{dir} + "/reserve").size(), 10'000U)
      << "the reserve is restored";
  disk.crash_keeping_first(0);
  const auto after = store::examine(disk, dir);
  ASSERT_FALSE(after->corrupt) << after->corrupt->what;
  EXPECT_EQ(after->snap, own);
  EXPECT_EQ(after->last_index, log_index{next + 4});
}

TEST(space, a_snapshot_may_use_the_reserve_before_the_log_runs_out_of_space) {
  auto disk = small_disk();
  auto [store, found] = open(disk, with_reserve());
  ASSERT_TRUE(write(*store, 1));
  disk.set_faults({.capacity_bytes = disk.used()});
  EXPECT_FALSE(store->space_state().full);
  const auto own = make_snapshot(1, 1, 1000);
  EXPECT_FALSE(store->save_snapshot(own));
  EXPECT_TRUE(store->free_reserve_for(own));
  EXPECT_TRUE(store->save_snapshot(own));
  EXPECT_FALSE(store->free_reserve_for(own)) << "the reserve is already used";
}

TEST(space, starting_on_a_full_disk_uses_the_reserve) {
  auto disk = small_disk();
  {
    auto [store, found] = open(disk, with_reserve());
    ASSERT_TRUE(write(*store, 1));
  }
  disk.kill_process();
  disk.set_faults({.capacity_bytes = disk.used()});
  auto [store, found] = open(disk, with_reserve());
  EXPECT_EQ(found.last_index, log_index{1});
}

TEST(space, the_reserve_grows_if_twice_the_increase_is_free_and_survives_a_restart) {
  sim_disk disk;
  ASSERT_TRUE(disk.make_dir(dir));
  {
    reserve r(disk, dir);
    r.grow_to(1000, 1999);
    EXPECT_EQ(r.size(), 0U);
    r.grow_to(1000, 2000);
    EXPECT_EQ(r.size(), 1000U);
    r.grow_to(1500, 999);
    EXPECT_EQ(r.size(), 1000U);
    r.grow_to(1500, 1000);
  }
  reserve r(disk, dir);
  EXPECT_EQ(r.size(), 1500U);
  r.release();
  EXPECT_EQ(r.size(), 0U);
  EXPECT_EQ(disk.used(), 0U);
}

struct waiting_write {
  std::vector<entry> entries;
  std::optional<blixard::snapshot> snap;
  std::optional<hard_state> hard;
};

TEST(space, pending_writes_keep_only_the_entries_after_a_snapshot) {
  const auto indexes = [](const std::vector<waiting_write>& writes) {
    std::string out;
    for (const auto& w : writes) {
      for (const auto& e : w.entries) out += to_string(e.index) + "t" + to_string(e.term) + " ";
      out += "| ";
    }
    return out;
  };
  struct {
    std::vector<waiting_write> writes;
    std::uint64_t covered;
    const char* left;
  } rows[] = {
      {{{make_entries(5, 7, 1)}, {}, {make_entries(8, 9, 1)}}, 4, "5t1 6t1 7t1 | | 8t1 9t1 | "},
      {{{make_entries(5, 7, 1)}, {make_entries(8, 9, 1)}}, 6, "7t1 | 8t1 9t1 | "},
      {{{make_entries(5, 7, 1)}, {make_entries(8, 9, 1)}}, 9, "| | "},
      // The second write replaces entries 6 and 7 of the first, and the third replaces entry 8.
      {{{make_entries(5, 7, 1)}, {make_entries(6, 8, 2)}, {make_entries(8, 8, 3)}},
       6,
       "| 7t2 8t2 | 8t3 | "},
      {{{make_entries(5, 9, 1)}, {make_entries(6, 6, 2)}}, 6, "| | "},
  };
  for (auto& row : rows) {
    drop_covered_entries(row.writes, log_index{row.covered});
    EXPECT_EQ(indexes(row.writes), row.left);
  }
}

// The peer's snapshot does not fit either, and the node is stopped. The commit index that came with
// the omitted entries must not be applied to the old entries that they would have replaced.
TEST(space, entries_omitted_for_a_peers_snapshot_commit_nothing_until_it_is_stored) {
  sim_disk disk;
  std::vector<waiting_write> writes{{make_entries(5, 90, 2, 60'000), {}, hard(2, 2, 50)},
                                    {{}, make_snapshot(100, 2, 50'000), {}},
                                    {make_entries(101, 102, 2), {}, {}}};
  const auto write_all = [&writes](store& to) {
    std::vector<persist_batch> batches;
    batches.reserve(writes.size());
    for (const auto& w : writes)
      batches.push_back({persist_seq{3}, w.snap ? &*w.snap : nullptr, w.entries, w.hard, true});
    return to.write(batches).has_value();
  };
  {
    auto [store, found] = open(disk);
    persist(*store, make_entries(1, 60, 1), hard(1, 1, 4));
    persist(*store, {}, hard(2, 2, 4));
    disk.set_faults({.capacity_bytes = disk.used()});
    ASSERT_FALSE(write_all(*store));
    drop_entries_before_snapshot(writes);
    EXPECT_EQ(writes[0].entries.size() + writes[1].entries.size(), 0U);
    ASSERT_FALSE(write_all(*store));
    ASSERT_TRUE(store->flush_hint());
  }
  disk.kill_process();
  disk.set_faults({});
  auto [store, found] = open(disk);
  EXPECT_EQ(found.hard, (hard(2, 2, 4)));
  ASSERT_TRUE(write_all(*store));
  ASSERT_TRUE(store->sync());
  disk.crash_keeping_first(0);
  const auto after = store::examine(disk, dir);
  EXPECT_EQ(after->snap.index, log_index{100});
  EXPECT_EQ(after->last_index, log_index{102});
  EXPECT_EQ(after->hard.term, term{2});
}

// Part of a refused write reached the next segment, whose header records where the current segment
// ends. A later write must not be placed past that end, even if it would fit.
TEST(space, entries_written_after_a_refused_segment_are_recovered) {
  sim_disk disk;
  const auto few = make_entries(61, 61, 1);
  {
    auto [store, found] = open(disk);
    persist(*store, make_entries(1, 60, 1), hard(1, 1, 60));
    disk.set_faults({.capacity_bytes = disk.used() + 2000});
    const auto many = make_entries(61, 160, 1, 100);  // more than fits in this segment
    const persist_batch refused{persist_seq{3}, nullptr, many, {}, true};
    ASSERT_FALSE(store->write({&refused, 1}));
    const persist_batch taken{persist_seq{3}, nullptr, few, {}, true};
    ASSERT_TRUE(store->write({&taken, 1}));
    ASSERT_TRUE(store->sync());
  }
  disk.kill_process();
  disk.set_faults({});
  auto [store, found] = open(disk);
  ASSERT_EQ(found.last_index, log_index{61});
  EXPECT_EQ(found.entries.back().data.text(), few.back().data.text());
  EXPECT_FALSE(found.corrupt);
}

// If zeros were written after a partial header from a refused write, it would become a valid
// header, which would claim that the log ends before the entries written since.
TEST(space, a_partial_header_does_not_become_valid_when_zeros_follow) {
  for (std::uint64_t seed = 1; seed <= 200; ++seed) {
    sim_disk disk{seed};
    {
      auto [store, found] = open(disk);
      persist(*store, make_entries(1, 60, 1), hard(1, 1, 60));
      disk.set_faults({.capacity_bytes = disk.used() + 100});
      const auto many = make_entries(61, 100, 1, 100);
      const persist_batch refused{persist_seq{3}, nullptr, many, {}, true};
      ASSERT_FALSE(store->write({&refused, 1}));
    }
    disk.kill_process();
    disk.set_faults({});
    log_index last;
    {
      auto [store, found] = open(disk);
      last = found.last_index.next();
      persist(*store, make_entries(last.value(), last.value(), 1), hard(1, 1, last.value()));
      while (store->prepare().value_or(false)) {
      }
      ASSERT_TRUE(store->flush_hint());
    }
    disk.kill_process();
    auto [store, found] = open(disk);
    ASSERT_FALSE(found.corrupt) << "seed " << seed << ": " << found.corrupt->what;
    ASSERT_EQ(found.last_index, last) << "seed " << seed;
  }
}

// The snapshot used the reserve and other files took the remaining space, so the snapshot's log
// record was refused. Once there is space for that record, the log continues.
TEST(space, a_stored_snapshot_needs_no_space_when_its_write_is_retried) {
  constexpr std::uint64_t capacity = 600'000;
  auto own = make_snapshot(9, 1, 0);
  std::string noise;  // incompressible
  for (std::uint64_t z = 88172645463325252; noise.size() < 36'500;) {
    z ^= z << 13U, z ^= z >> 7U, z ^= z << 17U;
    noise.push_back(static_cast<char>(z >> 32U));
  }
  own.data = slice::copy_of(noise);
  const persist_batch both[] = {{persist_seq{2}, &own, {}, {}, true},
                                {persist_seq{2}, nullptr, {}, {}, true}};
  int without_a_mark = 0;
  for (std::uint64_t seed = 1; seed <= 100; ++seed) {
    sim_disk disk{seed};
    const auto set_used_by_others = [&disk](std::uint64_t bytes) {
      // Padding would leave room for the record.
      disk.set_faults({.pads_appends = false, .capacity_bytes = capacity, .taken_bytes = bytes});
    };
    set_used_by_others(0);
    auto [store, found] = open(disk, with_reserve());
    persist(*store, make_entries(1, 1, 1, 500), hard(1, 0, 0));  // prepares no further segment
    set_used_by_others(capacity - disk.used());
    const auto many = make_entries(2, 9, 1, 500);  // more than fits in this segment
    const persist_batch refused{persist_seq{2}, nullptr, many, {}, true};
    ASSERT_FALSE(store->write({&refused, 1}));
    const auto reserved = disk.content("data/reserve").size();
    set_used_by_others(capacity - disk.used() + reserved - noise.size() - 200);
    if (store->write(both)) continue;  // the refused write had allocated enough space
    ++without_a_mark;
    ASSERT_EQ(store->latest_snapshot()->index, log_index{9});
    set_used_by_others(capacity - disk.used() - 20'000);
    EXPECT_TRUE(store->write(both)) << "seed " << seed;
  }
  EXPECT_GT(without_a_mark, 5);
}

}  // namespace
}  // namespace blixard::storage::test
