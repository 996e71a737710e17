// Tests the files behind a repair: the stored checksums, the stamp's size, and the saved blocks.
#include "runtime/disks/io/block_repair.hpp"

#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>

#include "runtime/disks/files/replica_file.hpp"
#include "runtime/disks/files/stamp.hpp"
#include "runtime/disks/files/stored_checksums.hpp"
#include "runtime/disks/io/checksums.hpp"
#include "tests/unit/disks/remote_node.hpp"

namespace blixard::disks {
namespace {

class repairable_replica : public ::testing::Test {
 protected:
  static constexpr std::uint64_t size = 100 * range_bytes;
  static constexpr mark_id mark = 77;

  static std::span<const std::byte> bytes_in(const std::string& text) {
    return std::as_bytes(std::span{text});
  }
  static std::string range_of(char c) {
    std::string out(range_bytes, c);
    return out;
  }
  /// Repairs the second range.
  tl::expected<bool, error> repair(char with, block_sum damaged) {
    return repair_block({file.directory(), file.fd(), file.changes()}, range_bytes,
                        bytes_in(range_of(with)), damaged);
  }
  [[nodiscard]] std::string second_range_in(const std::string& name) const {
    return test::content(file.directory() + "/" + name).substr(range_bytes, range_bytes);
  }
  /// Stores checksums for the ranges from 0 to 59, except 40 to 49.
  void store_checksums() {
    file.changes().keep(mark, 0);
    checksum_list list{file.directory(), mark};
    for (std::uint64_t range = 0; range < 40; ++range) list.add(range, 1, 2 * range + 1);
    list.add(50, 10, 999);
    list.keep();
  }
  static block_sum listed(std::uint64_t range) {
    return range < 40 ? 2 * range + 1 : range >= 50 && range < 60 ? 999 : 0;
  }
  block_sum stored(std::uint64_t range) {
    return stored_checksum_of(file.directory(), file.changes(), range).sum;
  }

  test::directory root;
  replica_file file = replica_file::open(root.path(), test::disk_uuid, size, "{}").value();
};

TEST_F(repairable_replica, a_stored_checksum_is_valid_until_its_range_is_written) {
  store_checksums();
  for (std::uint64_t range = 0; range < 100; ++range) EXPECT_EQ(stored(range), listed(range));
  ASSERT_TRUE(file.write(7 * range_bytes, bytes_in("new")));
  EXPECT_EQ(stored(7), 0U);
  EXPECT_EQ(stored(8), listed(8));
}

TEST_F(repairable_replica, a_damaged_or_shortened_list_never_gives_a_wrong_checksum) {
  store_checksums();
  const auto path = file.directory() + "/checksums";
  const auto intact = test::content(path);
  for (std::size_t at = 0; at < intact.size(); at += 7) {
    auto damaged = intact;
    damaged[at] ^= 4;
    for (const auto& text : {damaged, intact.substr(0, at)}) {
      std::ofstream{path} << text;
      for (std::uint64_t range = 0; range < 64; ++range)
        ASSERT_TRUE(stored(range) == 0 || stored(range) == listed(range)) << at << " " << range;
    }
  }
}

TEST_F(repairable_replica, a_range_is_repaired_only_if_it_still_has_the_damaged_content) {
  ASSERT_TRUE(file.write(range_bytes, bytes_in(range_of('x'))));
  EXPECT_EQ(repair('a', block_sum_of(bytes_in(range_of('y')))), false);
  EXPECT_TRUE(second_range_in("data") == range_of('x'));
  EXPECT_EQ(repair('a', block_sum_of(bytes_in(range_of('x')))), true);
  EXPECT_TRUE(second_range_in("data") == range_of('a'));
  EXPECT_TRUE(second_range_in("overwritten.1") == range_of('x'));
}

TEST_F(repairable_replica, nothing_is_overwritten_once_it_cannot_be_saved) {
  ASSERT_TRUE(file.write(range_bytes, bytes_in(range_of('0'))));
  for (char next = '1'; next <= '0' + overwritten_files_max; ++next) {
    ASSERT_EQ(repair(next, replication::any_content), true);
    EXPECT_EQ(second_range_in(std::string{"overwritten."} + next)[0], next - 1);
  }
  EXPECT_EQ(repair('z', replication::any_content).error().code, errc::disk_full);
  EXPECT_EQ(second_range_in("data")[0], '0' + overwritten_files_max);
}

TEST_F(repairable_replica, a_file_that_has_lost_its_end_is_known_as_such_after_it_has_grown) {
  using condition = replication::stamp::condition;
  ASSERT_TRUE(write_stamp(file.directory(), {5, condition::complete}));
  ASSERT_TRUE(grow_data_file(file.directory(), 2 * size));
  EXPECT_EQ(read_stamp(file.directory()).status, condition::complete);
  std::filesystem::resize_file(file.directory() + "/data", size - 1);
  EXPECT_FALSE(file.sync());
  EXPECT_EQ(read_stamp(file.directory()).status, condition::shortened);
  ASSERT_TRUE(grow_data_file(file.directory(), size));
  EXPECT_EQ(read_stamp(file.directory()).status, condition::shortened);
}

}  // namespace
}  // namespace blixard::disks
