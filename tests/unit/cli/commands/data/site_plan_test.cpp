// Tests which VMs `backup restore --all` restores, and in which order.
#include "runtime/cli/commands/data/site_plan.hpp"

#include <gtest/gtest.h>

#include <cstdint>
#include <string>
#include <vector>

#include "runtime/cli/core/commands.hpp"

namespace blixard::cli {
namespace {

TEST(site_order, follows_the_priorities_but_puts_all_strict_members_before_the_soft_ones) {
  site_plan plan{*parse_command(std::vector<std::string>{"backup", "restore", "--all"}), {}};
  const auto add = [&plan](const std::string& name, std::uint32_t priority, const char* group,
                           const char* tenant = "default") {
    auto& vm = plan.vms.emplace_back();
    vm.tenant = tenant;
    vm.name = name;
    vm.manifest.spec.set_priority(priority);
    vm.manifest.spec.mutable_placement()->set_anti_affinity_group(group);
    vm.manifest.spec.mutable_placement()->set_soft(name.starts_with("soft"));
  };
  add("strict-low", 1, "a");
  add("foreign", 2, "a", "shop");
  add("soft-b", 3, "b");
  add("strict-mid", 4, "a");
  add("soft-late", 5, "a");
  add("alone", 6, "");
  add("soft-alone", 7, "");
  add("soft-early", 8, "a");
  add("strict-high", 9, "a");
  plan.finish();
  std::string order;
  for (const auto& vm : plan.vms) order += vm.name + " ";
  EXPECT_EQ(
      order,
      "strict-high strict-mid strict-low soft-early soft-alone alone soft-late soft-b foreign ");
}

TEST(site_selection, has_each_identity_once_unless_a_vm_with_it_exists) {
  site_plan plan{*parse_command(std::vector<std::string>{"backup", "restore", "--all"}), {}};
  pb::Vm restored;
  restored.mutable_spec()->set_tenant("default");
  restored.mutable_spec()->set_name("present");
  restored.set_uuid("new");
  restored.mutable_origin()->set_identity("y");
  plan.add_existing(restored);
  const auto add = [&plan](const std::string& name, const char* identity,
                           const char* tenant = "default") {
    auto& vm = plan.vms.emplace_back();
    vm.tenant = tenant;
    vm.name = name;
    vm.backup.set_taken_ms(std::ssize(plan.vms));
    vm.manifest.had.set_uuid(name);
    vm.manifest.had.mutable_origin()->set_identity(identity);
  };
  add("foreign", "x", "shop");
  add("stale", "x");
  add("newest", "x");
  add("former", "y");
  plan.select(0);
  std::string selected;
  for (const auto& vm : plan.vms) selected += vm.name + " ";
  EXPECT_EQ(selected, "newest foreign ");
  EXPECT_TRUE(plan.notes.contains("skipped stale: it is the same VM as newest")) << plan.notes;
}

}  // namespace
}  // namespace blixard::cli
