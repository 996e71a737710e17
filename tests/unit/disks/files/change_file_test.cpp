// Tests that a stored change map covers all writes, and is discarded at any doubt.
#include "runtime/disks/files/change_file.hpp"

#include <fcntl.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <sys/file.h>

#include <filesystem>
#include <fstream>
#include <map>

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

}  // namespace
}  // namespace blixard::disks
