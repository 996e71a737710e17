// Tests edit distance, "did you mean" suggestions, and the flag parser's errors.
#include "runtime/base/text/suggest.hpp"
#include "runtime/base/config/flags.hpp"

namespace blixard {
namespace {

TEST(edit_distance, counts_single_changes_and_swaps_of_neighbours) {
  EXPECT_EQ(edit_distance("", ""), 0u);
  EXPECT_EQ(edit_distance("list", "list"), 0u);
  EXPECT_EQ(edit_distance("lsit", "list"), 1u);
  EXPECT_EQ(edit_distance("lst", "list"), 1u);
  EXPECT_EQ(edit_distance("lisst", "list"), 1u);
  EXPECT_EQ(edit_distance("last", "list"), 1u);
  EXPECT_EQ(edit_distance("kitten", "sitting"), 3u);
  EXPECT_EQ(edit_distance("", "abc"), 3u);
}

TEST(nearest, suggests_only_close_matches) {
  const std::vector<std::string> names{"create", "delete", "list", "logs", "stop", "start"};
  EXPECT_EQ(nearest("craete", names), "create");
  EXPECT_EQ(nearest("delte", names), "delete");
  EXPECT_EQ(nearest("lost", names), "list");  // on a tie, the first name wins
  EXPECT_EQ(nearest("banana", names), "");
  EXPECT_EQ(nearest(std::string(100'000, 'x'), names), "");
  EXPECT_EQ(did_you_mean("strat", names), "did you mean start?");
  EXPECT_EQ(did_you_mean("banana", names), "");
}

TEST(nearest, accepts_an_unambiguous_prefix) {
  const std::vector<std::string> names{"--bootstrap", "--election-min-ms", "--election-max-ms"};
  EXPECT_EQ(nearest("--boot", names), "--bootstrap");
  EXPECT_EQ(nearest("--election", names), "");
  EXPECT_EQ(nearest("--bo", names), "") << "a two-letter prefix is too short";
  EXPECT_EQ(nearest("--", names), "");
  EXPECT_EQ(nearest("", names), "");
}

TEST(nearest, does_not_suggest_a_different_single_letter_flag) {
  const std::vector<std::string> names{"-o", "-n", "--output"};
  EXPECT_EQ(nearest("-x", names), "");
}

TEST(flag_parser, errors_describe_the_command_line) {
  const auto parse = [](const std::vector<std::string>& args) {
    std::string id;
    flag_parser parser;
    parser.option("--id", id);
    return parser.parse(args);
  };
  EXPECT_EQ(parse({"--id", "1", "--id", "2"}).error(), "--id is given twice");
  EXPECT_EQ(parse({"--id"}).error(), "--id needs a value");
  EXPECT_EQ(parse({"a", "--id", "1", "--other"}).value(),
            (std::vector<std::string>{"a", "--other"}));
}

}  // namespace
}  // namespace blixard
