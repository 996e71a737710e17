// Tests the store's fault points on the real file system, in a program that has them compiled in.
// Whatever a fault point does, everything acknowledged before it must be recovered at the next
// start.
#include <unistd.h>

#include <cstdlib>
#include <filesystem>

#include "runtime/base/faults/fault.hpp"
#include "tests/unit/consensus/storage/support.hpp"

namespace blixard::storage::test {
namespace {

static_assert(fault::compiled_in);

class fault_points : public testing::Test {
 protected:
  fault_points() {
    GTEST_FLAG_SET(death_test_style, "fast");
    std::string pattern = (std::filesystem::temp_directory_path() / "blixard-XXXXXX").string();
    path_ = ::mkdtemp(pattern.data());
  }
  ~fault_points() override {
    (void)fault::arm("", 0);
    std::filesystem::remove_all(path_);
  }
  [[nodiscard]] store::opened start() {
    auto opened = store::open(fs_, path_, options(64 * 1024));
    EXPECT_TRUE(opened) << opened.error().message;
    return std::move(*opened);
  }
  /// Reaches every fault point by writing entries, a vote, a local snapshot and a peer's snapshot.
  static bool run_workload(store& disk) {
    const auto entries = make_entries(11, 20, 2, 300);
    const persist_batch first{persist_seq{2}, nullptr, entries, hard(2, 3, 15), true};
    if (!disk.write({&first, 1}) || !disk.sync()) return false;
    if (!disk.save_snapshot(make_snapshot(15, 2))) return false;
    const auto snap = make_snapshot(100, 2);
    const persist_batch second{persist_seq{3}, &snap, {}, hard(2, 3, 100), true};
    return disk.write({&second, 1}) && disk.sync();
  }
  void seed() {
    auto opened = start();
    persist(*opened.disk, make_entries(1, 10, 1, 300), hard(1, 1, 8));
  }
  /// Expects everything that seed() synced, and nothing else but data written by run_workload().
  void expect_intact(const std::string& after) {
    (void)fault::arm("", 0);
    const auto opened = start();
    ASSERT_FALSE(opened.found.corrupt) << after << ": " << opened.found.corrupt->what;
    EXPECT_GE(opened.found.last_index, log_index{10}) << after;
    EXPECT_GE(opened.found.hard.term, blixard::term{1}) << after;
    if (opened.found.snap.empty())
      EXPECT_EQ(opened.found.entries[9], make_entry(10, 1, 300)) << after;
    else
      EXPECT_EQ(opened.found.snap, make_snapshot(opened.found.snap.index.value(), 2)) << after;
  }

  posix_file_system fs_;
  std::string path_;
};

constexpr const char* points[] = {"wal.before_write",   "wal.after_write",   "wal.sync",
                                  "wal.after_sync",     "meta.before_write", "meta.after_sync",
                                  "snap.before_rename", "snap.after_rename", "snap.write",
                                  "snap.install"};

TEST_F(fault_points, a_crash_at_each_point_loses_nothing_that_was_acknowledged) {
  for (const std::string point : points) {
    std::filesystem::remove_all(path_);
    seed();
    EXPECT_EXIT(
        {
          (void)fault::arm(point + "=crash", 1);
          auto opened = start();
          (void)run_workload(*opened.disk);
          ::_exit(1);
        },
        testing::ExitedWithCode(137), "")
        << point;
    expect_intact(point);
  }
}

TEST_F(fault_points, an_error_at_each_point_is_reported_and_loses_nothing) {
  for (const std::string point : points) {
    // no operation can fail at these points
    if (point == "wal.after_sync" || point == "meta.after_sync") continue;
    std::filesystem::remove_all(path_);
    seed();
    {
      auto opened = start();
      ASSERT_TRUE(fault::arm(point + "=error:EIO", 1));
      EXPECT_FALSE(run_workload(*opened.disk)) << point;
    }
    expect_intact(point);
  }
}

TEST_F(fault_points, a_short_write_of_any_length_is_a_torn_tail) {
  for (std::size_t bytes = 0; bytes < 3480; bytes += 97) {
    std::filesystem::remove_all(path_);
    seed();
    {
      auto opened = start();
      ASSERT_TRUE(fault::arm("wal.before_write=short:" + std::to_string(bytes), 1));
      EXPECT_FALSE(run_workload(*opened.disk));
    }
    expect_intact(std::to_string(bytes) + " bytes");
  }
}

}  // namespace
}  // namespace blixard::storage::test
