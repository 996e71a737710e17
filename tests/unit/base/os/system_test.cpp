// Tests the mapping from errno to error codes, and the helpers for files, directories and locks.
#include "runtime/base/os/system.hpp"

#include <gtest/gtest.h>

#include <filesystem>

#include "runtime/base/os/input_file.hpp"
#include "tests/unit/base/temporary_directory.hpp"

namespace blixard {
namespace {

TEST(system_error, includes_the_operation_and_the_reason) {
  const auto e = system_error("cannot open x", ENOENT);
  EXPECT_EQ(e.code, errc::not_found);
  EXPECT_EQ(e.message, "cannot open x: No such file or directory");
}

TEST(system_error, maps_errno_values_that_callers_handle) {
  for (const int full : {ENOSPC, EDQUOT}) EXPECT_EQ(errc_of_system(full), errc::disk_full);
  for (const int denied : {EACCES, EPERM})
    EXPECT_EQ(errc_of_system(denied), errc::permission_denied);
  for (const int other : {EIO, EMFILE, EISDIR}) EXPECT_EQ(errc_of_system(other), errc::internal);
}

TEST(whole_file, is_replaced_without_leaving_a_temporary_file) {
  const test::temporary_directory dir;
  for (const bool durable : {false, true}) {
    ASSERT_TRUE(write_file(dir / "f", "a longer text", durable));
    ASSERT_TRUE(write_file(dir / "f", "text", durable));
    EXPECT_EQ(read_file(dir / "f").value_or("?"), "text");
  }
  EXPECT_EQ(std::distance(std::filesystem::directory_iterator(dir.path()), {}), 1);
}

TEST(named_file, a_disk_sized_file_is_rejected) {
  const test::temporary_directory dir;
  ASSERT_TRUE(write_file(dir / "f", "a text", false));
  EXPECT_EQ(read_named_file(dir / "f").value_or("?"), "a text");
  std::filesystem::resize_file(dir / "f", 1ULL << 42U);  // 4 TiB, which must not be read
  const auto disk = read_named_file(dir / "f");
  ASSERT_FALSE(disk);
  EXPECT_EQ(disk.error().code, errc::too_large);
  EXPECT_EQ(read_named_file(dir / "none").error().code, errc::not_found);
  EXPECT_EQ(read_named_file(dir.path()).error().message, "Is a directory");
}

TEST(whole_file, is_read_up_to_the_given_limit) {
  const test::temporary_directory dir;
  const std::string text(100'000, 'x');
  ASSERT_TRUE(write_file(dir / "f", text, false));
  EXPECT_EQ(read_file(dir / "f").value_or("?"), text);
  EXPECT_EQ(read_file(dir / "f", 20'000).value_or("?").size(), 20'000U);
}

TEST(whole_file, read_and_write_failures_give_an_error_code) {
  const test::temporary_directory dir;
  const auto missing = read_file(dir / "none");
  ASSERT_FALSE(missing);
  EXPECT_EQ(missing.error().code, errc::not_found);
  EXPECT_FALSE(read_file(dir.path())) << "a directory is not a file";
  const auto nowhere = write_file(dir / "none/f", "x", false);
  ASSERT_FALSE(nowhere);
  EXPECT_EQ(nowhere.error().code, errc::not_found);
  EXPECT_FALSE(sync_path(dir / "none"));
}

TEST(whole_file, overwriting_blanks_out_longer_old_contents) {
  const test::temporary_directory dir;
  ASSERT_TRUE(overwrite_file(dir / "f", "{\"a\":12345}", true));
  ASSERT_TRUE(overwrite_file(dir / "f", "{\"a\":1}", false));
  EXPECT_EQ(read_file(dir / "f").value_or("?"), "{\"a\":1}    ");
}

TEST(directory, creation_is_idempotent_and_not_recursive) {
  const test::temporary_directory dir;
  ASSERT_TRUE(make_directory(dir / "d"));
  EXPECT_TRUE(make_directory(dir / "d")) << "an existing directory is not an error";
  EXPECT_TRUE(sync_path(dir / "d"));
  EXPECT_FALSE(make_directory(dir / "e/d"));
}

TEST(lock, is_exclusive) {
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
