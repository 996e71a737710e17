// Tests the replication of detached disks (disks that no running VM has open). A new replica is
// created only from a local replica that is in sync.
#include "runtime/disks/io/detached_replicator.hpp"

#include <gtest/gtest.h>

#include <condition_variable>
#include <mutex>

#include "runtime/base/os/system.hpp"
#include "runtime/disks/files/checksums.hpp"
#include "runtime/disks/files/replica_file.hpp"
#include "runtime/disks/files/saved_blocks.hpp"
#include "runtime/disks/files/stamp.hpp"
#include "runtime/disks/files/stored_checksums.hpp"
#include "tests/unit/disks/remote_node.hpp"

namespace blixard::disks {
namespace {

using namespace test;
using namespace std::chrono_literals;
using condition = replication::stamp::condition;

constexpr std::uint64_t detached_bytes = 4 * limits::MiB;
constexpr std::uint64_t generation = 7;

struct detached : ::testing::Test {
  enum class outcome : std::uint8_t { none, done, unfit };

  const directory local;
  const directory remote;
  remote_node node{node_id{2}, remote.path()};
  detached_replicator::task task{"default/old", disk_uuid, generation, node_id{2}, node.address()};

  replication::idle_progress last_progress;

  /// Creates the local replica with the given content and stamp.
  void write(std::string_view text, const replication::stamp& mark) const {
    const auto file = replica_file::open(local.path(), disk_uuid, detached_bytes, "{}");
    ASSERT_TRUE(file) << file.error().message;
    ASSERT_TRUE(file->write(0, std::as_bytes(std::span{text})));
    if (mark.status == condition::none) return;
    ASSERT_TRUE(write_stamp(file->directory(), mark));
  }
  /// Runs the task and returns the first outcome that it reports.
  outcome replicate() {
    std::mutex mutex;
    std::condition_variable changed;
    auto seen = outcome::none;
    const auto record = [&](outcome what) {
      const std::scoped_lock lock{mutex};
      if (seen == outcome::none) seen = what;
      changed.notify_all();
    };
    detached_replicator all{{.data_dir = local.path(),
                             .self = node_id{1},
                             .tls = {},
                             .done = [&](const auto&) { record(outcome::done); },
                             .unfit = [&](const auto&) { record(outcome::unfit); },
                             .again = 10ms,
                             .progress =
                                 [this](auto&, auto& now) {
                                   if (!now.result) last_progress = now;
                                 }}};
    all.set(cluster, {task});
    std::unique_lock lock{mutex};
    changed.wait_for(lock, 60s, [&] { return seen != outcome::none; });
    lock.unlock();
    all.stop();
    return seen;
  }
  replication::stamp local_stamp() const {
    return read_stamp(directory_of(local.path(), disk_uuid)).value();
  }
  replication::stamp remote_stamp() const {
    return read_stamp(directory_of(remote.path(), disk_uuid)).value();
  }
};

TEST_F(detached, the_new_replica_has_the_same_data_and_stamp) {
  const replication::stamp mark{5, condition::complete};
  write("all of it", mark);
  task.stamp = 5;
  ASSERT_EQ(replicate(), outcome::done);
  EXPECT_TRUE(content(data_in(remote)) == content(data_in(local)));
  EXPECT_EQ(remote_stamp(), mark);
}

TEST_F(detached, only_the_changes_since_a_common_mark_are_compared) {
  constexpr std::uint64_t unrecorded_at = limits::MiB;
  for (const auto* dir : {&local, &remote}) {
    const auto file = replica_file::open(dir->path(), disk_uuid, detached_bytes, "{}");
    const std::string own = dir == &local ? "local" : "remote";
    ASSERT_TRUE(file->write(unrecorded_at, std::as_bytes(std::span{own})));
    file->changes().set_mark(42);
    ASSERT_TRUE(file->write(dir == &local ? 0 : 2 * limits::MiB, std::as_bytes(std::span{own})));
    for (int n = 0; n < 3; ++n) file->changes().checkpoint();  // until no intent is left
    ASSERT_TRUE(write_stamp(file->directory(), {5, condition::complete}));
  }
  ASSERT_EQ(replicate(), outcome::done);
  auto copy = content(data_in(remote));
  EXPECT_EQ(copy.substr(unrecorded_at, 6), "remote");
  copy.replace(unrecorded_at, 6, std::string_view{"local\0", 6});
  EXPECT_TRUE(copy == content(data_in(local)));

  ASSERT_TRUE(write_file(directory_of(remote.path(), disk_uuid) + "/changes", "garbage", false));
  ASSERT_EQ(replicate(), outcome::done);
  EXPECT_TRUE(content(data_in(remote)) == content(data_in(local)));
  EXPECT_EQ(last_progress.discarded_map, "it is damaged");
}

TEST_F(detached, the_target_saves_its_version_of_a_block_that_is_damaged_in_the_source) {
  const std::string intact(range_bytes, 'g');
  auto damaged_here = intact;
  auto damaged_there = intact;
  damaged_here.front() = damaged_there.back() = 'r';
  for (const auto* dir : {&local, &remote}) {
    const auto file = replica_file::open(dir->path(), disk_uuid, detached_bytes, "{}");
    ASSERT_TRUE(
        file->write(0, std::as_bytes(std::span{dir == &local ? damaged_here : damaged_there})));
    file->changes().keep(42, 0);
    for (int n = 0; n < 3; ++n) file->changes().checkpoint();  // until no intent is left
    checksum_list list{file->directory(), 42};
    list.add(0, 1, block_sum_of(std::as_bytes(std::span{intact})));
    list.keep();
    ASSERT_TRUE(write_stamp(file->directory(), {5, condition::complete}));
  }
  ASSERT_EQ(replicate(), outcome::done);
  EXPECT_TRUE(content(data_in(remote)).starts_with(damaged_here));
  const auto there = directory_of(remote.path(), disk_uuid);
  const auto saved = saved_sets_in(there);
  ASSERT_EQ(saved.size(), 1U);
  EXPECT_TRUE(content(there + "/" + saved.front().name).starts_with(damaged_there));
}

TEST_F(detached, a_disk_that_never_had_a_stamp_counts_as_in_sync) {
  write("all of it", {});
  ASSERT_EQ(replicate(), outcome::done);
  EXPECT_EQ(remote_stamp(), (replication::stamp{generation, condition::complete}));
  EXPECT_EQ(local_stamp(), remote_stamp());
}

TEST_F(detached, a_disk_restored_from_a_backup_is_neither_replicated_nor_marked_in_sync) {
  write("of yesterday", {5, condition::complete});
  replace_with_copy(data_in(local));
  task.stamp = 5;
  EXPECT_EQ(replicate(), outcome::unfit);
  EXPECT_EQ(local_stamp(), (replication::stamp{5, condition::restored}));
  EXPECT_FALSE(std::filesystem::exists(data_in(remote)));
}

TEST_F(detached, an_outdated_inconsistent_or_missing_disk_is_not_replicated) {
  task.stamp = 5;
  EXPECT_EQ(replicate(), outcome::unfit) << "missing";
  write("older", {4, condition::complete});
  EXPECT_EQ(replicate(), outcome::unfit) << "outdated";
  write("both", {6, condition::inconsistent});
  EXPECT_EQ(replicate(), outcome::unfit) << "inconsistent";
  EXPECT_FALSE(std::filesystem::exists(data_in(remote)));
}

TEST_F(detached, a_task_without_a_target_only_checks_the_local_disk) {
  write("of today", {5, condition::complete});
  task.to = {};
  task.stamp = 5;
  EXPECT_EQ(replicate(), outcome::done);
  replace_with_copy(data_in(local));
  EXPECT_EQ(replicate(), outcome::unfit);
  EXPECT_FALSE(std::filesystem::exists(data_in(remote)));
}

TEST_F(detached, a_disk_that_was_never_used_is_created_and_replicated) {
  task.fresh_bytes = detached_bytes;
  ASSERT_EQ(replicate(), outcome::done);
  for (const auto* at : {&local, &remote})
    EXPECT_EQ(std::filesystem::file_size(data_in(*at)), detached_bytes);
  EXPECT_EQ(remote_stamp().status, condition::complete);
}

}  // namespace
}  // namespace blixard::disks
