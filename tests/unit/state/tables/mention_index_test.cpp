// Compares the index of the names in VMs with a search through all VMs.
#include <gtest/gtest.h>

#include <array>
#include <optional>
#include <random>
#include <string>
#include <vector>

#include "runtime/state/tables/vm_indexes.hpp"

namespace blixard::state {
namespace {

constexpr std::array mentioned_names{"a", "b", "c", "d", "e", "f", "g", "h"};

pb::Vm vm_with_random_names(std::uint64_t id, std::mt19937_64& random) {
  const auto name = [&] { return mentioned_names.at(random() % mentioned_names.size()); };
  const auto stack = [&] { return std::string{random() % 2 == 0 ? "" : "tenant/"} + name(); };
  pb::Vm vm;
  vm.set_id(id);
  vm.mutable_spec()->set_name(name());
  if (random() % 2 == 0) vm.mutable_meta()->set_stack(stack());
  while (random() % 3 == 0) vm.mutable_spec()->add_after(name());
  while (random() % 3 == 0) {
    auto& disk = *vm.add_disks();
    disk.set_name(name());
    disk.mutable_meta()->set_stack(stack());
  }
  return vm;
}

TEST(mention_index, finds_the_vms_that_a_search_finds) {
  std::mt19937_64 random{1};
  std::array<std::optional<pb::Vm>, 6> vms;
  mention_index index;
  for (int step = 0; step < 500; ++step) {
    const auto at = random() % vms.size();
    auto& old = vms.at(at);
    auto now =
        random() % 4 == 0 ? std::nullopt : std::optional{vm_with_random_names(at + 1, random)};
    index.update(old ? &*old : nullptr, now ? &*now : nullptr);
    old = std::move(now);
    for (const std::string name : mentioned_names) {
      std::vector<vm_id> expected;
      for (const auto& vm : vms)
        if (vm && vm->ShortDebugString().find(name + '"') != std::string::npos)
          expected.emplace_back(vm->id());
      ASSERT_EQ(index.candidates(name), expected) << "step " << step << ", name " << name;
    }
  }
}

}  // namespace
}  // namespace blixard::state
