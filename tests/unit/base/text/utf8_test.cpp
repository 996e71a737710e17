// Tests UTF-8 validation, and truncation at character boundaries.
#include "runtime/base/text/utf8.hpp"

#include <gtest/gtest.h>

#include <string>

namespace blixard {
namespace {

TEST(utf8, rejects_overlong_forms_surrogates_and_out_of_range_code_points) {
  for (const std::string good : {"", "a", "ä", "€", "🙂", "\xf4\x8f\xbf\xbf", "\xed\x9f\xbf"})
    EXPECT_TRUE(is_utf8(good)) << good;
  for (const std::string bad :
       {"\x80", "\xc0\x80", "\xc1\xbf", "\xe0\x80\x80", "\xed\xa0\x80", "\xf0\x80\x80\x80",
        "\xf4\x90\x80\x80", "\xf5", "\xe2\x82", "a\xff"})
    EXPECT_FALSE(is_utf8(bad)) << testing::PrintToString(bad);
}

TEST(utf8, a_tail_starts_at_a_character_boundary) {
  EXPECT_EQ(utf8_tail("abc", 3), "abc");
  EXPECT_EQ(utf8_tail("abc", 2), "bc");
  EXPECT_EQ(utf8_tail("aäö", 3), "ö");
  EXPECT_EQ(utf8_tail("x🙂y", 4), "y");
  EXPECT_EQ(utf8_tail("🙂", 3), "");
}

}  // namespace
}  // namespace blixard
