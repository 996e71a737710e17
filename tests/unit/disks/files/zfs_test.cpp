// Tests what is done differently on ZFS. A fault point makes every file count as being on it, and
// another one ends a child process at its Nth question about holes.
#include <fcntl.h>
#include <gtest/gtest.h>
#include <sys/stat.h>

#include <array>
#include <span>
#include <string>
#include <vector>

#include "runtime/base/faults/fault.hpp"
#include "runtime/base/files/sparse.hpp"
#include "runtime/base/os/directories.hpp"
#include "runtime/base/os/file_io.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/disks/files/checksums.hpp"
#include "runtime/disks/files/disk_view.hpp"
#include "runtime/disks/files/saved_blocks.hpp"
#include "tests/unit/disks/child.hpp"
#include "tests/unit/disks/remote_node.hpp"

namespace blixard::disks {
namespace {

class file_on_zfs : public ::testing::Test {
 protected:
  static constexpr auto stride = costly_seek_stride_bytes;
  static constexpr std::uint64_t size = 1024 * limits::GiB;
  static constexpr const char* zfs = "file.is_on_zfs=error:EIO";

  void SetUp() override {
    if (!fault::compiled_in) GTEST_SKIP() << "this build has no fault points";
    ASSERT_TRUE(fault::arm(zfs, 0));
    ASSERT_EQ(::ftruncate(file.get(), size), 0);
  }
  void TearDown() override { (void)fault::arm("", 0); }

  void put(std::uint64_t offset, const std::string& data = "data") const {
    ASSERT_TRUE(write_at(file.get(), offset, data, "cannot write"));
  }
  template <class F>
  static bool asks_at_most(int questions, F work) {
    const auto rule = ",file.seek=crash@" + std::to_string(questions + 1);
    return test::exit_code_with_faults(zfs + rule, work) == 0;
  }
  /// Lists the file while it changes before each extent.
  [[nodiscard]] std::vector<file_extent> extents_of_busy_file() const {
    std::vector<file_extent> out;
    data_extents all{file.get(), {0, size}};
    for (timespec time{4'000'000'000, 0};; ++time.tv_sec) {
      EXPECT_EQ(::futimens(file.get(), std::array{time, time}.data()), 0);
      const auto data = all.next();
      if (!data) return out;
      out.push_back(*data);
    }
  }

  const test::directory root;
  const std::string path = root.path() + "/data";
  const unique_fd file{::open(path.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0600)};
};

TEST_F(file_on_zfs, a_copy_asks_its_source_once_for_each_extent_and_never_asks_its_target) {
  put(limits::GiB, std::string(16 * limits::MiB, 'd'));
  const auto copy = root.path() + "/copy";
  EXPECT_TRUE(asks_at_most(3, [&] {
    auto view = disk_view::open({.bytes = size, .file = path}, [] { return true; });
    return view->copy_to(copy, [](auto, auto) {}).has_value();
  }));
  const unique_fd copied{::open(copy.c_str(), O_RDONLY | O_CLOEXEC)};
  EXPECT_TRUE(read_text_at(copied.get(), limits::GiB - 1, 16 * limits::MiB + 2, {}) ==
              '\0' + std::string(16 * limits::MiB, 'd') + '\0');
  EXPECT_LT(allocated_bytes_of(copy), 17 * limits::MiB);
}

TEST_F(file_on_zfs, checksums_are_right_without_a_question) {
  put(range_bytes, std::string(range_bytes, 'd'));
  const std::vector holes(3, block_sum_of_hole());
  auto expected = holes;
  const std::string data(range_bytes, 'd');
  expected[1] = block_sum_of(std::as_bytes(std::span{data}));
  EXPECT_TRUE(asks_at_most(0, [&] {
    std::vector<std::byte> scratch(range_bytes);
    return block_sums_of(file.get(), {0, 3 * range_bytes}, scratch, holes) == expected;
  }));
}

TEST_F(file_on_zfs, a_pass_skips_a_long_hole_at_the_next_stride_and_asks_nowhere_else) {
  put(stride + 1);
  put(size - 4096);
  EXPECT_TRUE(asks_at_most(1, [&] {
    std::uint64_t at = 0;
    std::uint64_t next = 0;
    while (next == at) {
      at += limits::MiB;
      next = skip_holes(file.get(), at, limits::MiB);
    }
    return at == 2 * stride && next == size - 4096;
  }));
}

TEST_F(file_on_zfs, a_busy_file_with_many_holes_is_listed_in_few_extents) {
  constexpr std::uint64_t pieces = 1000;
  for (std::uint64_t i = 0; i < pieces; ++i) put(i * 4 * limits::MiB);
  const auto all = extents_of_busy_file();
  ASSERT_EQ(all.size(), 6U);
  for (std::size_t i = 0; i < all.size(); ++i) EXPECT_EQ(all[i].begin, i == 0 ? 0 : all[i - 1].end);
  EXPECT_GT(all.back().end, (pieces - 1) * 4 * limits::MiB);
  EXPECT_LT(all.back().end, 2 * pieces * 4 * limits::MiB);
}

TEST_F(file_on_zfs, the_long_holes_of_a_busy_file_stay_holes) {
  for (std::uint64_t i = 0; i < 16; ++i) put(i * 64 * limits::GiB);
  const auto all = extents_of_busy_file();
  ASSERT_EQ(all.size(), 16U);
  for (std::uint64_t i = 0; i < all.size(); ++i) {
    EXPECT_EQ(all[i].begin, i * 64 * limits::GiB);
    EXPECT_EQ(all[i].end - all[i].begin, stride);
  }
}

TEST_F(file_on_zfs, on_another_file_system_a_busy_file_is_listed_exactly) {
  ASSERT_TRUE(fault::arm("", 0));
  if (is_on_zfs(file.get())) return;
  for (std::uint64_t i = 0; i < 16; ++i) put(i * 4 * limits::MiB);
  EXPECT_EQ(extents_of_busy_file().size(), 16U);
}

TEST_F(file_on_zfs, blocks_that_hold_no_data_leave_a_file_empty) {
  ASSERT_EQ(::fallocate(file.get(), 0, 0, 4096), 0);
  EXPECT_FALSE(has_any_data(path));
  EXPECT_FALSE(has_any_data(path + ".missing"));
  put(size - 4096);
  EXPECT_TRUE(has_any_data(path));
}

TEST_F(file_on_zfs, a_saved_set_has_exactly_its_blocks_whatever_its_holes_say) {
  const std::string old(range_bytes, 'o');
  const std::string zeroes(range_bytes, '\0');
  ASSERT_TRUE(save_block(root.path(), 0, std::as_bytes(std::span{old})));
  const unique_fd set{::open((root.path() + "/overwritten.1").c_str(), O_RDWR | O_CLOEXEC)};
  ASSERT_TRUE(write_at(set.get(), range_bytes, zeroes + zeroes, {}));  // the rest of its record
  ASSERT_TRUE(save_block(root.path(), 2 * range_bytes, std::as_bytes(std::span{zeroes})));
  ASSERT_EQ(::fallocate(set.get(), FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, 2 * range_bytes,
                        range_bytes),
            0);  // as compression does
  const test::directory moved;
  ASSERT_TRUE(copy_saved_blocks(root.path(), moved.path()));
  for (const auto& directory : {root.path(), moved.path()}) {
    const auto sets = saved_sets_in(directory);
    ASSERT_EQ(sets.size(), 1U);
    EXPECT_EQ(sets[0].blocks, 2U);
    put(0, std::string(3 * range_bytes, 'n'));
    ASSERT_TRUE(put_back_blocks(directory, sets[0].time_ms, file.get()));
    EXPECT_TRUE(read_text_at(file.get(), 0, 3 * range_bytes, {}) ==
                old + std::string(range_bytes, 'n') + zeroes);
  }
  ASSERT_TRUE(save_block(moved.path(), 0, std::as_bytes(std::span{zeroes})));
  EXPECT_EQ(saved_sets_in(moved.path()).size(), 2U) << "a set has a block only once";
  for (const auto now_ms : {std::int64_t{0}, saved_blocks_expire_ms})
    expire_saved_blocks(moved.path(), {now_ms});
  EXPECT_TRUE(names_in(moved.path()).empty());
}

}  // namespace
}  // namespace blixard::disks
