// Tests what protection blocks besides the table of operations, and who may lift it.
#include <gmock/gmock.h>

#include "tests/unit/combined/model/applied_stacks.hpp"

namespace blixard::model {
namespace {

using ::testing::HasSubstr;

struct protection : ::testing::Test {
  void SetUp() override {
    for (const char* line :
         {"access grant root admin --tenant *", "access grant olga operator --tenant default",
          "access grant adam admin --tenant default"})
      ASSERT_EQ(c.type(line).message(), "");
  }
  std::string as(const std::string& user, const std::string& line, const std::string& text = {}) {
    c.user = user;
    return c.stack(line, text);
  }
  std::string type_as(const std::string& user, const std::string& line) {
    const auto inv = *cli::parse_command(*cli::split_words(line));
    pb::Command command;
    EXPECT_TRUE(parse(command, inv.spec->build(inv, {})->body));
    command.mutable_who()->set_name(user);
    return c.run_with_ids(command).message();
  }
  applied_stacks c;
};

TEST_F(protection, an_operator_can_set_it_and_only_an_admin_can_lift_it) {
  EXPECT_EQ(type_as("olga", "vm create db --stopped --protection on"), "");
  EXPECT_EQ(type_as("olga", "disk create data --size 1G --protection on"), "");
  for (const std::string what : {"vm", "disk"}) {
    const std::string name = what == "vm" ? " db" : " data";
    EXPECT_THAT(type_as("adam", what + " delete" + name), HasSubstr("is protected"));
    EXPECT_THAT(type_as("olga", what + " set" + name + " --protection off"), HasSubstr("admin"));
    EXPECT_EQ(type_as("adam", what + " set" + name + " --protection off"), "");
    EXPECT_EQ(type_as("olga", what + " delete" + name), "");
  }
}

TEST_F(protection, a_disk_that_is_detached_from_a_protected_vm_stays_protected) {
  ASSERT_EQ(type_as("olga", "vm create db --disk 1G --stopped --protection on"), "");
  ASSERT_EQ(type_as("olga", "disk detach db"), "");
  EXPECT_THAT(type_as("olga", "disk delete db"), HasSubstr("is protected"));
}

TEST_F(protection, a_vm_cannot_be_both_protected_and_about_to_lose_its_data) {
  EXPECT_THAT(type_as("olga", "vm create job --ttl 1h --protection on"),
              HasSubstr("cannot delete itself"));
  ASSERT_EQ(type_as("olga", "vm create job --ttl 1h"), "");
  EXPECT_THAT(type_as("olga", "vm set job --protection on"), HasSubstr("delete itself"));
  EXPECT_EQ(type_as("olga", "vm set job --protection on --ttl never"), "");
  EXPECT_THAT(type_as("olga", "vm set job --on-exit delete"), HasSubstr("is protected"));
}

TEST_F(protection, a_stack_neither_prunes_nor_replaces_and_lifts_it_only_if_it_says_so) {
  const auto stack = [](const std::string& db, const std::string& data) {
    return "{stack: s, vms: {other: {state: stopped}" + db + "}, disks: {" + data + "}}";
  };
  ASSERT_THAT(as("adam", "apply",
                 stack(", db: {disk: 2G, protection: on}", "data: {size: 1G, protection: on}")),
              HasSubstr("3 created"));
  EXPECT_THAT(as("adam", "diff", stack(", db: {disk: 2G}", "data: {size: 1G}")),
              HasSubstr("no changes"));
  EXPECT_THAT(
      as("adam", "apply --replace db --delete-data", stack(", db: {disk: 1G}", "data: {size: 1G}")),
      HasSubstr("is protected"));
  EXPECT_THAT(as("adam", "apply --prune --delete-data", stack("", "data: {size: 1G}")),
              HasSubstr("is protected"));
  EXPECT_THAT(as("adam", "apply --prune --delete-data", stack(", db: {disk: 2G}", "")),
              HasSubstr("is protected"));
  const auto lifted =
      stack(", db: {disk: 2G, protection: off}", "data: {size: 1G, protection: off}");
  EXPECT_THAT(as("olga", "apply", lifted), HasSubstr("permission_denied"));
  EXPECT_THAT(as("adam", "apply", lifted), HasSubstr("2 changed"));
  EXPECT_THAT(as("adam", "apply --prune --delete-data", stack("", "")), HasSubstr("2 deleted"));
}

}  // namespace
}  // namespace blixard::model
