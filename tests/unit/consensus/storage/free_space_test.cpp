// Tests when a data directory counts as full, and when it has enough free space again.
#include "runtime/consensus/storage/free_space.hpp"

#include <gtest/gtest.h>

#include "tests/unit/base/temporary_directory.hpp"

namespace blixard::storage {
namespace {

using enum free_space;

TEST(free_space, keeps_its_state_between_the_two_thresholds) {
  EXPECT_EQ(classify_free_space(full_below_bytes, enough), enough);
  EXPECT_EQ(classify_free_space(full_below_bytes - 1, enough), full);
  EXPECT_EQ(classify_free_space(full_below_bytes, full), full);
  EXPECT_EQ(classify_free_space(enough_from_bytes - 1, full), full);
  EXPECT_EQ(classify_free_space(enough_from_bytes, full), enough);
  EXPECT_EQ(classify_free_space(full_below_bytes, read_only), enough);
}

TEST(free_space, of_a_directory_is_that_of_its_file_system) {
  const blixard::test::temporary_directory here;
  EXPECT_EQ(check_free_space(here.path(), full), enough);
  EXPECT_EQ(check_free_space(here / "nothing", enough), read_only);
}

}  // namespace
}  // namespace blixard::storage
