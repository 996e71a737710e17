// Tests of the WAL actor, on a simulated disk.
#include "actors/raft/wal.hpp"

#include <gtest/gtest.h>

#include "runtime/consensus/storage/sim_disk.hpp"
#include "runtime/net/io/loop.hpp"
#include "tests/actors/stubs.hpp"

namespace blixard::actors::test {
namespace {

entry make_entry(std::uint64_t index) {
  return {.term = term{1}, .index = log_index{index}, .data = slice::copy_of("command")};
}

/// State that must outlive the actor, which `member_environment` stops in its destructor.
struct wal_backing {
  storage::sim_disk disk;
  int fatal_code = 0;
  int file_writer_answers = 0;
};

struct wal_node : wal_backing, member_environment {
  explicit wal_node(std::size_t segment_bytes = 1 << 20, std::uint64_t reserve_bytes = 0) {
    to.raft = system.spawn<raft_stub>(seen);
    auto opened = storage::store::open(disk, "data",
                                       {.owner = {node_id{1}, cluster_id{7}},
                                        .segment_bytes = segment_bytes,
                                        .reserve_bytes = reserve_bytes});
    EXPECT_TRUE(opened.has_value());
    to.wal = system.spawn<wal>(static_cast<host*>(nullptr), to, info, std::move(opened->disk),
                               [this](int code, const std::string&) { fatal_code = code; });
  }
  void wait(std::chrono::nanoseconds time) {
    dynamic_cast<caf::scheduler::test_coordinator&>(system.scheduler()).advance_time(time);
    run();
  }
  void persist(std::uint64_t seq, std::uint64_t index, std::uint64_t asked_ns = 0) {
    persist_request p{.seq = persist_seq{seq}, .asked_ns = asked_ns};
    p.entries.push_back(make_entry(index));
    p.hard = hard_state{term{1}, node_id{1}, log_index{}};
    caf::anon_send(to.wal, std::move(p));
  }
  /// Stores a snapshot as the encoder does: the actor that created the snapshot also writes the
  /// file.
  void store(snapshot snap) {
    const auto files = [](caf::event_based_actor*, wal_node* node) -> caf::behavior {
      return {[node](const write_snapshot_file& f) {
        ++node->file_writer_answers;
        if (!f.write_job) return;
        f.write_job->fill();
        caf::anon_send(node->to.wal, snapshot_file_written{f.write_job});
      }};
    };
    const auto file_writer = system.spawn(files, this);
    caf::anon_send(to.wal, store_snapshot{std::move(snap), file_writer});
    run();
  }
  /// Appends until the disk is full. Returns the index (and sequence number) of the entry that did
  /// not fit.
  std::uint64_t fill_the_disk() {
    disk.set_faults({.capacity_bytes = 300'000});
    std::uint64_t next = 0;
    while (next < 10'000 && (seen.disk_full.empty() || !seen.disk_full.back())) {
      ++next;
      persist(next, next);
      run();
    }
    EXPECT_LT(next, 10'000u);
    return next;
  }
};

snapshot make_snapshot(std::uint64_t index) {
  return {.index = log_index{index},
          .term = term{1},
          .conf = {.voters = {node_id{1}}},
          .data = slice::copy_of("state")};
}

TEST(wal_actor, queued_requests_share_one_sync_and_are_acknowledged_together) {
  wal_node n;
  for (std::uint64_t i = 1; i <= 50; ++i) n.persist(i, i);
  n.run();
  ASSERT_EQ(n.seen.acknowledged.size(), 1u);
  EXPECT_EQ(n.seen.acknowledged.front().seq, persist_seq{50});
}

TEST(wal_actor, counts_the_syncs_that_each_entry_waits_for) {
  wal_node n;
  const auto waits = [&] {
    const auto text = n.info.registry->text("blixard_wal_sync_waits_total");
    return std::stod(text.substr(text.rfind(' ')));
  };
  n.persist(1, 1, net::monotonic_ns());
  n.run();
  EXPECT_EQ(waits(), 1);
  n.persist(2, 2, net::monotonic_ns());
  n.persist(3, 3, net::monotonic_ns());
  n.run();
  EXPECT_EQ(waits(), 3) << "no sync was running";
  n.persist(4, 4, 1);  // requested before the last sync, which did not include it
  n.run();
  EXPECT_EQ(waits(), 5);
}

TEST(wal_actor, retries_on_a_full_disk_and_acknowledges_nothing_meanwhile) {
  wal_node n;
  n.disk.fail_write(1, ENOSPC);
  n.persist(1, 1);
  n.run();
  EXPECT_EQ(n.seen.disk_full, std::vector<bool>{true});
  EXPECT_TRUE(n.seen.acknowledged.empty());
  n.persist(2, 2);
  n.wait(std::chrono::milliseconds(250));
  EXPECT_EQ(n.seen.disk_full, (std::vector<bool>{true, false}));
  ASSERT_EQ(n.seen.acknowledged.size(), 1u);
  EXPECT_EQ(n.seen.acknowledged.front().seq, persist_seq{2});
  EXPECT_EQ(n.fatal_code, 0);
}

TEST(wal_actor, retries_if_a_segment_cannot_be_opened) {
  wal_node n;
  n.disk.fail_write(1, EMFILE);  // simulates a failed open: the store sees the same error
  n.persist(1, 1);
  n.run();
  EXPECT_EQ(n.seen.disk_full, std::vector<bool>{true});
  EXPECT_TRUE(n.seen.acknowledged.empty());
  n.wait(std::chrono::milliseconds(250));
  EXPECT_EQ(n.seen.disk_full, (std::vector<bool>{true, false}));
  EXPECT_EQ(n.seen.acknowledged.size(), 1u);
  EXPECT_EQ(n.fatal_code, 0);
}

TEST(wal_actor, a_snapshot_is_not_stored_before_the_entries_that_it_covers) {
  wal_node n;
  n.disk.fail_write(1, ENOSPC);
  n.persist(1, 1);
  n.run();
  ASSERT_TRUE(n.seen.acknowledged.empty());
  n.store(make_snapshot(1));
  EXPECT_TRUE(n.seen.snapshots.empty());
  n.wait(std::chrono::milliseconds(250));
  EXPECT_EQ(n.seen.acknowledged.size(), 1u);
  EXPECT_EQ(n.seen.snapshots, std::vector<log_index>{log_index{1}});
}

TEST(wal_actor,
     a_log_that_fills_the_disk_is_replaced_by_a_snapshot_that_covers_the_pending_entries) {
  wal_node n(4096, 1 << 20);
  const std::uint64_t next = n.fill_the_disk();
  ASSERT_LT(n.seen.acknowledged.back().seq, persist_seq{next});
  n.store(make_snapshot(next));
  for (int i = 0; i < 3; ++i) n.wait(std::chrono::milliseconds(250));
  EXPECT_EQ(n.seen.acknowledged.back().seq, persist_seq{next});
  EXPECT_EQ(n.seen.snapshots, std::vector<log_index>{log_index{next}});
  EXPECT_EQ(n.file_writer_answers, 1) << "its thread waits for one";
  EXPECT_FALSE(n.seen.disk_full.back());
  EXPECT_EQ(n.fatal_code, 0);
}

TEST(wal_actor, a_snapshot_from_a_peer_does_not_wait_for_entries_that_do_not_fit) {
  wal_node n(4096, 1 << 20);
  const std::uint64_t next = n.fill_the_disk();
  persist_request p{.seq = persist_seq{next + 1}};
  p.snap = make_snapshot(next + 100);
  caf::anon_send(n.to.wal, std::move(p));
  n.run();
  for (int i = 0; i < 3; ++i) n.wait(std::chrono::milliseconds(250));
  EXPECT_EQ(n.seen.acknowledged.back().seq, persist_seq{next + 1});
  EXPECT_FALSE(n.seen.disk_full.back());
  EXPECT_EQ(n.fatal_code, 0);
}

TEST(wal_actor, a_snapshot_that_did_not_fit_is_stored_using_the_reserve) {
  wal_node n(1 << 20, 4 << 20);
  n.disk.set_faults({.capacity_bytes = 3 << 20});
  n.persist(1, 1);
  n.run();
  n.disk.set_faults({.capacity_bytes = n.disk.used()});
  auto write_job = std::make_shared<snapshot_write_job>();
  write_job->snap = make_snapshot(1);
  write_job->done = tl::unexpected(storage::system_error(ENOSPC, "write", "a snapshot"));
  caf::anon_send(n.to.wal, snapshot_file_written{write_job});
  n.run();
  EXPECT_EQ(n.seen.snapshots, std::vector<log_index>{log_index{1}});
}

TEST(wal_actor, a_failed_sync_is_immediately_fatal) {
  wal_node n;
  n.disk.fail_sync(1, EIO);
  n.persist(1, 1);
  n.run();
  EXPECT_EQ(n.fatal_code, 12);
  EXPECT_TRUE(n.seen.acknowledged.empty());
}

TEST(wal_actor, acknowledged_entries_survive_a_power_cut) {
  wal_node n;
  for (std::uint64_t i = 1; i <= 20; ++i) n.persist(i, i);
  n.run();
  ASSERT_FALSE(n.seen.acknowledged.empty());
  caf::anon_send_exit(n.to.wal, caf::exit_reason::kill);
  n.run();
  auto after = n.disk;
  after.crash();
  const auto again = storage::store::open(
      after, "data", {.owner = {node_id{1}, cluster_id{7}}, .segment_bytes = 1 << 20});
  ASSERT_TRUE(again.has_value());
  EXPECT_EQ(again->found.last_index, log_index{20});
}

}  // namespace
}  // namespace blixard::actors::test
