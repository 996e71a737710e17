// Claims about what a refusal of the system is called, and about files that are replaced as a
// whole.
#include "runtime/base/os/system.hpp"

#include <gtest/gtest.h>

#include <filesystem>

#include "runtime/base/os/input_file.hpp"
#include "tests/unit/base/temporary_directory.hpp"

namespace blixard {
namespace {

TEST(system_error, says_what_was_refused_and_why) {
  const auto e = system_error("cannot open x", ENOENT);
  EXPECT_EQ(e.code, errc::not_found);
  EXPECT_EQ(e.message, "cannot open x: No such file or directory");
}

TEST(system_error, tells_apart_what_others_act_upon) {
  for (const int full : {ENOSPC, EDQUOT}) EXPECT_EQ(errc_of_system(full), errc::disk_full);
  for (const int mine : {EACCES, EPERM}) EXPECT_EQ(errc_of_system(mine), errc::permission_denied);
  for (const int other : {EIO, EMFILE, EISDIR}) EXPECT_EQ(errc_of_system(other), errc::internal);
}

TEST(whole_file, is_replaced_and_leaves_nothing_beside_it) {
  const test::temporary_directory dir;
  for (const bool durable : {false, true}) {
    ASSERT_TRUE(write_file(dir / "f", "a longer text", durable));
    ASSERT_TRUE(write_file(dir / "f", "text", durable));
    EXPECT_EQ(read_file(dir / "f").value_or("?"), "text");
  }
  EXPECT_EQ(std::distance(std::filesystem::directory_iterator(dir.path()), {}), 1);
}

TEST(named_file, is_refused_where_it_is_no_text_but_a_disk) {
  const test::temporary_directory dir;
  ASSERT_TRUE(write_file(dir / "f", "a text", false));
  EXPECT_EQ(read_named_file(dir / "f").value_or("?"), "a text");
  std::filesystem::resize_file(dir / "f", 1ULL << 42U);  // 4 TiB that nobody reads
  const auto disk = read_named_file(dir / "f");
  ASSERT_FALSE(disk);
  EXPECT_EQ(disk.error().code, errc::too_large);
  EXPECT_EQ(read_named_file(dir / "none").error().code, errc::not_found);
  EXPECT_EQ(read_named_file(dir.path()).error().message, "Is a directory");
}

TEST(whole_file, is_read_as_far_as_one_wants) {
  const test::temporary_directory dir;
  const std::string text(100'000, 'x');
  ASSERT_TRUE(write_file(dir / "f", text, false));
  EXPECT_EQ(read_file(dir / "f").value_or("?"), text);
  EXPECT_EQ(read_file(dir / "f", 20'000).value_or("?").size(), 20'000U);
}

TEST(whole_file, that_cannot_be_had_says_why) {
  const test::temporary_directory dir;
  const auto missing = read_file(dir / "none");
  ASSERT_FALSE(missing);
  EXPECT_EQ(missing.error().code, errc::not_found);
  EXPECT_FALSE(read_file(dir.path())) << "a folder is no file";
  const auto nowhere = write_file(dir / "none/f", "x", false);
  ASSERT_FALSE(nowhere);
  EXPECT_EQ(nowhere.error().code, errc::not_found);
  EXPECT_FALSE(sync_path(dir / "none"));
}

TEST(whole_file, that_is_written_over_keeps_nothing_of_a_longer_text) {
  const test::temporary_directory dir;
  ASSERT_TRUE(overwrite_file(dir / "f", "{\"a\":12345}", true));
  ASSERT_TRUE(overwrite_file(dir / "f", "{\"a\":1}", false));
  EXPECT_EQ(read_file(dir / "f").value_or("?"), "{\"a\":1}    ");
}

TEST(directory, is_made_once) {
  const test::temporary_directory dir;
  ASSERT_TRUE(make_directory(dir / "d"));
  EXPECT_TRUE(make_directory(dir / "d")) << "it is there";
  EXPECT_TRUE(sync_path(dir / "d"));
  EXPECT_FALSE(make_directory(dir / "e/d"));
}

TEST(lock, is_held_by_one) {
  const test::temporary_directory dir;
  auto held = take_lock(dir / "lock");
  ASSERT_TRUE(held);
  const auto second = take_lock(dir / "lock");
  ASSERT_FALSE(second);
  EXPECT_EQ(second.error().code, errc::conflict);
  held->reset();
  EXPECT_TRUE(take_lock(dir / "lock"));
}

}  // namespace
}  // namespace blixard
