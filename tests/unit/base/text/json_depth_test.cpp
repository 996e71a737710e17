// Tests the check that rejects deeply nested JSON before it is parsed.
#include "runtime/base/text/json_depth.hpp"

#include <string>

namespace blixard {
namespace {

std::string nested(int depth) {
  const auto n = static_cast<std::size_t>(depth);
  return std::string(n, '[') + std::string(n, ']');
}

TEST(nests_too_deeply, counts_depth_not_the_number_of_brackets) {
  EXPECT_FALSE(nests_too_deeply(""));
  EXPECT_FALSE(nests_too_deeply(nested(json_depth_max)));
  EXPECT_TRUE(nests_too_deeply(nested(json_depth_max + 1)));
  EXPECT_TRUE(nests_too_deeply(std::string(1'000'000, '{')));
  std::string wide;
  for (int i = 0; i < 1000; ++i) wide += "[{}],";
  EXPECT_FALSE(nests_too_deeply(wide));
}

TEST(nests_too_deeply, ignores_brackets_in_strings) {
  EXPECT_FALSE(nests_too_deeply("\"" + nested(1000) + "\""));
  EXPECT_FALSE(nests_too_deeply(R"("a\"[[" )" + nested(10)));
  EXPECT_TRUE(nests_too_deeply(R"("a\\" )" + nested(1000)));
}

}  // namespace
}  // namespace blixard
