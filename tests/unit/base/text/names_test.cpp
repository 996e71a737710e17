// Tests parsing of snapshot names, which have the form [TENANT/]VM@NAME.
#include "runtime/base/text/names.hpp"

#include <gtest/gtest.h>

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

}  // namespace
}  // namespace blixard
