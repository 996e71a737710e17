// Copies of disks that no VM has: made of what is good here, and of nothing else.
#include "runtime/disks/io/detached_replicator.hpp"

#include <gtest/gtest.h>

#include <condition_variable>
#include <mutex>

#include "runtime/disks/io/replica_file.hpp"
#include "runtime/disks/io/stamp.hpp"
#include "tests/unit/disks/remote_node.hpp"

namespace blixard::disks {
namespace {

using namespace test;
using namespace std::chrono_literals;
using word = replication::stamp::word;

constexpr std::uint64_t detached_bytes = 4 * limits::MiB;
constexpr std::uint64_t generation = 7;

struct detached : ::testing::Test {
  enum class end : std::uint8_t { none, done, unfit };

  const directory here;
  const directory there;
  far_node node{node_id{2}, there.path()};
  detached_replicator::task task{"default/old", disk_uuid, generation, node_id{2}, node.address()};

  /// A disk here that says so of itself.
  void write(std::string_view text, const replication::stamp& mark) const {
    const auto file = replica_file::open(here.path(), disk_uuid, detached_bytes, "{}");
    ASSERT_TRUE(file) << file.error().message;
    ASSERT_TRUE(file->write(0, std::as_bytes(std::span{text})));
    if (mark.is == word::none) return;
    ASSERT_TRUE(write_stamp(file->directory(), mark));
  }
  /// As `cp` and `mv` put a file back.
  void put_back() const {
    const auto path = data_in(here);
    std::filesystem::copy_file(path, path + ".backup");
    std::filesystem::rename(path + ".backup", path);
  }
  /// What comes first of a task.
  end copy() {
    std::mutex mutex;
    std::condition_variable changed;
    auto seen = end::none;
    const auto tell = [&](end what) {
      const std::scoped_lock lock{mutex};
      if (seen == end::none) seen = what;
      changed.notify_all();
    };
    detached_replicator all{{.data_dir = here.path(),
                             .self = node_id{1},
                             .tls = {},
                             .done = [&](const auto&) { tell(end::done); },
                             .unfit = [&](const auto&) { tell(end::unfit); },
                             .note = [](const std::string&) {},
                             .again = 10ms}};
    all.set(cluster, {task});
    std::unique_lock lock{mutex};
    changed.wait_for(lock, 60s, [&] { return seen != end::none; });
    lock.unlock();
    all.stop();
    return seen;
  }
  replication::stamp mark_here() const { return read_stamp(directory_of(here.path(), disk_uuid)); }
  replication::stamp mark_there() const {
    return read_stamp(directory_of(there.path(), disk_uuid));
  }
};

TEST_F(detached, a_copy_has_all_and_says_the_same_of_itself) {
  const replication::stamp mark{5, word::whole};
  write("all of it", mark);
  task.stamp = 5;
  ASSERT_EQ(copy(), end::done);
  EXPECT_TRUE(content(data_in(there)) == content(data_in(here)));
  EXPECT_EQ(mark_there(), mark);
}

TEST_F(detached, one_of_which_nobody_has_ever_said_anything_is_good) {
  write("all of it", {});
  ASSERT_EQ(copy(), end::done);
  EXPECT_EQ(mark_there(), (replication::stamp{generation, word::whole}));
  EXPECT_EQ(mark_here(), mark_there());
}

TEST_F(detached, a_disk_that_was_put_back_from_a_backup_is_not_copied_nor_called_good) {
  write("of yesterday", {5, word::whole});
  put_back();
  task.stamp = 5;
  EXPECT_EQ(copy(), end::unfit);
  EXPECT_EQ(mark_here(), (replication::stamp{5, word::returned}));
  EXPECT_FALSE(std::filesystem::exists(data_in(there)));
}

TEST_F(detached, a_disk_that_is_older_or_a_mixture_or_gone_is_not_copied) {
  task.stamp = 5;
  EXPECT_EQ(copy(), end::unfit) << "gone";
  write("older", {4, word::whole});
  EXPECT_EQ(copy(), end::unfit) << "older";
  write("both", {6, word::mixture});
  EXPECT_EQ(copy(), end::unfit) << "a mixture";
  EXPECT_FALSE(std::filesystem::exists(data_in(there)));
}

TEST_F(detached, where_no_copy_is_to_be_made_the_disk_is_looked_at_alone) {
  write("of today", {5, word::whole});
  task.to = {};
  task.stamp = 5;
  EXPECT_EQ(copy(), end::done);
  put_back();
  EXPECT_EQ(copy(), end::unfit);
  EXPECT_FALSE(std::filesystem::exists(data_in(there)));
}

TEST_F(detached, a_disk_that_was_never_used_is_made_and_copied) {
  task.fresh_bytes = detached_bytes;
  ASSERT_EQ(copy(), end::done);
  for (const auto* at : {&here, &there})
    EXPECT_EQ(std::filesystem::file_size(data_in(*at)), detached_bytes);
  EXPECT_EQ(mark_there().is, word::whole);
}

}  // namespace
}  // namespace blixard::disks
