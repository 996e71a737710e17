// Tests quotas, which limit the total resources of a tenant's VMs.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "messages/domain/levels.hpp"
#include "runtime/state/rules/access/quotas.hpp"
#include "tests/unit/state/helpers.hpp"

namespace blixard::state {
namespace {

using testing::code_of;
using testing::fixture;
using testing::GiB;
using ::testing::HasSubstr;

struct quotas : ::testing::Test {
  fixture f;
  void SetUp() override {
    auto n = fixture::node_of(1, 64);
    n.mutable_capacity()->set_memory_bytes(64 * GiB);
    n.set_level(limits::level);
    ASSERT_EQ(code_of(f.register_node(n)), errc::ok);
    pb::Command c;
    c.mutable_cluster_level()->set_level(testing::tested_level());
    ASSERT_EQ(code_of(f.run(c)), errc::ok);
  }
  template <class Change>
  pb::Answer set(Change&& change, const std::string& tenant = "acme") {
    pb::Command c;
    c.mutable_quota_set()->mutable_quota()->set_tenant(tenant);
    change(*c.mutable_quota_set());
    return f.run(c);
  }
  pb::Answer create(const std::string& name, std::uint32_t vcpus = 1,
                    const std::string& tenant = "acme") {
    auto spec = fixture::spec_of(name);
    spec.set_tenant(tenant);
    spec.set_vcpus(vcpus);
    spec.set_memory_bytes(GiB);
    return f.run(fixture::create_command(spec, 1));
  }
  pb::Answer show(const std::string& tenant) {
    pb::Query q;
    q.set_quota_show(tenant);
    return f.ask(q);
  }
};

TEST_F(quotas, limit_the_total_resources_of_a_tenants_vms) {
  set([](auto& s) { s.mutable_quota()->set_vcpus(4); });
  EXPECT_EQ(code_of(create("a", 3)), errc::ok);
  const auto refused = create("b", 2);
  EXPECT_EQ(code_of(refused), errc::quota_exceeded);
  EXPECT_EQ(refused.message(), "tenant 'acme' may have 4 vcpus, has 3, and this VM needs 2");
  EXPECT_EQ(code_of(create("b", 1)), errc::ok) << "the limit is inclusive";
  EXPECT_EQ(code_of(create("b", 9, "other")), errc::ok)
      << "a tenant without a quota is not limited";
  set([](auto& s) { s.mutable_quota()->set_memory_bytes(2 * GiB); });
  set([](auto& s) { s.add_lift(pb::Quota::kVcpusFieldNumber); });
  EXPECT_THAT(
      create("c", 9).message(),
      HasSubstr(testing::worded("may have 2G memory, has 2G", "may have 2 GiB memory, has 2 GiB")));
}

TEST_F(quotas, lowering_a_quota_below_current_usage_stops_no_vm) {
  create("a");
  create("b");
  set([](auto& s) { s.mutable_quota()->set_vms(1); });
  EXPECT_EQ(f.sm.vm("acme", "a")->phase(), pb::PHASE_SCHEDULED);
  EXPECT_EQ(code_of(create("c")), errc::quota_exceeded);
}

struct storage_quotas : quotas {
  void SetUp() override {
    if (testing::tested_level() < storage_quota_level)
      GTEST_SKIP() << "requires a higher feature level";
    quotas::SetUp();
    set([](auto& s) { s.mutable_quota()->set_disk_bytes(4 * GiB); });
  }
  pb::Answer execute(const std::string& text) {
    return f.run(testing::from_text<pb::Command>(text));
  }
  /// Adds an image of a 4 GiB disk that holds `used_gib` of data.
  pb::Answer add_image(const std::string& fields, char hash, std::uint64_t used_gib) {
    return execute("image_add { node: 1 image { " + fields + " files { hash: '" +
                   std::string(32, hash) +
                   "' format: 'raw' bytes: 4294967296 disk_bytes: 4294967296 used_bytes: " +
                   std::to_string(used_gib * GiB) + " } } }");
  }
  std::uint64_t used_gib() {
    return show("acme").quotas().items(0).used().takes().disk_bytes() / GiB;
  }
};

TEST_F(storage_quotas, count_the_data_of_a_tenants_images_and_snapshots_once) {
  EXPECT_EQ(add_image("name: 'shared'", 's', 4).message(), "");
  EXPECT_EQ(add_image("name: 'a' tenant: 'acme'", 'a', 3).message(), "");
  EXPECT_EQ(add_image("name: 'same' tenant: 'acme'", 'a', 3).message(), "");
  const std::string snapshot = "name: 'b' source { tenant: 'acme' vm: 'db' }";
  EXPECT_EQ(add_image(snapshot, 'b', 2).message(),
            testing::worded(
                "tenant 'acme' may have 4G disk, has 3G, and this snapshot needs 2G",
                "tenant 'acme' may have 4 GiB disk, has 3 GiB, and this snapshot needs 2 GiB"));
  EXPECT_EQ(add_image(snapshot, 'b', 1).message(), "");
  EXPECT_EQ(used_gib(), 4U);
  const std::string disk = "disk_create { tenant: 'acme' name: 'd' bytes: 1073741824 }";
  EXPECT_THAT(execute(disk).hint(), HasSubstr(testing::worded("4G is in images and snapshots",
                                                              "4 GiB is in images and snapshots")));
  execute("image_delete: 'b'");
  EXPECT_EQ(execute(disk).message(), "");
}

TEST_F(storage_quotas, count_the_image_of_an_import_only_until_its_vm_exists) {
  EXPECT_EQ(add_image("name: 'a' tenant: 'acme' passing: true", 'a', 4).message(), "");
  EXPECT_EQ(code_of(add_image("name: 'b' tenant: 'acme' passing: true", 'b', 1)),
            errc::quota_exceeded);
  EXPECT_EQ(
      execute(
          "vm_create { spec { tenant: 'acme' name: 'db' image: 'a' desired: DESIRED_STOPPED } }")
          .message(),
      "");
  EXPECT_EQ(used_gib(), 4U);
}

TEST_F(quotas, are_shown_with_their_usage) {
  EXPECT_EQ(code_of(show("acme")), errc::not_found);
  for (const char* tenant : {"b", "acme", "c"})
    set([](auto& s) { s.mutable_quota()->set_vms(5); }, tenant);
  create("a", 3);
  const auto one = show("acme").quotas().items(0);
  EXPECT_EQ(one.vms(), 5U);
  EXPECT_FALSE(one.has_disk_bytes());
  EXPECT_EQ(one.used().vms(), 1U);
  EXPECT_EQ(one.used().takes().vcpus(), 3U);
  EXPECT_EQ(one.used().takes().memory_bytes(), GiB);
  pb::Query q;
  q.mutable_quota_list()->set_limit(2);
  auto page = f.ask(q).quotas();
  ASSERT_EQ(page.items_size(), 2);
  EXPECT_EQ(page.items(0).tenant(), "acme");
  EXPECT_EQ(page.items(0).used().vms(), 1U);
  EXPECT_TRUE(page.truncated());
  q.mutable_quota_list()->set_after(page.next());
  page = f.ask(q).quotas();
  ASSERT_EQ(page.items_size(), 1);
  EXPECT_EQ(page.items(0).tenant(), "c");
  EXPECT_FALSE(page.truncated());
  pb::Command c;
  c.set_quota_delete("acme");
  EXPECT_EQ(code_of(f.run(c)), errc::ok);
  EXPECT_EQ(code_of(f.run(c)), errc::not_found);
}

}  // namespace
}  // namespace blixard::state
