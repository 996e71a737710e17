// Tests that each tenant has its own names for images and policies, and what a taken name reveals.
#include <gmock/gmock.h>

#include "runtime/state/rules/data/images.hpp"
#include "runtime/state/tables/dry_run.hpp"
#include "tests/unit/combined/model/applied_stacks.hpp"

namespace blixard::model {
namespace {

using ::testing::HasSubstr;
using ::testing::Not;

const std::string gold_and_nightly =
    "images: {gold: {url: 'https://example.org/gold', sha256: '" + std::string(64, 'c') +
    "'}}, policies: {nightly: {do: snapshot, all: true, zone: UTC}}";

/// `ann` is an operator of the tenant `lab` only.
struct namesakes : applied_stacks {
  namesakes() { EXPECT_EQ(type("access grant ann operator --tenant lab").message(), ""); }

  void SetUp() override {}  // the constructor has made the cluster

  std::string as_ann(const std::string& line) {
    user = "ann";
    auto out = stack(line);
    user.clear();
    return out;
  }
  void add_gold(const std::string& tenant, char hash, const std::string& more = {}) {
    add_image("gold", hash, "tenant: '" + tenant + "' " + more);
  }
  pb::Vm db_of(const std::string& tenant) { return *f.sm.vm(tenant, "db"); }
};

TEST(namesakes_of_another_tenant, change_no_answer) {
  const auto session = [](const std::string& image, const std::string& policy) {
    namesakes c;
    c.add_image(image, 's', "tenant: 'shop'");
    EXPECT_EQ(c.type("policy create " + policy + " --do snapshot --all --tenant shop").message(),
              "");
    c.add_gold("lab", 'l');
    std::string out;
    for (const char* line :
         {"policy create nightly --do snapshot --all", "policy create nightly --do snapshot --all",
          "policy set nightly --pause", "policy run nightly", "policy show nightly", "policy list",
          "image show gold", "image list", "vm create db --image gold --stopped",
          "policy delete nightly", "policy delete nightly"})
      out += c.as_ann(std::string{line} + " --tenant lab");
    EXPECT_EQ(c.db_of("lab").disks(0).base(), std::string(32, 'l'));
    return out;
  };
  const auto beside_namesakes = session("gold", "nightly");
  EXPECT_THAT(beside_namesakes, HasSubstr("policy 'nightly' already exists"));
  EXPECT_EQ(beside_namesakes, session("silver", "weekly"));
}

TEST_F(namesakes, whoever_sees_both_must_say_which_one_is_meant) {
  for (const std::string tenant : {"shop", "lab"}) {
    add_gold(tenant, tenant[0]);
    ASSERT_EQ(type("policy create nightly --do snapshot --all --tenant " + tenant).message(), "");
  }
  for (const char* line : {"image show gold", "image delete gold", "policy show nightly",
                           "policy set nightly --pause", "policy delete nightly"})
    EXPECT_THAT(stack(line), HasSubstr("exists in several tenants")) << line;
  EXPECT_THAT(stack("policy list"),
              ::testing::AllOf(HasSubstr("lab/nightly"), HasSubstr("shop/nightly")));
  ASSERT_EQ(type("policy create nightly --do snapshot --all").message(), "");
  EXPECT_EQ(type("policy run nightly").policies().items(0).tenant(), "default");
  EXPECT_EQ(type("policy set shop/nightly --pause").policies().items(0).tenant(), "shop");
  EXPECT_THAT(stack("policy show nightly --tenant lab"), Not(HasSubstr("paused")));
  EXPECT_EQ(type("image delete lab/gold").message(), "");
  EXPECT_THAT(stack("image show gold"), HasSubstr("gold"));
  EXPECT_THAT(type("image delete base --tenant lab").message(), HasSubstr("is shared"));
  EXPECT_THAT(as_ann("image show base --tenant lab"), Not(HasSubstr("error")));
}

TEST_F(namesakes, what_serves_all_tenants_keeps_its_name_to_itself) {
  const auto add = [this](const std::string& name, const std::string& tenant) {
    return code_of(f.run(from_text<pb::Command>(
        "image_add { node: 1 image { name: '" + name + "' tenant: '" + tenant +
        "' files { hash: '" + std::string(32, 'x') + "' disk_bytes: 1 format: 'raw' } } }")));
  };
  add_gold("shop", 's');
  EXPECT_EQ(add("gold", ""), errc::already_exists);
  EXPECT_EQ(add("base", "lab"), errc::already_exists);
  ASSERT_EQ(type("policy create all --do snapshot --all --tenant '*'").message(), "");
  EXPECT_THAT(as_ann("policy create all --do snapshot --all --tenant lab"), HasSubstr("exists"));
}

TEST_F(namesakes, a_vm_gets_its_tenants_image_and_never_falls_back_to_that_of_another) {
  add_gold("shop", 's');
  add_gold("lab", 'l');
  ASSERT_EQ(type("vm create lab/db --image gold --stopped").message(), "");
  EXPECT_THAT(type("vm create db --image gold").message(), HasSubstr("exists in several tenants"));
  EXPECT_EQ(db_of("lab").disks(0).base(), std::string(32, 'l'));
  auto lost = db_of("lab");
  ASSERT_EQ(type("vm delete lab/db --now").message(), "");
  ASSERT_EQ(type("image delete lab/gold").message(), "");
  const auto tables = state::scratch_tables(f.sm.contents());
  state::replace_missing_bases(state::command_context{*tables}, lost);
  EXPECT_EQ(lost.disks(0).base(), "");
}

TEST_F(namesakes, a_cd_in_one_tenants_drive_does_not_keep_its_namesake_from_being_deleted) {
  add_gold("shop", 's', "cd {}");
  add_gold("lab", 'l', "cd {}");
  add_gold("crm", 's', "cd {}");
  ASSERT_EQ(type("vm create db --cdrom gold --stopped --tenant shop").message(), "");
  EXPECT_EQ(type("image delete lab/gold").message(), "");
  EXPECT_EQ(type("image delete crm/gold").message(), "");
  EXPECT_THAT(type("image delete gold").message(), HasSubstr("is in use"));
}

TEST_F(namesakes, a_tenants_admin_must_confirm_a_role_for_a_user_whom_somebody_else_has_added) {
  for (const char* line :
       {"access grant ann admin --tenant lab", "access grant ann auditor",
        "access grant bob viewer --tenant crm", "access revoke locked-out", "access revoke '*'"})
    ASSERT_EQ(type(line).message(), "") << line;
  f.run(from_text<pb::Command>("token_create { name: 'unlisted' lasts_seconds: 100 hash: '" +
                               std::string(32, 'x') + "' }"));
  const auto add = [this](const std::string& words) {
    return as_ann("access grant " + words + " operator --tenant lab");
  };
  for (const std::string name : {"bob", "locked-out", "unlisted"}) {
    EXPECT_THAT(add(name), ::testing::AllOf(HasSubstr("is taken"), Not(HasSubstr("crm"))));
    EXPECT_THAT(add(name + " --existing-user"), HasSubstr(name + ": operator in lab"));
  }
  for (const char* name : {"carol", "carol", "bob", "group:crm"})
    EXPECT_THAT(add(name), HasSubstr("operator in lab"));
  as_ann("access revoke carol --tenant lab");
  EXPECT_THAT(add("carol"), HasSubstr("carol: operator in lab")) << "the admin's own former user";
}

TEST_F(namesakes, each_tenants_stack_manages_its_own) {
  const auto file = [](const std::string& tenant, const std::string& objects) {
    return "{stack: s, tenant: " + tenant + ", " + objects + "}";
  };
  for (const char* tenant : {"shop", "lab"})
    EXPECT_THAT(stack("apply", file(tenant, gold_and_nightly)), HasSubstr("2 created"));
  for (const char* tenant : {"shop", "lab"})
    EXPECT_THAT(stack("diff", file(tenant, gold_and_nightly)), HasSubstr("no changes"));
  EXPECT_THAT(stack("diff", "{tenant: crm, " + gold_and_nightly + "}"), HasSubstr("2 to create"));
  EXPECT_THAT(stack("export --object policy/nightly --tenant crm"),
              HasSubstr("there is no policy"));
  EXPECT_THAT(stack("export --tenant shop"), HasSubstr("nightly"));
  notes.clear();
  stack("export");
  EXPECT_THAT(notes, HasSubstr("is omitted, because another tenant has that name too"));
  const std::string later =
      "policies: {nightly: {do: snapshot, all: true, zone: UTC, at: '05:00'}}";
  EXPECT_THAT(stack("apply --prune", file("shop", later)), Not(HasSubstr("error")));
  EXPECT_THAT(stack("diff", file("lab", gold_and_nightly)), HasSubstr("no changes"));
  EXPECT_THAT(stack("image show gold --tenant shop"), HasSubstr("there is no image"));
  EXPECT_THAT(stack("policy show shop/nightly"), HasSubstr("05:00"));
}

}  // namespace
}  // namespace blixard::model
