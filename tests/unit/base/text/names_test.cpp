// Tests parsing of snapshot names, which have the form [TENANT/]VM@NAME.
#include "runtime/base/text/names.hpp"

#include <gtest/gtest.h>

#include "runtime/base/text/derived_name.hpp"

namespace blixard {
namespace {

TEST(snapshot_name, includes_the_vm_and_any_non_default_tenant) {
  const auto plain = snapshot_name::parse("db@before-update");
  ASSERT_TRUE(plain);
  EXPECT_EQ(plain->tenant, default_tenant);
  EXPECT_EQ(plain->vm, "db");
  EXPECT_EQ(plain->name, "before-update");
  const auto other = snapshot_name::parse("acme/db@before");
  ASSERT_TRUE(other);
  EXPECT_EQ(other->tenant, "acme");
  for (const auto& one : {*plain, *other})
    EXPECT_EQ(snapshot_name::parse(one.text())->text(), one.text());
}

TEST(snapshot_name, only_the_canonical_form_is_accepted) {
  for (const char* wrong : {"", "before", "@", "db@", "@before", "db@a@b", "a/b/db@x", "/db@x",
                            "db@a/b", "Db@x", "default/db@x"})
    EXPECT_FALSE(snapshot_name::parse(wrong)) << wrong;
}

TEST(derived_name, is_always_a_valid_name_and_stays_distinct) {
  EXPECT_EQ(derived_name("data", "web"), "data-web");
  const std::string longest(63, 'a');
  EXPECT_EQ(derived_name(longest.substr(2), "b"), longest.substr(2) + "-b");
  const auto other = longest.substr(1) + "b";
  for (const auto& [a, b] :
       {std::pair{derived_name(longest, "disk2"), derived_name(other, "disk2")},
        std::pair{derived_name("data", longest), derived_name("data", other)}}) {
    EXPECT_TRUE(is_dns_label(a)) << a;
    EXPECT_NE(a, b);
  }
  EXPECT_TRUE(derived_name(longest, "disk2").ends_with("-disk2"));
  EXPECT_TRUE(derived_name("data", longest).starts_with("data-aaa"));
}

}  // namespace
}  // namespace blixard
