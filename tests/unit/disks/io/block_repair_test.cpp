// Tests the files behind a repair: the stored checksums, the stamp's size, and the saved blocks.
#include "runtime/disks/io/block_repair.hpp"

#include <gtest/gtest.h>
#include <sys/resource.h>

#include <filesystem>
#include <fstream>

#include "messages/domain/saved_blocks.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/os/unix_time.hpp"
#include "runtime/disks/files/checksums.hpp"
#include "runtime/disks/files/file_time.hpp"
#include "runtime/disks/files/replica_file.hpp"
#include "runtime/disks/files/saved_blocks.hpp"
#include "runtime/disks/files/stamp.hpp"
#include "runtime/disks/files/stored_checksums.hpp"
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
                        bytes_in(range_of(with)), {damaged});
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

TEST_F(repairable_replica, an_interrupted_repair_keeps_the_files_time_but_hides_no_later_write) {
  using std::filesystem::last_write_time;
  const auto path = file.directory() + "/data";
  const auto now = last_write_time(path);
  const auto before = now - std::chrono::hours{1};
  for (const auto written : {now, now + std::chrono::hours{1}}) {
    last_write_time(path, before);
    remember_file_time(path);
    last_write_time(path, written);
    const change_file reopened{file.directory(), size};
    EXPECT_EQ(last_write_time(path), written == now ? before : written);
  }
}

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

TEST_F(repairable_replica, what_cannot_be_saved_stops_only_a_repair_without_proof) {
  ASSERT_TRUE(file.write(range_bytes, bytes_in(range_of('0'))));
  for (int set = 1; set <= saved_sets_max; ++set) {
    ASSERT_EQ(repair(static_cast<char>('0' + set), replication::any_content), true);
    EXPECT_EQ(second_range_in("overwritten." + std::to_string(set))[0], '0' + set - 1);
  }
  EXPECT_EQ(repair('z', replication::any_content), true);
  EXPECT_EQ(second_range_in("data")[0], 'z');
  EXPECT_FALSE(
      save_block(file.directory(), 0, bytes_in(range_of('a')), saved_sets_max * range_bytes));
  const auto differing = block_sum_of(bytes_in(range_of('z')));
  EXPECT_EQ(repair('a', differing), false);
  EXPECT_EQ(second_range_in("data")[0], 'z');

  file.changes().keep(mark, 0);
  checksum_list list{file.directory(), mark};
  list.add(1, 1, block_sum_of(bytes_in(range_of('a'))));
  list.keep();
  EXPECT_EQ(repair('a', differing), true) << "its checksum proves the damage";
  EXPECT_EQ(second_range_in("data")[0], 'a');
  EXPECT_EQ(saved_sets_in(file.directory()).back().unsaved, 2U);
}

TEST_F(repairable_replica, saved_zeroes_are_put_back_until_they_expire) {
  ASSERT_EQ(repair('a', replication::any_content), true);
  const auto saved_ms = saved_sets_in(file.directory()).at(0).time_ms;
  expire_saved_blocks(file.directory(), {.now_ms = 5, .held_ms = 10 * saved_blocks_expire_ms});
  expire_saved_blocks(file.directory(), {.now_ms = 5, .held_ms = 2});  // the clock was corrected
  expire_saved_blocks(file.directory(), {6 + saved_blocks_expire_ms, saved_blocks_expire_ms});
  EXPECT_FALSE(put_back_blocks(file.directory(), saved_ms - saved_blocks_expire_ms, file.fd()))
      << "it does not stand in for an expired set";
  ASSERT_TRUE(put_back_blocks(file.directory(), saved_ms, file.fd()));
  EXPECT_TRUE(second_range_in("data") == range_of(0));
  expire_saved_blocks(file.directory(), {7 + saved_blocks_expire_ms});
  EXPECT_FALSE(put_back_blocks(file.directory(), saved_ms, file.fd()));
}

TEST_F(repairable_replica, saved_blocks_get_their_whole_time_whatever_the_date_of_their_file) {
  const auto path = file.directory() + "/overwritten.1";
  std::ofstream{path} << "old";
  std::filesystem::last_write_time(path,
                                   std::filesystem::last_write_time(path) - std::chrono::years{1});
  for (int round = 0; round < 2; ++round) expire_saved_blocks(file.directory(), {unix_time_ms()});
  EXPECT_EQ(saved_sets_in(file.directory()).size(), 1U);
}

TEST_F(repairable_replica, a_crash_leaves_in_doubt_only_what_was_not_certainly_written) {
  using enum change_file::written;
  const auto since = new_checksums_mark();
  file.changes().keep(since, 0);
  ASSERT_TRUE(file.write(0, bytes_in("saved")));
  file.changes().checkpoint();
  ASSERT_TRUE(file.write(range_bytes, bytes_in("not saved")));
  EXPECT_EQ(file.changes().written_since(since, 2), no);
  change_file after_crash{file.directory(), size};
  EXPECT_EQ(after_crash.written_since(since, 0), yes);
  EXPECT_EQ(after_crash.written_since(since, 1), maybe);
  (void)after_crash.record(range_bytes, 1);
  EXPECT_EQ(after_crash.written_since(since, 1), yes);
  EXPECT_EQ(after_crash.written_since(since, 2), maybe);
}

TEST_F(repairable_replica, a_repair_keeps_the_checksum_valid_and_is_a_change_for_backups) {
  const auto since = new_checksums_mark();
  const auto backup = new_kept_mark("verification");
  const auto good = block_sum_of(bytes_in(range_of('a')));
  for (const auto one : {since, backup}) file.changes().keep(one, 0);
  checksum_list list{file.directory(), since};
  list.add(1, 1, good);
  list.keep();
  EXPECT_EQ(repair('b', replication::unreadable_sum), false);
  ASSERT_EQ(repair('a', block_sum_of_hole()), true);
  EXPECT_EQ(file.changes().changes_since_kept(backup)->count(), 1U);
  EXPECT_EQ(stored(1), good);
}

TEST_F(repairable_replica, a_long_list_reaches_another_replica_whole_and_only_once) {
  constexpr std::uint64_t ranges = 40'000;
  file.changes().keep(mark, 0);
  checksum_list list{file.directory(), mark};
  for (std::uint64_t range = 0; range < ranges; ++range) list.add(range, 1, 2 * range + 1);
  list.keep();
  const auto send = [this] {
    std::uint64_t at = 0;
    for (int parts = 1;; ++parts) {
      const auto part = read_list_part(file.directory(), at).value();
      if (!store_list_part(root.path(), at, part)) return parts;
      EXPECT_EQ(mark_of_checksums(root.path()), 0U);
      at += part.size();
    }
  };
  EXPECT_GT(send(), 3);
  EXPECT_EQ(checksum_reader{root.path()}.sums(ranges - 2, 3),
            (std::vector<block_sum>{2 * ranges - 3, 2 * ranges - 1, 0}));
  EXPECT_EQ(send(), 1);
}

TEST_F(repairable_replica, a_lack_of_descriptors_does_not_make_a_replica_look_new) {
  ASSERT_TRUE(write_stamp(file.directory(), {5, replication::stamp::condition::complete}));
  rlimit before{};
  ::getrlimit(RLIMIT_NOFILE, &before);
  const rlimit none{0, before.rlim_max};
  ::setrlimit(RLIMIT_NOFILE, &none);
  const auto stamp = read_stamp(file.directory());
  const auto written = last_written(file.directory());
  ::setrlimit(RLIMIT_NOFILE, &before);
  ASSERT_FALSE(stamp || written);
  EXPECT_TRUE(mentions_shortage(stamp.error().message));
  EXPECT_EQ(last_written(file.directory()), 5U);
}

TEST_F(repairable_replica, a_file_that_has_lost_its_end_is_known_as_such_after_it_has_grown) {
  using condition = replication::stamp::condition;
  ASSERT_TRUE(write_stamp(file.directory(), {5, condition::complete}));
  ASSERT_TRUE(grow_data_file(file.directory(), 2 * size));
  EXPECT_EQ(read_stamp(file.directory())->status, condition::complete);
  std::filesystem::resize_file(file.directory() + "/data", size - 1);
  EXPECT_FALSE(file.sync());
  EXPECT_EQ(read_stamp(file.directory())->status, condition::shortened);
  ASSERT_TRUE(grow_data_file(file.directory(), size));
  EXPECT_EQ(read_stamp(file.directory())->status, condition::shortened);
}

}  // namespace
}  // namespace blixard::disks
