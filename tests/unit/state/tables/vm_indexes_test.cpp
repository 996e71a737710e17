// Compares indexes of VMs with a search through all VMs.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <array>
#include <numeric>
#include <optional>
#include <random>
#include <span>
#include <string>
#include <vector>

#include "runtime/state/tables/fleet.hpp"
#include "runtime/state/tables/vm_indexes.hpp"
#include "tests/unit/state/helpers.hpp"

namespace blixard::state {
namespace {

constexpr std::array mentioned_names{"a", "b", "c", "d", "e", "f", "g", "h"};
constexpr std::uint64_t indexed_nodes = 4;

pb::Vm random_indexed_vm(std::uint64_t id, std::mt19937_64& random) {
  const auto name = [&] { return mentioned_names.at(random() % mentioned_names.size()); };
  const auto stack = [&] { return std::string{random() % 2 == 0 ? "" : "tenant/"} + name(); };
  pb::Vm vm;
  vm.set_id(id);
  vm.mutable_spec()->set_name(name());
  vm.mutable_spec()->set_tenant(random() % 2 == 0 ? "t1" : "t2");
  if (random() % 3 != 0) {
    auto& label = *vm.mutable_spec()->add_labels();
    label.set_key("key");
    label.set_value(random() % 2 == 0 ? "v1" : "v2");
  }
  if (random() % 2 == 0) vm.mutable_meta()->set_stack(stack());
  while (random() % 3 == 0) vm.mutable_spec()->add_after(name());
  while (random() % 3 == 0) vm.add_traces(1 + random() % indexed_nodes);
  while (random() % 3 == 0) {
    auto& disk = *vm.add_disks();
    disk.set_name(name());
    disk.mutable_meta()->set_stack(stack());
    while (random() % 3 != 0) disk.add_copies()->set_node(1 + random() % indexed_nodes);
  }
  return vm;
}

/// Returns the VMs whose text form matches the regular expression.
std::vector<vm_id> vms_with_text(std::span<const std::optional<pb::Vm>> vms,
                                 const std::string& text) {
  std::vector<vm_id> out;
  for (const auto& vm : vms)
    if (vm && ::testing::Value(vm->ShortDebugString(), ::testing::ContainsRegex(text)))
      out.emplace_back(vm->id());
  return out;
}

TEST(vm_indexes, find_the_vms_that_a_search_finds) {
  std::mt19937_64 random{1};
  std::array<std::optional<pb::Vm>, 6> vms;
  mention_index mentions;
  node_index nodes;
  label_index labels;
  const auto label = testing::from_text<pb::LabelMatch>("key: 'key' value: 'v1'");
  for (int step = 0; step < 500; ++step) {
    const auto at = random() % vms.size();
    auto& old = vms.at(at);
    auto now = random() % 4 == 0 ? std::nullopt : std::optional{random_indexed_vm(at + 1, random)};
    mentions.update(old ? &*old : nullptr, now ? &*now : nullptr);
    nodes.update(old ? &*old : nullptr, now ? &*now : nullptr);
    labels.update(old ? &*old : nullptr, now ? &*now : nullptr);
    old = std::move(now);
    ASSERT_EQ(labels.candidates("t1", label), vms_with_text(vms, "t1.*v1")) << "step " << step;
    ASSERT_THAT(labels.candidates("", label),
                ::testing::UnorderedElementsAreArray(vms_with_text(vms, "v1")));
    for (const std::string name : mentioned_names)
      ASSERT_EQ(mentions.candidates(name), vms_with_text(vms, name + '"')) << "step " << step;
    for (std::uint64_t node = 1; node <= indexed_nodes; ++node) {
      std::vector<vm_id> found;
      for (const vm_id id : nodes.with_files_on(node_id{node})) found.push_back(id);
      ASSERT_EQ(found, vms_with_text(vms, "(node|traces): " + std::to_string(node)))
          << "step " << step;
    }
  }
}

TEST(vm_indexes, queries_find_the_same_vms_below_and_above_the_limit_of_lookups) {
  for (const int count : {3, int{looked_up_vms_max} + 1}) {
    testing::fixture f;
    for (const std::uint64_t node : {1U, 2U}) {
      f.register_node(testing::fixture::node_of(node, 2'000, 2'000 * testing::GiB));
      const auto side = std::to_string(node);
      auto spec = testing::from_text<pb::VmSpec>("labels { key: 'side' value: '" + side + "' }");
      for (int i = 0; i < (node == 1 ? count : 2); ++i) {
        spec.set_name("vm" + side + "-" + std::to_string(i));
        ASSERT_EQ(f.create(spec, node).vm().node(), node);
      }
    }
    const auto ask = [&](const std::string& q) { return f.ask(testing::from_text<pb::Query>(q)); };
    const auto listed = [&](const std::string& filter) {
      return ask("vm_list { limit: 2000 tenant: 'default' " + filter + " }").vms().vms_size();
    };
    EXPECT_EQ(listed("concerning_node: 1"), count);
    EXPECT_EQ(listed("concerning_node: 2"), 2);
    EXPECT_EQ(listed("labels { key: 'side' value: '1' }"), count);
    EXPECT_EQ(ask("vm_list { limit: 2000 labels { key: 'side' value: '1' } }").vms().vms_size(),
              count);
    EXPECT_EQ(listed("labels { key: 'side' value: '1' negate: true }"), 2);
    EXPECT_EQ(listed("labels { key: 'side' exists: true }"), count + 2);
    const auto plan = ask("cluster_plan { fail: 1 }").forecast();
    EXPECT_EQ(std::reduce(plan.counts().begin(), plan.counts().end()), count);
  }
}

}  // namespace
}  // namespace blixard::state
