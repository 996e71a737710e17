// Tests damage to the meta file (term and vote) and to snapshot files exhaustively: every
// truncation of the meta file, and zeroed, swapped and stale sectors. The store must recover the
// written data or report the damage.
#include <unistd.h>

#include <algorithm>
#include <cstdlib>
#include <filesystem>
#include <functional>

#include "messages/limits.hpp"
#include "runtime/consensus/storage/snapshots.hpp"
#include "tests/unit/consensus/storage/support.hpp"

namespace blixard::storage::test {
namespace {

const hard_state written = hard(7, 3, 20);

/// Returns a snapshot of several sectors whose data is incompressible.
blixard::snapshot noise(std::uint64_t index) {
  auto snap = make_snapshot(index, 1);
  std::string bytes(6000, '\0');
  std::uint64_t x = index;
  for (char& c : bytes) {
    x = x * 6364136223846793005ULL + 1442695040888963407ULL;
    c = static_cast<char>(x >> 56);
  }
  snap.data = slice::copy_of(bytes);
  return snap;
}

// `blixard restore` may be given a disk image by mistake, which would not fit in memory.
TEST(snapshot_file, is_identified_by_its_header_before_the_rest_is_read) {
  std::string name = std::filesystem::temp_directory_path() / "blixard-snapshot.XXXXXX";
  const int fd = ::mkstemp(name.data());
  ASSERT_GE(fd, 0);
  EXPECT_EQ(::ftruncate(fd, off_t{1} << 42), 0);  // 4 TiB
  ::close(fd);
  posix_file_system fs;
  const auto none = read_snapshot(fs, name);
  std::filesystem::remove(name);
  ASSERT_FALSE(none);
  EXPECT_EQ(none.error().code, storage_errc::corrupt);
  EXPECT_NE(none.error().message.find("does not start with a snapshot header"), std::string::npos);
}

class small_files : public testing::Test {
 protected:
  small_files() {
    auto [store, found] = open(disk_);
    persist(*store, make_entries(1, 30, 1), hard(6, 2, 10));
    EXPECT_TRUE(store->save_snapshot(noise(5)));
    EXPECT_TRUE(store->save_snapshot(noise(15)));
    persist(*store, {}, written);
    EXPECT_TRUE(store->flush_hint());
    const auto names = disk_.list(directory_);
    older_ = directory_ + "/" + names->front();
    newest_ = directory_ + "/" + names->back();
  }
  /// Returns an empty string if the term and vote are correct or their loss is reported.
  [[nodiscard]] static std::string validate_vote(file_system& fs) {
    const auto found = store::examine(fs, dir);
    if (!found) return "error: " + found.error().message;
    if (found->corrupt) return found->corrupt->repairable ? "wrongly reported as repairable" : "";
    return found->hard.term == written.term && found->hard.vote == written.vote
               ? ""
               : "wrong term or vote";
  }
  [[nodiscard]] bool falls_back(file_system& fs) const {
    const auto found = store::examine(fs, dir);
    return found && !found->corrupt && found->snap == noise(5) &&
           found->last_index == log_index{30} && found->warnings.size() == 1;
  }

  const std::string meta_ = std::string{dir} + "/meta";
  const std::string directory_ = std::string{dir} + "/snap";
  std::string older_;
  std::string newest_;
  sim_disk disk_;
};

TEST_F(small_files, every_truncation_of_term_and_vote_is_harmless_or_detected) {
  const std::uint64_t size = disk_.content(meta_).size();
  ASSERT_EQ(size, 16384U);
  sim_disk cut = disk_;
  std::size_t lost = 0;
  for (std::uint64_t left = size; left-- > 0;) {
    cut.cut(meta_, left);
    ASSERT_EQ(validate_vote(cut), "") << left;
    lost += store::examine(cut, dir)->corrupt ? 1 : 0;
  }
  EXPECT_EQ(lost, 4096U + sector) << "damage is reported once neither copy of a slot is intact";
}

TEST_F(small_files, swapped_or_zeroed_pairs_of_sectors_never_change_the_term_or_vote) {
  const std::uint64_t size = disk_.content(meta_).size();
  for (std::uint64_t a = 0; a < size; a += sector)
    for (std::uint64_t b = a + sector; b < size; b += sector) {
      sim_disk swapped = disk_;
      const auto bytes = disk_.content(meta_);
      swapped.overwrite(meta_, a, bytes.subspan(b, sector));
      swapped.overwrite(meta_, b, bytes.subspan(a, sector));
      ASSERT_EQ(validate_vote(swapped), "") << a << " and " << b;
      sim_disk zeroed = disk_;
      zeroed.zero(meta_, a, sector);
      zeroed.zero(meta_, b, sector);
      ASSERT_EQ(validate_vote(zeroed), "") << a << " and " << b;
    }
}

TEST_F(small_files, zeroed_swapped_and_stale_sectors_of_a_snapshot_are_detected) {
  const std::uint64_t size = disk_.content(newest_).size();
  ASSERT_GT(size, 8 * sector);
  ASSERT_EQ(disk_.content(older_).size(), size);
  const std::uint64_t whole = size / sector * sector;
  for (std::uint64_t a = 0; a < whole; a += sector) {
    sim_disk zeroed = disk_;
    zeroed.zero(newest_, a, sector);
    ASSERT_TRUE(falls_back(zeroed)) << a;
    sim_disk stale = disk_;
    stale.overwrite(newest_, a, disk_.content(older_).subspan(a, sector));
    ASSERT_TRUE(falls_back(stale)) << a;
    for (std::uint64_t b = a + sector; b < whole; b += sector) {
      sim_disk swapped = disk_;
      const auto bytes = disk_.content(newest_);
      swapped.overwrite(newest_, a, bytes.subspan(b, sector));
      swapped.overwrite(newest_, b, bytes.subspan(a, sector));
      ASSERT_TRUE(falls_back(swapped)) << a << " and " << b;
    }
  }
}

// Backups are snapshot files outside a data directory. They may have been truncated or edited while
// being copied.
TEST(snapshot_file, reports_how_it_is_damaged) {
  sim_disk disk;
  ASSERT_TRUE(disk.make_dir("away"));
  const auto state = noise(5);
  std::vector<std::byte> content;
  snapshot_encoder file{1, [&](std::span<const std::byte> bytes) {
                          content.insert(content.end(), bytes.begin(), bytes.end());
                          return result<void>{};
                        }};
  ASSERT_TRUE(file.start(state) && file.append(state.data.bytes()) && file.finish());
  const auto read_error = [&](std::size_t kept, std::size_t flipped) {
    auto changed = content;
    changed.resize(kept);
    if (flipped < kept) changed[flipped] ^= std::byte{4};
    EXPECT_TRUE(replace_file(disk, "away", "bad", changed));
    const auto read = read_snapshot(disk, "away/bad");
    EXPECT_TRUE(!read || *read == state);
    return read ? std::string{} : read.error().message;
  };
  const auto all = content.size();
  EXPECT_EQ(read_error(all, all), "");
  EXPECT_EQ(read_error(all / 2, all), "away/bad is damaged: it is truncated");
  EXPECT_EQ(read_error(all - 1, all), "away/bad is damaged: it is truncated");
  EXPECT_EQ(read_error(all, all / 2), "away/bad is damaged: its content is not what was written");
  EXPECT_EQ(read_error(all, 30), "away/bad is damaged: its header is incomplete or damaged");
  EXPECT_EQ(read_error(all, 0), "away/bad is damaged: it does not start with a snapshot header");
  EXPECT_EQ(read_error(0, 0), "away/bad is damaged: it does not start with a snapshot header");
}

TEST_F(small_files, an_older_snapshot_under_the_name_of_a_newer_one_is_detected) {
  sim_disk disk = disk_;
  disk.overwrite(newest_, 0, disk_.content(older_));
  EXPECT_TRUE(falls_back(disk));
}

}  // namespace
}  // namespace blixard::storage::test
