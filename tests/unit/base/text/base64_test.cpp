// Tests base64 with the examples of RFC 4648, and with the texts that OpenSSL alone would accept.
#include "runtime/base/text/base64.hpp"

#include <gtest/gtest.h>

#include <utility>

namespace blixard {
namespace {

TEST(base64, round_trips_with_any_padding) {
  for (const auto& [bytes, text] : {std::pair{"", ""},
                                    {"f", "Zg=="},
                                    {"fo", "Zm8="},
                                    {"foobar", "Zm9vYmFy"},
                                    {"\xfb\xff", "+/8="}}) {
    EXPECT_EQ(base64_encode(bytes), text);
    EXPECT_EQ(base64_decode(text), bytes);
  }
  EXPECT_EQ(base64_decode("Zh=="), "f") << "unused bits are ignored";
}

TEST(base64, rejects_blanks_inner_padding_and_other_alphabets) {
  for (const char* text : {"Zg", "Zg=", "Zg==Zg==", "Z=g=", "    Zm9v", "Zm9v\r\n\r\n", "Zm9v----",
                           "Zm 9", "-_8=", "Zm9\xff"})
    EXPECT_FALSE(base64_decode(text)) << text;
}

}  // namespace
}  // namespace blixard
