#include "runtime/guard/shared/commands.hpp"

#include <gtest/gtest.h>

#include <set>

namespace blixard::vm::guard_commands {
namespace {

TEST(guard_commands, keep_the_text_that_released_guards_understand) {
  const std::vector<std::pair<any, std::string>> all{
      {terminate{}, "term"},
      {kill{}, "kill"},
      {pause{}, "stop"},
      {resume{}, "cont"},
      {decide{R"({"a": 1})"}, R"(decide {"a": 1})"},
      {set_disks{"{}"}, "disks {}"},
      {unplug{"ab12"}, "unplug ab12"},
      {close_disks{}, "close"},
      {suspend{7}, "suspend 7"},
      {cancel_suspend{}, "unsuspend"},
      {copy_memory{}, "copy-memory"},
      {send_memory{7}, "leave 7"},
      {target_digest{7, "0f"}, "theirs 7 0f"},
      {fail_migration{7, "no reply"}, "lost 7 no reply"},
      {receive_memory{}, "arrive"},
      {make_digest{}, "digest"},
      {take_locks{}, "locks"},
      {keep_mark{7, "5"}, "mark 7 5"},
      {plug_backup{}, "backup"},
      {udp_answers{"on"}, "udp-answers on"}};
  std::set<std::size_t> kinds;
  for (const auto& [command, line] : all) {
    kinds.insert(command.index());
    EXPECT_EQ(encode(command), line);
    const auto decoded = decode(line);
    ASSERT_TRUE(decoded) << line;
    EXPECT_EQ(encode(*decoded), line);
  }
  EXPECT_EQ(kinds.size(), std::variant_size_v<any>);
}

TEST(guard_commands, an_unknown_verb_or_a_wrong_argument_is_rejected) {
  for (const auto* line : {"", "explode", "kill now", "suspend", "suspend x", "leave 7 8", " kill"})
    EXPECT_FALSE(decode(line)) << line;
}

}  // namespace
}  // namespace blixard::vm::guard_commands
