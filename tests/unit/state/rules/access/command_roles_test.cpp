// Tests which roles may run each command, at each feature level.
#include <gtest/gtest.h>

#include <algorithm>
#include <set>
#include <string>
#include <vector>

#include "runtime/state/tables/table.hpp"
#include "tests/unit/state/rules/access/two_tenants.hpp"

namespace blixard::state {
namespace {

const std::vector<std::string> in_shop{"operator-shop", "admin-shop", "operator-all", "admin-all"};
const std::vector<std::string> operators_of_all{"operator-all", "admin-all"};
const std::vector<std::string> admins_of_all{"admin-all"};
const std::vector<std::string> admins_in_shop{"admin-shop", "admin-all"};

struct permission_case {
  std::string command;
  const std::vector<std::string>& allowed;
};

std::string set_vm(const std::string& more) {
  return "vm_set { tenant: 'shop' name: 'shop-db' " + more + " }";
}

std::vector<permission_case> backup_and_restore_cases() {
  return {
      {"task_begin { task { kind: BACKUP tenant: 'shop' } }", in_shop},
      {"task_begin { task { kind: CLUSTER_BACKUP } }", admins_of_all},
      {"snapshot_restore { tenant: 'shop' vm: 'shop-db' image: 'debian' }", in_shop},
      {"vm_undelete { which { tenant: 'shop' name: 'x' } }", in_shop},
      {"trash_delete { tenant: 'shop' name: 'x' }", in_shop},
      {"policy_create { policy { name: 'x' tenant: 'shop' action: SNAPSHOT } }", in_shop},
      {"policy_create { policy { name: 'x' tenant: '*' action: STOP } }", operators_of_all},
      {"policy_create { policy { name: 'x' tenant: 'shop' url: '/t' } }", admins_of_all},
      {"policy_set { policy { name: 'shop-nightly' } fields: 9 }", admins_in_shop},
      {"policy_set { policy { name: 'shop-nightly' } fields: 10 }", admins_of_all},
      {"policy_set { policy { name: 'shop-nightly' } fields: 14 }", admins_of_all},
      {"policy_set { policy { name: 'shop-nightly' } secrets: 's' }", admins_of_all},
      {"policy_delete: 'shop-nightly'", admins_in_shop},
      {"policy_run { name: 'shop-nightly' }", in_shop},
      {"policy_run { tenant: 'shop' vm: 'shop-db' }", in_shop},
      {"policy_forget: '/t'", admins_of_all},
      {"backup_return { create { spec { tenant: 'shop' } } }", in_shop},
      {"backup_return { create { spec { tenant: 'crm' } restored { test {} } } }",
       operators_of_all},
      {"backup_return { create { spec { tenant: 'shop' qemu { kernel: '/k' } } } }", admins_of_all},
  };
}

/// The permission rules of feature level 2. Members of every version must enforce exactly these
/// rules while the cluster is at that level, so a later level needs a separate table.
std::vector<permission_case> level_2() {
  std::vector<permission_case> rows{
      {new_vm(""), in_shop},
      {new_vm("priority: 500 ports { host: 1024 guest: 22 } image: 'debian'"), in_shop},
      {new_vm("nics { network: 'shop-net' } qemu { append: 'quiet' }"), in_shop},
      {new_vm("nics { network: 'shop-net' mac: 'RT1234' }"), in_shop},
      {new_vm("priority: 501"), operators_of_all},
      {new_vm("ports { host: 1023 guest: 22 }"), operators_of_all},
      {new_vm("publish { host: 8080 guest: 80 }"), operators_of_all},
      {new_vm("backend: BACKEND_PROCESS"), admins_of_all},
      {new_vm("process { argv: 'true' }"), admins_of_all},
      {new_vm("process { env { key: 'LD_PRELOAD' } }"), admins_of_all},
      {new_vm("qemu { kernel: '/k' }"), admins_of_all},
      {new_vm("qemu { initrd: '/k' }"), admins_of_all},
      {new_vm("qemu { disk_image: '/k' }"), admins_of_all},
      {new_vm("qemu { backing_images: '/k' }"), admins_of_all},
      {new_vm("nics { network: 'bridge:br0' }"), admins_of_all},
      {new_vm("nics {} nics { network: 'crm-net' }"), admins_of_all},
      {"vm_create { spec { name: 'new' } }", operators_of_all},
      {"vm_check { create { spec { name: 'new' tenant: 'shop' } } }", in_shop},
      {"vm_check { create { spec { tenant: 'shop' qemu { kernel: '/k' } } } }", admins_of_all},
      {set_vm("spec { vcpus: 2 }"), in_shop},
      {set_vm("spec { nics { network: 'shop-net' } } fields: 22"), in_shop},
      {set_vm("spec { nics { network: 'crm-net' } } fields: 22"), admins_of_all},
      {set_vm("spec { publish { host: 80 guest: 80 } }"), operators_of_all},
      {set_vm("spec { qemu { kernel: '/k' } }"), admins_of_all},
      {set_vm("without { process { env { key: 'A' } } }"), admins_of_all},
      {"vm_action { tenant: 'shop' name: 'shop-db' action: VM_DELETE }", in_shop},
      {"vm_action { tenant: 'crm' name: 'crm-db' action: VM_STOP }", operators_of_all},
      {"vm_move { tenant: 'shop' name: 'shop-db' }", in_shop},
      {"disk_create { tenant: 'shop' name: 'x' }", in_shop},
      {"disk_attach { tenant: 'shop' name: 'x' }", in_shop},
      {"disk_detach { tenant: 'shop' name: 'x' }", in_shop},
      {"disk_set { tenant: 'shop' name: 'x' }", in_shop},
      {"disk_delete { tenant: 'shop' name: 'x' }", in_shop},
      {"disk_verify { tenant: 'shop' name: 'x' }", in_shop},
      {"disk_remove { id: 'x' }", operators_of_all},
      {"image_add { image { name: 'x' tenant: 'shop' } }", in_shop},
      {"image_add { image { name: 'x' source { tenant: 'shop' } } }", in_shop},
      {"image_add { image { name: 'x' tenant: 'shop' source { tenant: 'crm' } } }",
       operators_of_all},
      {"image_add { image { name: 'x' } }", operators_of_all},
      {"image_delete: 'debian'", operators_of_all},
      {"rule_create { name: 'x' to_tenant: 'shop' from_tenant: 'crm' }", in_shop},
      {"rule_create { name: 'x' to_tenant: 'crm' from_tenant: 'shop' }", operators_of_all},
      {"rule_delete: 'shop-in'", in_shop},
      {"task_cancel: 1", in_shop},
      {"task_begin { task { kind: IMAGE tenant: 'shop' source: FROM_URL } }", operators_of_all},
      {"node_cordon { node: 1 }", operators_of_all},
      {"node_drain { node: 1 }", operators_of_all},
      {"quota_set { quota { tenant: 'shop' } }", admins_of_all},
      {"quota_delete: 'shop'", admins_of_all},
      {"cluster_set { voters: 3 }", admins_of_all},
      {"network_create { name: 'x' }", admins_of_all},
      {"network_set { network { name: 'shop-net' } }", admins_of_all},
      {"network_delete: 'shop-net'", admins_of_all},
      {"access_set { name: 'bob' tenant: 'shop' role: ROLE_ADMIN }", admins_in_shop},
      {"access_set { name: 'bob' tenant: 'crm' role: ROLE_VIEWER }", admins_of_all},
      {"access_set { name: 'bob' tenant: '*' role: ROLE_VIEWER }", admins_of_all},
      {"access_set { name: 'viewer-shop' }", admins_of_all},
      {"access_set { name: '*' tenant: 'shop' forget: true }", admins_of_all},
      {"token_create { name: 'admin-shop' }", admins_in_shop},
      {"token_create { name: 'admin-all' }", admins_of_all},
      {"token_create { name: 'nobody-yet' }", admins_of_all},
      {"token_create { }", admins_of_all},
  };
  for (auto& row : backup_and_restore_cases()) rows.push_back(std::move(row));
  return rows;
}

std::vector<permission_case> level_3() {
  auto rows = level_2();
  rows.push_back({"vm_rename { tenant: 'shop' name: 'x' new_name: 'y' }", in_shop});
  rows.push_back({"stack_adopt { object { kind: VM tenant: 'shop' name: 'x' } }", in_shop});
  rows.push_back(
      {"stack_adopt { object { kind: GRANT tenant: 'shop' name: 'x' } }", admins_in_shop});
  rows.push_back({"stack_adopt { object { kind: POLICY name: 'shop-nightly' } }", admins_in_shop});
  rows.push_back({"stack_adopt { object { kind: NETWORK name: 'default' } }", admins_of_all});
  rows.push_back(
      {"stack_adopt { object { kind: QUOTA tenant: 'shop' name: 'shop' } }", admins_of_all});
  rows.push_back({"pool_add { name: 'ssd' directory: '/mnt' }", admins_of_all});
  rows.push_back({"pool_remove { name: 'ssd' }", admins_of_all});
  rows.push_back({"disk_move { tenant: 'shop' name: 'x' }", in_shop});
  rows.push_back({"service_create { tenant: 'shop' name: 'x' network: 'default' }", in_shop});
  rows.push_back({"service_create { tenant: 'shop' name: 'x' }", operators_of_all});
  rows.push_back({"service_set { tenant: 'shop' name: 'x' }", in_shop});
  rows.push_back({"service_delete { tenant: 'shop' name: 'x' }", in_shop});
  rows.push_back({"replica_move { tenant: 'shop' name: 'shop-db' }", operators_of_all});
  rows.push_back(
      {"access_set { name: 'group:a' tenant: 'shop' role: ROLE_ADMIN }", admins_in_shop});
  for (const auto* command : {"maintenance_start {}", "notify_create {}", "notify_delete: 'x'",
                              "notify_test: 'x'", "sso_set {}", "sso_delete {}"})
    rows.push_back({command, admins_of_all});
  return rows;
}

TEST_F(locked, each_command_is_allowed_for_exactly_the_roles_in_its_levels_table) {
  // The authenticator checks the key-value commands. Those about tokens have tests of their own.
  using c = pb::Command;
  std::set<int> tried{c::kKvPut, c::kKvCas, c::kKvDelete, c::kTokenRevoke, c::kTokenRevokeExcept};
  tried.insert({c::kKvPuts, c::kWebSessionOpen, c::kWebSessionEnd});
  const auto check = [&](const std::vector<permission_case>& rows) {
    const auto before = f.sm.view().encode({});
    for (const auto& row : rows) {
      tried.insert(from_text<pb::Command>(row.command).op_case());
      for (const std::string name : {"", "outsider", "viewer-shop", "operator-shop", "admin-shop",
                                     "viewer-all", "operator-all", "admin-all", "root"}) {
        ASSERT_TRUE(f.sm.load(before.bytes()));
        if (name.empty() && f.sm.inventory()->level >= 6) continue;  // see callers_test.cpp
        const bool is_allowed = name == "root" || std::ranges::count(row.allowed, name) == 1;
        EXPECT_EQ(code_as(name, row.command) != errc::permission_denied, is_allowed)
            << name << ": " << row.command;
      }
    }
    ASSERT_TRUE(f.sm.load(before.bytes()));
  };
  check(level_2());
  ASSERT_EQ(code_as("", "cluster_level { level: 3 }"), errc::ok);
  check(level_3());
  ASSERT_EQ(code_as("", "cluster_level { level: 4 }"), errc::ok);
  check({{"disk_recover { id: 'x' }", admins_of_all},
         {"problem_silence {}", admins_of_all},
         {"problem_unsilence: 'x'", admins_of_all},
         {"power_off {}", admins_of_all},
         {"power_off_next {}", admins_of_all}});
  ASSERT_EQ(code_as("", "cluster_level { level: 5 }"), errc::ok);
  check({{"disk_undo { tenant: 'shop' name: 'x' new_name: 'y' }", in_shop},
         {"restore_expect {}", admins_of_all},
         {"policy_clear {}", admins_of_all}});
  ASSERT_EQ(code_as("", "cluster_level { level: 6 }"), errc::ok);
  const auto task = [](const std::string& kind) { return "workflow_start { " + kind + " }"; };
  check({{"notify_set {}", admins_of_all},
         {"checked_drain { drain { node: 1 } }", operators_of_all},
         {task("rollback { restore { tenant: 'shop' vm: 'x' } }"), in_shop},
         {task("replace { tenant: 'shop' vm: 'x' }"), in_shop},
         {task("replace { tenant: 'shop' vm: 'x' } from { url: '/t' }"), admins_of_all},
         {task("site { restores { fetch { tenant: 'shop' vm: 'x' } } }"), in_shop},
         {task("site { restores { fetch { tenant: 'crm' vm: 'x' } } }"), operators_of_all},
         {task("rebalance {}"), operators_of_all},
         {task("removal: 1"), admins_of_all},
         {task("power_off {}"), admins_of_all},
         {"clock_confirm {}", admins_of_all}});
  const auto& all = *pb::Command::descriptor()->FindOneofByName("op");
  for (int i = 0; i < all.field_count(); ++i) {
    const auto* rule = rule_of_command(static_cast<std::uint32_t>(all.field(i)->number()));
    EXPECT_TRUE(rule && (rule->from == proposer::node || tried.contains(rule->field))) << i;
  }
}

}  // namespace
}  // namespace blixard::state
