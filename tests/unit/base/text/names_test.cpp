// Claims about names that have parts.
#include "runtime/base/text/names.hpp"

#include <gtest/gtest.h>

namespace blixard {
namespace {

TEST(snapshot_name, has_its_vm_and_the_tenant_where_that_is_not_the_usual_one) {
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

TEST(snapshot_name, of_one_snapshot_there_is_one) {
  for (const char* wrong : {"", "before", "@", "db@", "@before", "db@a@b", "a/b/db@x", "/db@x",
                            "db@a/b", "Db@x", "default/db@x"})
    EXPECT_FALSE(snapshot_name::parse(wrong)) << wrong;
}

}  // namespace
}  // namespace blixard
