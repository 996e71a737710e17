// Tests the filtering of earlier console output before it is replayed to a terminal.
#include "runtime/cli/shell/console.hpp"

#include <gtest/gtest.h>

namespace blixard::shell {
namespace {

TEST(console, terminal_queries_are_removed_from_replayed_output) {
  EXPECT_EQ(strip_terminal_queries("\x1B[1;31mred\x1B[0m\x1B[6n # \x1B[c\x1B[?6c\x1BZ\x05"
                                   "end\x1B["),
            "\x1B[1;31mred\x1B[0m # end\x1B[");
}

}  // namespace
}  // namespace blixard::shell
