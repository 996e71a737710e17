// Tests list queries. They are built in chunks from a consistent view of the state, and pagination
// skips no item.
#include "runtime/state/core/listing.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <set>

#include "tests/unit/state/helpers.hpp"

namespace blixard::state {
namespace {

using ::testing::ElementsAre;
using testing::fixture;
using ::testing::IsEmpty;

std::vector<std::string> names_in(const pb::Answer& a) {
  std::vector<std::string> out;
  for (const auto& vm : a.vms().vms()) out.push_back(vm.spec().tenant() + "/" + vm.spec().name());
  return out;
}

/// Three nodes, and labelled VMs in two tenants.
struct two_tenants : fixture {
  two_tenants() {
    for (std::uint64_t id = 1; id <= 3; ++id) register_node(id);
    for (const char* name : {"db-1", "db-2", "web-1", "web-2"}) create_labelled("default", name);
    for (const char* name : {"db-1", "web-9"}) create_labelled("acme", name);
  }
  void create_labelled(const std::string& tenant, const std::string& name) {
    auto s = spec_of(name);
    s.set_tenant(tenant);
    auto& l = *s.add_labels();
    l.set_key("role");
    l.set_value(name.substr(0, name.find('-')));
    EXPECT_EQ(testing::code_of(create(s, 1 + name.back() % 2)), errc::ok);
  }
  std::vector<std::string> complete(const std::string& prefix) const {
    pb::Query q;
    q.mutable_complete()->set_prefix(prefix);
    const auto a = ask(q);
    return {a.lines().lines().begin(), a.lines().lines().end()};
  }
};

TEST(listing, vms_are_sorted_by_tenant_and_name_and_paginated) {
  two_tenants f;
  pb::Query q;
  q.mutable_vm_list()->set_limit(4);
  const auto first = f.ask(q);
  EXPECT_THAT(names_in(first),
              ElementsAre("acme/db-1", "acme/web-9", "default/db-1", "default/db-2"));
  EXPECT_TRUE(first.vms().truncated());
  q.mutable_vm_list()->set_after(first.vms().next());
  const auto second = f.ask(q);
  EXPECT_THAT(names_in(second), ElementsAre("default/web-1", "default/web-2"));
  EXPECT_FALSE(second.vms().truncated());
  EXPECT_THAT(second.vms().next(), IsEmpty());
}

TEST(listing, pagination_continues_after_the_last_listed_vm_was_deleted) {
  two_tenants f;
  pb::Query q;
  q.mutable_vm_list()->set_tenant("default");
  q.mutable_vm_list()->set_limit(2);
  const auto first = f.ask(q);
  q.mutable_vm_list()->set_after(first.vms().next());
  f.act("db-2", pb::VM_DELETE);
  auto gone = f.vm_report_for("db-2", pb::PHASE_STOPPED);
  gone.set_gone(true);
  f.report(f.vm("db-2").node(), gone);
  EXPECT_EQ(f.vm("db-2").id(), 0);
  f.create_labelled("default", "db-3");
  EXPECT_THAT(names_in(f.ask(q)), ElementsAre("default/db-3", "default/web-1"));
  q.mutable_vm_list()->set_after("web-1");
  EXPECT_THAT(names_in(f.ask(q)), ElementsAre("default/web-2"))
      << "the cursor may be a name without a tenant";
}

TEST(listing, all_filters_must_match_and_truncated_means_that_more_vms_match) {
  two_tenants f;
  pb::Query q;
  auto& list = *q.mutable_vm_list();
  auto& role = *list.add_labels();
  role.set_key("role");
  role.set_value("web");
  EXPECT_THAT(names_in(f.ask(q)), ElementsAre("acme/web-9", "default/web-1", "default/web-2"));
  list.set_node(f.vm("web-1").node());
  list.set_limit(2);
  EXPECT_THAT(names_in(f.ask(q)), ElementsAre("acme/web-9", "default/web-1"));
  EXPECT_FALSE(f.ask(q).vms().truncated()) << "the remaining VMs do not match";
  list.add_phases(pb::PHASE_RUNNING);
  EXPECT_THAT(names_in(f.ask(q)), IsEmpty());
  f.observe("web-1", pb::PHASE_RUNNING);
  EXPECT_THAT(names_in(f.ask(q)), ElementsAre("default/web-1"));
  role.set_negate(true);
  EXPECT_THAT(names_in(f.ask(q)), IsEmpty());
}

TEST(listing, listed_vms_have_all_fields_except_events) {
  two_tenants f;
  pb::Query q;
  q.mutable_vm_list()->set_tenant("acme");
  auto expected = *f.sm.vm("acme", "db-1");
  EXPECT_GT(expected.events_size(), 0);
  expected.clear_events();
  EXPECT_EQ(f.ask(q).vms().vms(0).SerializeAsString(), expected.SerializeAsString());
}

TEST(listing, completion_finds_names_by_prefix_in_every_tenant) {
  two_tenants f;
  EXPECT_THAT(f.complete("web"), ElementsAre("web-9", "web-1", "web-2"));
  EXPECT_THAT(f.complete("db-2"), ElementsAre("db-2"));
  EXPECT_THAT(f.complete("x"), IsEmpty());
  EXPECT_EQ(f.complete("").size(), 6);
}

TEST(listing, nodes_are_paginated_filtered_by_label_and_completed_by_prefix) {
  fixture f;
  for (const std::uint64_t id : {1, 2, 10, 12, 20, 100, 123}) {
    auto n = fixture::node_of(id);
    auto& l = *n.add_labels();
    l.set_key("odd");
    l.set_value(id % 2 == 1 ? "yes" : "no");
    f.register_node(n);
  }
  pb::Query q;
  q.mutable_node_list()->set_limit(3);
  std::vector<std::uint64_t> seen;
  for (bool more = true; more;) {
    const auto page = f.ask(q).nodes();
    for (const auto& n : page.nodes()) seen.push_back(n.id());
    q.mutable_node_list()->set_after(page.next());
    more = page.truncated();
  }
  EXPECT_THAT(seen, ElementsAre(1, 2, 10, 12, 20, 100, 123));
  q.mutable_node_list()->set_after(0);
  q.mutable_node_list()->add_labels()->set_key("odd");
  q.mutable_node_list()->mutable_labels(0)->set_value("yes");
  EXPECT_EQ(f.ask(q).nodes().nodes_size(), 2);

  const auto complete = [&](const std::string& prefix) {
    pb::Query c;
    c.mutable_complete()->set_what(pb::Complete::NODES);
    c.mutable_complete()->set_prefix(prefix);
    const auto a = f.ask(c);
    return std::vector<std::string>{a.lines().lines().begin(), a.lines().lines().end()};
  };
  EXPECT_THAT(complete("1"), ElementsAre("1", "10", "12", "100", "123"));
  EXPECT_THAT(complete("12"), ElementsAre("12", "123"));
  EXPECT_EQ(complete("").size(), 7);
  for (const char* none : {"0", "x", "1x", "3", "18446744073709551615", "99999999999999999999"})
    EXPECT_THAT(complete(none), IsEmpty()) << none;
  auto named = fixture::node_of(12);
  named.set_name("rack-7");
  named.set_incarnation(2);
  f.register_node(named);
  EXPECT_THAT(complete("ra"), ElementsAre("rack-7"));
}

TEST(listing, binary_keys_are_paginated_like_text_keys) {
  fixture f;
  std::set<std::string> all;
  for (int i = 0; i < 256; ++i) all.insert(std::string{"k"} + static_cast<char>(i));
  all.insert("k");
  for (const auto& key : all) f.put(key, "v");
  f.put("l", "v");
  pb::Query q;
  q.mutable_kv_list()->set_prefix("k");
  q.mutable_kv_list()->set_limit(10);
  std::set<std::string> seen;
  for (bool more = true; more;) {
    const auto page = f.ask(q).kv_items();
    for (const auto& item : page.items()) EXPECT_TRUE(seen.insert(item.key()).second);
    q.mutable_kv_list()->set_after(page.next());
    more = page.truncated();
  }
  EXPECT_EQ(seen, all);
}

TEST(listing, work_per_chunk_is_bounded_and_later_changes_are_not_visible) {
  fixture f;
  for (int i = 0; i < 5000; ++i) f.put("\x01" + std::to_string(i), "v");
  pb::Query q;
  q.mutable_complete()->set_what(pb::Complete::KEYS);
  auto none = f.sm.list(q);
  int chunks = 1;
  while (none->proceed()) ++chunks;
  EXPECT_GT(chunks, 20);
  EXPECT_EQ(none->bytes(), 0);

  q.mutable_kv_list();
  auto list = f.sm.list(q);
  EXPECT_TRUE(list->proceed());
  for (int i = 0; i < 5000; ++i) f.del("\x01" + std::to_string(i));
  while (list->proceed()) {
  }
  std::string bytes;
  for (const auto& chunk : list->take({})) bytes += chunk.text();
  pb::Answer a;
  ASSERT_TRUE(a.ParseFromString(bytes));
  EXPECT_EQ(a.kv_items().items_size(), 5000);
}

}  // namespace
}  // namespace blixard::state
