// Tests that a stored change map covers all writes, and is discarded at any doubt.
#include "runtime/disks/files/change_file.hpp"

#include <fcntl.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <sys/file.h>

#include <filesystem>
#include <fstream>
#include <map>

#include "runtime/base/text/names.hpp"
#include "runtime/disks/files/replica_file.hpp"
#include "tests/unit/disks/remote_node.hpp"

namespace blixard::disks {
namespace {

class stored_map : public ::testing::Test {
 protected:
  using runs = replication::range_runs;
  static constexpr std::uint64_t size = std::uint64_t{1} << 40U;  // its intents have five sectors

  /// Leaves a map with mark 7, a saved write to range 1, and an intent for the third region.
  void SetUp() override {
    const auto file = open_replica();
    file.changes().set_mark(7);
    write_range(file, 1);
    file.changes().checkpoint();
    file.changes().checkpoint();
    write_range(file, 2'050);
  }
  replica_file open_replica(std::uint64_t bytes = size) {
    return replica_file::open(directory_.path(), test::disk_uuid, bytes, "{}").value();
  }
  static void write_range(const replica_file& file, std::uint64_t range) {
    EXPECT_TRUE(file.write(range * 65'536, std::as_bytes(std::span{"text"})));
  }
  [[nodiscard]] std::string path(const char* name) const {
    return directory_of(directory_.path(), test::disk_uuid) + "/" + name;
  }
  void expect_doubt(const std::string& why, std::uint64_t bytes = size) {
    const auto file = open_replica(bytes);
    EXPECT_THAT(file.changes().doubt(), ::testing::HasSubstr(why));
    EXPECT_EQ(file.changes().changes_since(7), std::nullopt);
    EXPECT_FALSE(std::filesystem::exists(path("changes")));
  }
  void shift_modification_time(int seconds) const {
    const auto data = path("data");
    std::filesystem::last_write_time(
        data, std::filesystem::last_write_time(path("intents")) + std::chrono::seconds{seconds});
  }

  test::directory directory_;
};

TEST_F(stored_map, has_the_saved_changes_and_the_announced_regions) {
  const auto file = open_replica();
  EXPECT_EQ(file.changes().doubt(), "");
  EXPECT_EQ(file.changes().changes_since(7), (runs{{1, 1}, {2'048, 1'024}}));
  EXPECT_EQ(file.changes().changes_since(8), std::nullopt);
}

TEST_F(stored_map, is_discarded_if_any_word_is_damaged_or_a_file_is_cut_short) {
  const std::map<std::string, std::string> good{{path("changes"), test::content(path("changes"))},
                                                {path("intents"), test::content(path("intents"))}};
  const auto expect_damage = [&](const std::string& damaged, const std::string& text) {
    for (const auto& [file, own] : good) std::ofstream{file} << (file == damaged ? text : own);
    EXPECT_EQ(change_file(path(""), size).doubt(), "it is damaged") << damaged;
  };
  for (const auto& [file, text] : good) {
    for (std::size_t at = 0; at < text.size(); at += text.size() < 512 ? 8 : 168) {
      auto flipped = text;
      flipped[at] = static_cast<char>(flipped[at] ^ 1);
      expect_damage(file, flipped);
    }
    expect_damage(file, text.substr(0, text.size() > 512 ? 512 : 64));
    expect_damage(file, std::string(text.size(), '\0'));
    expect_damage(file, "");
  }
}

TEST_F(stored_map, is_discarded_if_the_disk_has_grown) { expect_doubt("size", 2 * size); }

TEST_F(stored_map, is_discarded_if_the_data_file_was_replaced) {
  std::ofstream{path("new")}.close();
  std::filesystem::rename(path("new"), path("data"));
  expect_doubt("replaced");
}

TEST_F(stored_map, is_discarded_if_the_data_file_was_written_later) {
  shift_modification_time(1);
  expect_doubt("another program");
}

TEST_F(stored_map, is_discarded_if_older_data_was_copied_over_the_file) {
  shift_modification_time(-3'600);
  expect_doubt("another program");
}

TEST_F(stored_map, takes_no_mark_after_a_failed_write) {
  {
    const auto file = open_replica();
    file.changes().completed(false);
    file.changes().set_mark(8);
    write_range(file, 5'000);
    file.changes().checkpoint();
  }
  const auto file = open_replica();
  EXPECT_THAT(file.changes().marks(), ::testing::ElementsAre(7));
  EXPECT_EQ(file.changes().changes_since(7), (runs{{1, 1}, {2'048, 1'024}, {4'096, 1'024}}));
}

TEST_F(stored_map, a_replica_stays_locked_while_an_earlier_writer_has_its_data_file_locked) {
  unique_fd data{::open(path("data").c_str(), O_RDONLY | O_CLOEXEC)};
  ASSERT_EQ(::flock(data.get(), LOCK_SH), 0);
  const auto refused = lock_replica(path(""));
  ASSERT_FALSE(refused);
  EXPECT_EQ(refused.error().code, errc::conflict);
  data.reset();
  EXPECT_TRUE(lock_replica(path("")));
}

// ---------------------------------------------------------------- kept marks

TEST_F(stored_map, a_kept_mark_is_exact_after_a_clean_end_and_covers_every_write_after_a_crash) {
  const auto mark = new_kept_mark("target");
  const auto changes = [&] { return open_replica().changes().changes_since_kept(mark).value(); };
  {
    const auto file = open_replica();
    file.changes().keep(mark, 0);
    write_range(file, 5);
    file.changes().close();
  }
  EXPECT_EQ(changes().count(), 1U);
  write_range(open_replica(), 9'000);
  EXPECT_TRUE(saved_changes_since(path(""), size, mark, true)->contains(9'000));
  EXPECT_TRUE(changes().contains(5) && changes().contains(9'000));
  EXPECT_EQ(changes().count(), 1U + 1'024);
}

TEST_F(stored_map, a_kept_mark_is_unknown_if_its_file_is_damaged_or_another_program_wrote) {
  for (const bool is_damaged : {true, false}) {
    const auto mark = new_kept_mark({});
    {
      const auto file = open_replica();
      file.changes().keep(mark, 0);
      file.changes().close();
    }
    ASSERT_TRUE(open_replica().changes().changes_since_kept(mark));
    if (is_damaged)
      std::ofstream{path("since-") + hex_digits(mark), std::ios::app} << "12345678";
    else
      shift_modification_time(1);
    EXPECT_FALSE(open_replica().changes().changes_since_kept(mark));
  }
}

TEST_F(stored_map, a_new_mark_displaces_only_its_own_series_and_never_the_one_that_is_needed) {
  const auto file = open_replica();
  const auto good = new_kept_mark("target");
  file.changes().keep(good, 0);
  for (int attempt = 0; attempt < 9; ++attempt) {
    file.changes().keep(new_kept_mark({}), 0);
    file.changes().keep(new_kept_mark("target"), good);
  }
  EXPECT_EQ(file.changes().kept().size(), snapshot_marks_max + repository_marks_max);
  EXPECT_EQ(file.changes().kept().front(), good);
  for (int other = 0; other < 20; ++other)
    file.changes().keep(new_kept_mark(std::to_string(other)), 0);
  file.changes().close();
  EXPECT_EQ(file.changes().kept().size(), kept_marks_max);
  EXPECT_FALSE(has_kept_mark(path(""), good));
}

}  // namespace
}  // namespace blixard::disks
