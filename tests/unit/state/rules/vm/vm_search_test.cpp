// Tests `vm search`: what the terms match, the order, the window and the counts.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <iterator>
#include <string>
#include <vector>

#include "messages/limits.hpp"
#include "tests/unit/state/helpers.hpp"

namespace blixard::state {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;

struct vm_search : ::testing::Test {
  testing::fixture f;

  void SetUp() override {
    for (const std::uint64_t id : {1, 12}) {
      auto node = testing::fixture::node_of(id);
      node.set_level(limits::level);
      node.mutable_capacity()->set_vcpus(1000);
      node.mutable_capacity()->set_memory_bytes(64 * testing::GiB);
      f.register_node(node);
    }
    f.run(testing::from_text<pb::Command>("cluster_level { level: 1 }"));  // disks need level 1
    add("name: 'web-10' memory_bytes: 33554432 labels { key: 'env' value: 'production' }", 12);
    add("name: 'web-2' memory_bytes: 67108864 labels { key: 'env' value: 'Prod' }", 1);
    add("name: 'db' tenant: 'shop' backend: BACKEND_QEMU disk_bytes: 1048576 "
        "labels { key: 'note' value: 'a b' }",
        1);
    f.observe("web-2", pb::PHASE_RUNNING);
  }
  void add(const std::string& spec, std::uint64_t node) {
    ASSERT_EQ(testing::code_of(f.create(testing::from_text<pb::VmSpec>(spec), node)), errc::ok);
  }
  [[nodiscard]] pb::VmItems search(const std::string& request) const {
    return f.ask(testing::from_text<pb::Query>("vm_search { " + request + " }")).vms();
  }
  [[nodiscard]] std::vector<std::string> names(const std::string& request) const {
    const auto found = search(request);
    std::vector<std::string> out;
    for (const auto& vm : found.vms()) out.push_back(vm.spec().name());
    return out;
  }
};

TEST_F(vm_search, every_term_must_match_part_of_a_name_tenant_label_or_address) {
  EXPECT_THAT(names("terms: 'WEB'"), ElementsAre("web-2", "web-10"));
  EXPECT_THAT(names("terms: ['duct', 'web']"), ElementsAre("web-10"));
  EXPECT_THAT(names("terms: 'shop/d'"), ElementsAre("db"));
  EXPECT_THAT(names("terms: 'env='"), ElementsAre("web-2", "web-10"));
  EXPECT_THAT(names("terms: ['web', 'shop']"), IsEmpty());
  EXPECT_THAT(names("terms: 'has:disk'"), ElementsAre("db"));
  EXPECT_THAT(names("terms: 'tenant:default'"), ElementsAre("web-2", "web-10"));
  EXPECT_THAT(names("terms: 'tenant:sho'"), IsEmpty());
}

TEST_F(vm_search, a_full_node_name_state_or_label_does_not_match_longer_ones) {
  const auto first = f.node(1).name();
  ASSERT_TRUE(f.node(12).name().starts_with(first));
  EXPECT_THAT(names("terms: '" + first + "'"), ElementsAre("web-2", "db"));
  EXPECT_THAT(names("terms: 'node:1'"), ElementsAre("web-2", "db"));
  EXPECT_THAT(names("terms: 'node:12'"), ElementsAre("web-10"));
  EXPECT_THAT(names("terms: 'env=prod'"), ElementsAre("web-2"));
  EXPECT_THAT(names("terms: ['note=a', 'b']"), ElementsAre("db"));
  add("name: 'running-late'", 1);
  EXPECT_THAT(names("terms: 'running'"), ElementsAre("web-2"));
}

TEST_F(vm_search, a_term_with_an_at_sign_matches_the_comments_of_ssh_keys) {
  add("name: 'jump' backend: BACKEND_QEMU first_boot { ssh_keys: ['ssh-ed25519 AAAAC3', "
      "'sk-ssh-ed25519@openssh.com AAAAGn Eve@laptop'] }",
      1);
  EXPECT_THAT(names("terms: 'eve@laptop'"), ElementsAre("jump"));
  EXPECT_THAT(names("terms: ['eve@', 'jump']"), ElementsAre("jump"));
  for (const std::string term : {"laptop", "bob@laptop", "@openssh"})
    EXPECT_THAT(names("terms: '" + term + "'"), IsEmpty()) << term;
}

TEST_F(vm_search, sorts_by_a_property_and_then_by_tenant_and_name) {
  EXPECT_THAT(names(""), ElementsAre("web-2", "web-10", "db"));
  EXPECT_THAT(names("reverse: true"), ElementsAre("db", "web-10", "web-2"));
  EXPECT_THAT(names("order: BY_SIZE"), ElementsAre("web-10", "web-2", "db"));
  EXPECT_THAT(names("order: BY_NODE"), ElementsAre("web-2", "db", "web-10"));
  EXPECT_THAT(names("order: BY_STATE"), ElementsAre("web-10", "db", "web-2"));
}

TEST_F(vm_search, windows_cover_all_matches_and_the_counts_cover_all_vms) {
  std::vector<std::string> expected;
  for (int i = 0; i < 500; ++i) {
    expected.push_back("job-" + std::to_string(i));
    add("name: '" + expected.back() + "' memory_bytes: 16777216", 1);
  }
  std::vector<std::string> found;
  for (int offset = 0; offset < 500; offset += 130) {
    const auto request = "terms: 'job' limit: 130 offset: " + std::to_string(offset);
    std::ranges::copy(names(request), std::back_inserter(found));
    EXPECT_EQ(search(request).truncated(), offset + 130 < 500);
  }
  EXPECT_EQ(found, expected);

  const auto beyond = search("terms: 'job' offset: 4000000000");
  EXPECT_THAT(beyond.vms(), IsEmpty());
  EXPECT_FALSE(beyond.truncated());
  EXPECT_EQ(beyond.counts().matching(), 500);
  std::string states;
  for (const auto& one : beyond.counts().states())
    states += one.state() + "=" + std::to_string(one.count()) + " ";
  EXPECT_EQ(states, "scheduled=502 running=1 ");
}

}  // namespace
}  // namespace blixard::state
