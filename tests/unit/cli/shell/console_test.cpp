// Claims about what a console shows of the past.
#include "runtime/cli/shell/console.hpp"

#include <gtest/gtest.h>

namespace blixard::shell {
namespace {

TEST(console, what_was_printed_before_asks_the_terminal_nothing) {
  EXPECT_EQ(without_questions("\x1B[1;31mred\x1B[0m\x1B[6n # \x1B[c\x1B[?6c\x1BZ\x05"
                              "end\x1B["),
            "\x1B[1;31mred\x1B[0m # end\x1B[");
}

}  // namespace
}  // namespace blixard::shell
