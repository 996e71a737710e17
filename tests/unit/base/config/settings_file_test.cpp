// Tests editing a node's configuration file while preserving the user's comments and formatting.
#include "runtime/base/config/settings_file.hpp"

#include <gtest/gtest.h>

namespace blixard {
namespace {

TEST(settings_file, only_the_lines_of_the_edited_setting_change) {
  auto file = *settings_file::parse(
      "# rack 4\nid = 1\nbootstrap = true\njoin = [\n  \"a:1\",\n]\ndata-dir = '/d' # here\n\n"
      "[label]\nzone = \"a\"",
      "f");
  EXPECT_EQ(file.get("id"), "1");
  EXPECT_EQ(file.get("data-dir"), "/d");
  EXPECT_EQ(file.get("bind"), std::nullopt);
  file.erase("bootstrap");
  file.erase("witness");
  file.set("id", {"7"});
  file.set("join", {"b:1", "c:1"});
  file.set("witness", {"true"});
  EXPECT_EQ(
      file.text(),
      "# rack 4\nid = 7\njoin = [\"b:1\", \"c:1\"]\ndata-dir = '/d' # here\nwitness = true\n\n"
      "[label]\nzone = \"a\"\n");
}

TEST(settings_file, setting_a_list_replaces_a_table) {
  auto file = *settings_file::parse("id = 1\n[label]\nzone = 'a'\n[dial]\n2 = 'h:1'\n", "f");
  file.set("label", {"zone=b"});
  EXPECT_EQ(file.text(), "label = [\"zone=b\"]\nid = 1\n[dial]\n2 = 'h:1'\n");
}

TEST(settings_file, any_string_round_trips) {
  settings_file file;
  const std::string odd = "/a \"b\"\\\n\x7f ü";
  file.set("data-dir", {odd});
  EXPECT_EQ(file.get("data-dir"), odd);
}

TEST(settings_file, invalid_toml_is_rejected_with_its_line_number) {
  EXPECT_TRUE(settings_file::parse("id = 1\nname =\n", "f").error().message.starts_with("f:2: "));
}

}  // namespace
}  // namespace blixard
