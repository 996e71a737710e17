// Tests UTF-8 validation, and truncation at character boundaries.
#include "runtime/base/text/utf8.hpp"

#include <gtest/gtest.h>

#include <string>
#include <utility>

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

// The state machine depends on these results, so no version of the library may change them.
TEST(utf8, the_first_character_has_a_length_only_if_it_is_valid) {
  const std::pair<std::string, std::size_t> cases[] = {{"", 0},
                                                       {std::string(1, '\0'), 1},
                                                       {"\x7f\xff", 1},
                                                       {"\xc2\x80\x80", 2},
                                                       {"\xdf\xbf", 2},
                                                       {"\xdf", 0},
                                                       {"\xe0\x9f\xbf", 0},
                                                       {"\xe0\xa0\x80\xe0", 3},
                                                       {"\xed\xbf\xbf", 0},
                                                       {"\xee\x80\x80", 3},
                                                       {"\xef\xbb\xbf", 3},  // a byte-order mark
                                                       {"\xef\xbf\xbf", 3},  // a noncharacter
                                                       {"\xf0\x8f\xbf\xbf", 0},
                                                       {"\xf0\x90\x80\x80\xff", 4},
                                                       {"\xf0\x90\x80z", 0},
                                                       {"\xf7\xbf\xbf\xbf", 0},
                                                       {"\xf8\x88\x80\x80\x80", 0}};
  for (const auto& [text, length] : cases) {
    EXPECT_EQ(utf8_length(text), length) << testing::PrintToString(text);
    EXPECT_EQ(is_utf8(text), length == text.size()) << testing::PrintToString(text);
  }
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
