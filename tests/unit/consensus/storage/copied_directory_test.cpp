// Tests that the store detects a data directory that was copied, for example restored from a backup
// (runtime/consensus/storage/file_identity.hpp). No crash may make an original look like a copy, or
// a copy look like an original.
#include <chrono>
#include <filesystem>
#include <thread>

#include "runtime/consensus/storage/bytes.hpp"
#include "runtime/consensus/storage/checksum.hpp"
#include "tests/unit/consensus/storage/support.hpp"

namespace blixard::storage::test {
namespace {

namespace fs = std::filesystem;
const std::string meta_path = std::string{dir} + "/meta";

/// A log of twenty entries, and a backup (`older_`) taken when it had ten.
class copied_directory : public testing::Test {
 protected:
  copied_directory() {
    write(1, 10);
    older_ = std::make_unique<sim_disk>(disk_);
    disk_.kill_process();
    write(11, 20);
    disk_.kill_process();
  }
  void write(std::uint64_t first, std::uint64_t last) {
    auto [store, found] = open(disk_);
    persist(*store, make_entries(first, last, 3), hard(3, 2, last));
  }

  sim_disk disk_;
  std::unique_ptr<sim_disk> older_;
};

TEST_F(copied_directory, stays_marked_as_a_copy_until_the_node_is_repaired) {
  disk_.put_back(*older_);
  {
    auto [store, found] = open(disk_);
    EXPECT_TRUE(found.copied);
    EXPECT_EQ(found.last_index, log_index{10});
    EXPECT_EQ(found.repair_to, log_index{10});
    EXPECT_EQ(found.hard.floor, no_floor);
    EXPECT_EQ(found.hard.term, blixard::term{3});
  }
  disk_.kill_process();
  {
    auto [store, found] = open(disk_);
    EXPECT_FALSE(found.copied) << "the copy is reported only once";
    EXPECT_TRUE(found.repair_to);
    EXPECT_EQ(found.hard.floor, no_floor);
    auto voted = hard(9, 1, 10);
    voted.floor = blixard::term{9};
    persist(*store, {}, voted);
  }
  disk_.kill_process();
  {
    auto [store, found] = open(disk_);
    EXPECT_EQ(found.hard.floor, blixard::term{9});
    ASSERT_TRUE(store->repaired());
  }
  disk_.kill_process();
  const auto found = open(disk_).found;
  EXPECT_FALSE(found.repair_to);
  EXPECT_EQ(found.hard.floor, blixard::term{});
}

TEST_F(copied_directory, is_still_detected_after_a_power_cut_at_any_point_of_its_first_start) {
  disk_.put_back(*older_);
  std::size_t cuts = 0;
  for (std::uint64_t call = 1;; ++call, ++cuts) {
    sim_disk disk = disk_;
    disk.lose_power_in(call);
    const auto opened = store::open(disk, dir, options());
    if (disk.has_power()) break;
    for (std::size_t n = 0; n <= disk.pending(); ++n) {
      sim_disk after = disk;
      after.crash_keeping_first(n);
      const auto found = open(after).found;
      ASSERT_TRUE(found.repair_to) << "cut in call " << call << ", " << n << " kept";
      ASSERT_EQ(found.hard.floor, no_floor);
    }
  }
  EXPECT_GT(cuts, 5U);
}

TEST_F(copied_directory, is_not_falsely_detected_after_a_power_cut_on_the_original) {
  std::size_t cuts = 0;
  for (std::uint64_t call = 1;; ++call, ++cuts) {
    sim_disk disk = disk_;
    disk.lose_power_in(call);
    if (auto opened = store::open(disk, dir, options())) (void)opened->disk->close();
    if (disk.has_power()) break;
    for (std::size_t n = 0; n <= disk.pending(); ++n) {
      sim_disk after = disk;
      after.crash_keeping_first(n);
      ASSERT_FALSE(open(after).found.repair_to) << "cut in call " << call << ", " << n << " kept";
    }
  }
  EXPECT_GT(cuts, 8U);
}

// cp overwrites existing files in place, so the files keep their identity.
TEST_F(copied_directory, is_detected_when_the_original_files_are_overwritten_in_place) {
  const auto put_bytes_back = [&](const std::string& path) {
    const auto old = older_->content(path);
    disk_.cut(path, 0);
    auto file = disk_.open(path, open_mode::write);
    ASSERT_TRUE(file);
    ASSERT_TRUE((*file)->pwrite(old, 0));
  };
  // Take the backup while the store is open.
  {
    auto [store, found] = open(disk_);
    older_ = std::make_unique<sim_disk>(disk_);
    persist(*store, make_entries(21, 30, 3), hard(3, 2, 30));
    ASSERT_TRUE(store->close());
  }
  disk_.kill_process();
  for (const auto& path : older_->paths(dir)) put_bytes_back(path);
  const auto found = open(disk_).found;
  EXPECT_TRUE(found.copied);
  EXPECT_EQ(found.last_index, log_index{20});
}

TEST_F(copied_directory, with_a_damaged_log_counts_as_damaged) {
  disk_.put_back(*older_);
  disk_.zero(std::string{dir} + "/wal/" + segment_name(1), 600, 200);
  {
    auto [store, found] = open(disk_);
    ASSERT_TRUE(found.corrupt);
    ASSERT_TRUE(store->accept_damage());
  }
  disk_.kill_process();
  const auto found = open(disk_).found;
  EXPECT_TRUE(found.repair_to);
  EXPECT_EQ(found.hard.floor, blixard::term{});
}

// The log of a directory under repair may have gaps, and so may any copy of it.
TEST_F(copied_directory, taken_during_a_repair_counts_as_damaged) {
  disk_.zero(std::string{dir} + "/wal/" + segment_name(1), 600, 200);
  {
    auto [store, found] = open(disk_);
    ASSERT_TRUE(store->accept_damage());
  }
  const sim_disk damaged{disk_};
  disk_.put_back(damaged);
  const auto found = open(disk_).found;
  EXPECT_TRUE(found.copied);
  EXPECT_TRUE(found.repair_to);
  EXPECT_EQ(found.hard.floor, blixard::term{});
}

// Versions that did not detect copies wrote zeros in place of the file identity.
TEST_F(copied_directory, without_a_stored_identity_counts_as_an_original) {
  for (std::uint64_t at = 0; at < 16384; at += 4096) {
    const auto bytes = older_->content(meta_path).subspan(at, 512);
    std::vector<std::byte> copy{bytes.begin(), bytes.end()};
    std::fill(copy.begin() + 88, copy.end(), std::byte{});
    put(copy.data() + 8, crc32c(crc_start, copy.data() + 12, copy.size() - 12));
    older_->overwrite(meta_path, at, copy);
  }
  disk_.put_back(*older_);
  EXPECT_FALSE(open(disk_).found.repair_to);
  // Opening the store recorded the identity, so later copies are detected.
  const sim_disk newer{disk_};
  disk_.put_back(newer);
  EXPECT_TRUE(open(disk_).found.repair_to);
}

TEST(file_identity, compares_only_the_fields_that_both_sides_have) {
  const file_identity file{.born_ns = 5, .number = 7, .volume = 1};
  EXPECT_FALSE(differ(file, file));
  EXPECT_TRUE(differ(file, {.born_ns = 6, .number = 7, .volume = 1}));
  EXPECT_FALSE(differ(file, {.born_ns = 5, .number = 8, .volume = 1}));
  EXPECT_TRUE(differ(file, {.born_ns = 5, .number = 7, .volume = 2})) << "a btrfs snapshot";
  EXPECT_TRUE(differ(file, {.number = 8})) << "a kernel that does not report creation times";
  EXPECT_FALSE(differ(file, {.number = 7}));
  EXPECT_FALSE(differ(file, {}));
  EXPECT_FALSE(differ({}, file));
}

// Uses the real file system of the machine that runs the test.
TEST(file_identity, survives_renaming_the_directory_but_not_copying_it) {
  const fs::path root = fs::path{testing::TempDir()} / "blixard-copy-test";
  fs::remove_all(root);
  fs::create_directories(root);
  posix_file_system files;
  const auto at = [&](const char* name) { return (root / name).string(); };
  const auto is_copy = [&](const char* name) {
    const auto opened = store::open(files, at(name), options());
    EXPECT_TRUE(opened) << opened.error().message;
    return opened && opened->found.copied;
  };
  EXPECT_FALSE(is_copy("a"));
  const auto handle = files.open(at("a") + "/meta", open_mode::read);
  ASSERT_TRUE(handle);
  const auto original = (*handle)->identity();
  if (original.born_ns == 0 && original.number == 0)
    GTEST_SKIP() << "this file system tells nothing";
  // File creation times have the resolution of a kernel tick, so a copy made in the same tick would
  // look like the original. Wait for the next tick.
  const auto is_later = [&] {
    const auto probe = files.open(at("probe"), open_mode::create);
    const bool is_another = probe && differ((*probe)->identity(), original);
    fs::remove(at("probe"));
    return is_another;
  };
  while (!is_later()) std::this_thread::sleep_for(std::chrono::milliseconds{1});
  fs::copy(at("a"), at("copy"), fs::copy_options::recursive);
  fs::rename(at("a"), at("b"));
  EXPECT_FALSE(is_copy("b"));
  EXPECT_FALSE(is_copy("b"));
  EXPECT_TRUE(is_copy("copy"));
  fs::remove_all(root);
}

}  // namespace
}  // namespace blixard::storage::test
