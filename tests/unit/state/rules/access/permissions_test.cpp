// Tests access control: roles, operations across tenants, visibility, tokens and retried commands.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <set>
#include <string>
#include <vector>

#include "runtime/state/core/level.hpp"
#include "runtime/state/tables/permissions_view.hpp"
#include "runtime/state/tables/required_permissions.hpp"
#include "runtime/state/tables/table.hpp"
#include "tests/unit/state/rules/access/two_tenants.hpp"

namespace blixard::state {
namespace {

using ::testing::HasSubstr;
using ::testing::IsEmpty;
using ::testing::Not;

TEST_F(locked, viewers_list_backups_admins_delete_them_and_only_cluster_admins_choose_a_target) {
  const auto may_ask = [this](const std::string& name, const std::string& request) {
    auto q = from_text<pb::Query>("store_errand { " + request + " }");
    *q.mutable_who() = caller_named(name);
    return !f.sm.refusal_of(q, needs::target_request);
  };
  EXPECT_TRUE(may_ask("viewer-shop", "list {}"));
  EXPECT_FALSE(may_ask("outsider", "list {}"));
  EXPECT_TRUE(may_ask("viewer-shop", "list { tenant: 'shop' vm: 'db' }"));
  EXPECT_FALSE(may_ask("admin-shop", "list { vm: 'db' }"));
  EXPECT_TRUE(may_ask("admin-shop", "remove { tenant: 'shop' vm: 'db' }"));
  EXPECT_FALSE(may_ask("operator-all", "remove { tenant: 'shop' vm: 'db' }"));
  EXPECT_TRUE(may_ask("admin-shop", "protect { tenant: 'shop' vm: 'db' }"));
  EXPECT_FALSE(may_ask("operator-all", "protect { tenant: 'shop' vm: 'db' on: true }"));
  EXPECT_TRUE(may_ask("operator-all", "list { tenant: 'shop' vm: 'db' newest: true }"));
  EXPECT_FALSE(may_ask("viewer-shop", "list { tenant: 'shop' vm: 'db' newest: true }"));
  EXPECT_FALSE(may_ask("admin-shop", "target { url: '/t' } list { tenant: 'shop' }"));
  EXPECT_FALSE(may_ask("admin-shop", "contact {}"));
  EXPECT_TRUE(may_ask("admin-all", "target { url: '/t' } contact {}"));
}

TEST_F(locked, a_denial_names_the_missing_role_and_who_can_grant_it_and_changes_nothing) {
  grant("alice", "VIEWER", "crm");
  const auto a = run_as("alice", "vm_action { tenant: 'crm' name: 'crm-db' action: VM_DELETE }");
  EXPECT_EQ(a.message(), "alice is viewer in crm, and `vm delete` requires the operator role");
  EXPECT_EQ(a.hint(), "an admin of crm can run: access grant alice operator --tenant crm");
  EXPECT_EQ(f.sm.vm("crm", "crm-db")->desired(), pb::DESIRED_RUNNING);
  const auto b = run_as("operator-shop", new_vm("qemu { kernel: '/k' }"));
  EXPECT_EQ(
      b.message(),
      "operator-shop has no role in '*' (all tenants), and --kernel requires the admin role there");
  EXPECT_EQ(b.hint(), "ask an admin of all tenants to do this for you");
}

TEST_F(locked, the_trash_shows_and_restores_only_what_the_caller_may_see_and_create) {
  run_as_root(
      "vm_create { spec { name: 'own' tenant: 'shop' desired: DESIRED_STOPPED priority: 900 } }");
  const std::string deletes = "vm_action { tenant: 'shop' name: 'own' action: VM_DELETE }";
  const std::string back = "vm_undelete { which { tenant: 'shop' name: 'own' } }";
  EXPECT_EQ(code_of(run_as("operator-shop", deletes)), errc::ok);
  EXPECT_EQ(run_as("operator-shop", back).message(), "") << "a user can undo their own deletion";
  EXPECT_EQ(code_of(run_as("admin-all", deletes)), errc::ok);
  EXPECT_THAT(run_as("operator-shop", back).message(), HasSubstr("--priority above 500"));
  grant("alice", "ADMIN", "crm");
  EXPECT_EQ(query_as("viewer-shop", "trash_list {}").trash().items_size(), 1);
  EXPECT_EQ(query_as("alice", "trash_list {}").trash().items_size(), 0);
}

TEST_F(unlocked, everyone_is_admin_by_default_and_the_first_grant_locks_no_other_user_out) {
  EXPECT_EQ(code_as("alice", "cluster_set { voters: 3 }"), errc::ok);
  EXPECT_EQ(code_as("alice", "access_set { name: 'bob' tenant: 'shop' role: ROLE_VIEWER }"),
            errc::ok);
  EXPECT_EQ(code_as("alice", "cluster_set { voters: 3 }"), errc::ok);
  EXPECT_EQ(code_as("", "cluster_set { voters: 3 }"), errc::ok);
  EXPECT_EQ(code_as("bob", "cluster_set { voters: 3 }"), errc::permission_denied);
  EXPECT_EQ(code_as("alice", "access_set { name: 'bob' forget: true }"), errc::ok);
  EXPECT_EQ(code_as("bob", "cluster_set { voters: 3 }"), errc::ok);
}

TEST_F(unlocked, the_last_admin_can_revoke_their_own_role_and_root_can_grant_it_again) {
  EXPECT_EQ(code_as("alice", "access_set { name: '*' }"), errc::ok);
  const std::string back = "access_set { name: 'alice' tenant: '*' role: ROLE_ADMIN }";
  EXPECT_EQ(code_as("alice", back), errc::permission_denied);
  EXPECT_EQ(code_as("", back), errc::permission_denied);
  EXPECT_EQ(code_as("root", back), errc::ok);
  EXPECT_EQ(code_as("alice", back), errc::ok);
}

TEST_F(locked, a_user_with_an_empty_entry_does_not_get_the_default_roles) {
  grant("*", "VIEWER", "*");
  run_as_root("access_set { name: 'stolen' }");
  EXPECT_EQ(query_as("outsider", "vm_list {}").vms().vms_size(), 2);
  EXPECT_EQ(code_of(query_as("stolen", "vm_list {}")), errc::permission_denied);
}

TEST_F(locked, a_tenant_admin_cannot_remove_a_users_default_roles_in_other_tenants) {
  grant("*", "VIEWER", "crm");
  const auto a =
      run_as("admin-shop", "access_set { name: 'bob' tenant: 'shop' role: ROLE_VIEWER }");
  EXPECT_THAT(a.message(), HasSubstr("inherits from '*'"));
  EXPECT_EQ(query_as("bob", "vm_list {}").vms().vms_size(), 1);
}

TEST_F(locked, a_removed_node_has_no_permissions_even_if_it_is_authenticated) {
  auto node = fixture::node_of(2);
  node.set_level(limits::level);
  ASSERT_EQ(code_of(f.register_node(node)), errc::ok);
  pb::Who two;
  two.set_node(2);
  EXPECT_EQ(code_of(run_as(two, "cluster_set { voters: 3 }")), errc::ok);
  pb::ConfChange change;
  change.add_changes()->set_op(pb::CONF_REMOVE);
  change.mutable_changes(0)->set_node(2);
  f.apply_bytes(change.SerializeAsString(), entry_kind::conf);
  EXPECT_EQ(code_of(run_as(two, "cluster_set { voters: 3 }")), errc::permission_denied);
}

// ---------------------------------------------------------------- visibility

TEST_F(locked, only_cluster_admins_see_found_disks) {
  run_as_root("cluster_level { level: 4 }");
  run_as_root(
      "node_files { node: 1 incarnation: 1 kept { id: '0123456789abcdef' tenant: 'shop' disk: true "
      "found { id: '0123456789abcdef' name: 'old-db' tenant: 'shop' is_foreign: true } } }");
  for (const std::string name : {"admin-shop", "operator-all", "admin-all"})
    for (const auto* query : {"node_list {}", "node_show { id: 1 }"})
      EXPECT_EQ(query_as(name, query).DebugString().find("0123456789abcdef") != std::string::npos,
                name == "admin-all")
          << name << ": " << query;
}

TEST_F(locked, lists_show_nothing_from_other_tenants_on_any_page) {
  run_as_root(
      "node_files { node: 1 incarnation: 1 kept { id: '0123456789abcdef' vm: 'crm-old' tenant: "
      "'crm' } }");
  run_as_root(
      "vm_create { spec { name: 'crm-web' tenant: 'crm' image: 'debian' } decision { node: 1 } }");
  run_as_root("kv_put { key: 'crm-key' }");
  grant("crm-boss", "ADMIN", "crm");
  run_as_root(token_for("crm-boss", 1));
  for (const std::string q :
       {"vm_list {}", "vm_list { limit: 1 }", "vm_list { tenant: 'crm' }", "disk_list { limit: 1 }",
        "quota_list { limit: 1 }", "rule_list { limit: 1 }", "image_list { limit: 1 }",
        "policy_list {}", "image_show: 'debian'", "network_list { limit: 1 }", "node_list {}",
        "cluster_plan { fail: 1 }", "node_show { id: 1 }", "access_list {}", "token_list {}",
        "complete { what: VMS }", "complete { what: KEYS }"}) {
    EXPECT_THAT(query_as("admin-all", q).DebugString(), HasSubstr("crm")) << q;
    const auto a = query_as("admin-shop", q);
    EXPECT_EQ(code_of(a), errc::ok) << q;
    EXPECT_THAT(a.DebugString(), Not(HasSubstr("crm"))) << q;
    EXPECT_EQ(code_of(query_as("outsider", q)), errc::permission_denied) << q;
  }
  const auto page = query_as("viewer-shop", "vm_list { limit: 1 }").vms();
  ASSERT_EQ(page.vms_size(), 1);
  EXPECT_FALSE(page.truncated());
  const auto counts = query_as("viewer-shop", "vm_search { terms: 'crm' }").vms().counts();
  EXPECT_EQ(counts.matching(), 0);
  ASSERT_EQ(counts.states_size(), 1);
  EXPECT_EQ(counts.states(0).count(), 1);
  EXPECT_EQ(query_as("viewer-shop", "network_list {}").networks().items_size(), 2);
}

TEST_F(locked, hidden_objects_give_the_same_errors_as_missing_ones) {
  const std::vector<std::string> queries{
      "vm_show { tenant: 'crm' name: 'crm-db' }",
      "vm_explain { tenant: 'crm' name: 'crm-db' }",
      "move_plan { tenant: 'crm' name: 'crm-db' anywhere: true }",
      "vm_reach { tenant: 'shop' name: 'shop-db' to_tenant: 'crm' to: 'crm-db' }",
      "disk_show { tenant: 'crm' name: 'crm-data' }",
      "quota_show: 'crm'",
      "image_show: 'crm-gold'",
      "network_show: 'crm-net'"};
  const std::vector<std::string> commands{
      "image_delete: 'crm-gold'",
      "rule_delete: 'crm-in'",
      new_vm("image: 'crm-gold'"),
      new_vm("nics { network: 'crm-net' }"),
      "snapshot_restore { tenant: 'shop' vm: 'shop-db' image: 'crm-gold' }",
      "rule_create { name: 'x' to_tenant: 'shop' network: 'crm-net' }"};
  const auto collect_errors = [&] {
    std::vector<std::string> out;
    const auto add = [&](const pb::Answer& a) {
      EXPECT_NE(code_of(a), errc::ok);
      out.push_back(std::to_string(a.error()) + a.message() + a.hint());
    };
    for (const auto& q : queries) add(query_as("operator-shop", q));
    for (const auto& c : commands) add(run_as("operator-shop", c));
    return out;
  };
  const auto hidden = collect_errors();
  for (const char* c :
       {"vm_action { tenant: 'crm' name: 'crm-db' action: VM_DELETE }",
        "disk_delete { tenant: 'crm' name: 'crm-data' }", "quota_delete: 'crm'",
        "image_delete: 'crm-gold'", "rule_delete: 'crm-in'", "network_delete: 'crm-net'"})
    run_as_root(c);
  f.node_down(1);  // completes the pending deletion of the VM
  ASSERT_EQ(f.sm.vm("crm", "crm-db"), nullptr);
  EXPECT_EQ(hidden, collect_errors());
}

TEST_F(locked, a_viewer_of_an_images_tenant_can_use_the_image_but_not_delete_it) {
  grant("operator-shop", "VIEWER", "crm");
  EXPECT_EQ(code_as("operator-shop", new_vm("image: 'crm-gold'")), errc::ok);
  EXPECT_EQ(code_as("operator-shop", "image_delete: 'crm-gold'"), errc::permission_denied);
}

TEST_F(locked, adding_identical_files_under_the_name_of_another_tenants_image_is_rejected) {
  const auto a =
      run_as("operator-shop",
             "image_add { node: 1 image { name: 'crm-gold' tenant: 'shop' " + crm_file + " } }");
  EXPECT_EQ(code_of(a), errc::already_exists);
}

TEST_F(locked, viewers_see_no_user_data_and_no_variables) {
  run_as_root(
      "vm_create { spec { name: 'job' tenant: 'shop' process { argv: 'true' env { key: 'A' value: "
      "'hush' } } } decision { node: 1 } }");
  for (const std::string q : {"vm_list {}", "vm_show { tenant: 'shop' name: 'shop-db' }"}) {
    EXPECT_THAT(query_as("operator-shop", q).DebugString(), HasSubstr("#cloud-config"));
    EXPECT_THAT(query_as("viewer-shop", q).DebugString(), Not(HasSubstr("#cloud-config")));
  }
  for (const std::string q : {"vm_list {}", "vm_show { tenant: 'shop' name: 'job' }"}) {
    EXPECT_THAT(query_as("operator-shop", q).DebugString(), HasSubstr("hush"));
    EXPECT_THAT(query_as("viewer-all", q).DebugString(), Not(HasSubstr("hush")));
  }
}

TEST_F(locked, vm_stats_require_permission_to_see_the_vm) {
  const auto code_for = [&](const std::string& name) {
    auto q = from_text<pb::Query>("vm_figures { tenant: 'crm' name: 'crm-db' }");
    *q.mutable_who() = caller_named(name);
    return f.sm.refusal_of(q, needs::vm_viewer).value_or(error{.code = errc::ok}).code;
  };
  EXPECT_EQ(code_for("viewer-all"), errc::ok);
  EXPECT_EQ(code_for("admin-shop"), errc::not_found);
  EXPECT_EQ(code_for("outsider"), errc::permission_denied);
}

TEST_F(locked, an_address_conflict_does_not_name_another_tenants_vm) {
  const auto taken = f.sm.vm("crm", "crm-db")->nics(0).address();
  const auto command = new_vm("nics { address: '" + taken + "' }");
  EXPECT_EQ(run_as("operator-shop", command).message(), "a VM of another tenant has " + taken);
  EXPECT_EQ(run_as("operator-all", command).message(), "VM 'crm-db' has " + taken);
}

// ---------------------------------------------------------------- tokens

TEST_F(locked, a_revoked_token_is_rejected_even_if_the_authenticator_accepted_it) {
  const auto created = run_as("admin-shop", token_for("operator-shop", 1)).tokens().items(0);
  EXPECT_EQ(created.ends_ms(), f.clock_ms + 100'000);
  EXPECT_EQ(created.by(), "admin-shop");
  EXPECT_THAT(created.hash(), IsEmpty());
  EXPECT_THAT(query_as("root", "token_list {}").tokens().items(0).hash(), IsEmpty());
  EXPECT_NE(f.sm.for_authenticator().token(hash_of_token(1)), nullptr);
  EXPECT_EQ(f.sm.for_authenticator().token(hash_of_token(1).substr(0, 31) + "y"), nullptr);
  auto who = caller_named("operator-shop");
  who.set_token(created.id());
  const std::string stop = "vm_action { tenant: 'shop' name: 'shop-db' action: VM_STOP }";
  EXPECT_EQ(code_of(run_as(who, stop)), errc::ok);
  const auto revoke = "token_revoke: '" + created.id() + "'";
  EXPECT_EQ(code_as("outsider", revoke), errc::permission_denied);
  EXPECT_EQ(code_as("operator-all", revoke), errc::not_found);
  EXPECT_EQ(code_as("admin-shop", revoke), errc::ok);
  EXPECT_EQ(code_of(run_as(who, stop)), errc::permission_denied);
}

TEST_F(locked, a_token_cannot_create_a_longer_lived_token_for_the_same_user) {
  auto who = caller_named("viewer-shop");
  const auto first = run_as(who, token_for("viewer-shop", 1, 100)).tokens().items(0);
  who.set_token(first.id());
  EXPECT_EQ(run_as(who, token_for("viewer-shop", 2, 9999)).tokens().items(0).ends_ms(),
            first.ends_ms());
}

TEST_F(locked, revoking_a_token_also_revokes_the_tokens_created_with_it) {
  auto who = caller_named("viewer-shop");
  const auto first = run_as(who, token_for("viewer-shop", 1)).tokens().items(0);
  const auto unrelated = run_as(who, token_for("viewer-shop", 2)).tokens().items(0);
  who.set_token(first.id());
  const auto second = run_as(who, token_for("viewer-shop", 3)).tokens().items(0);
  EXPECT_EQ(second.by(), "viewer-shop");
  EXPECT_EQ(second.parent(), first.id());
  who.set_token(second.id());
  ASSERT_EQ(code_of(run_as(who, token_for("viewer-shop", 4))), errc::ok);
  run_as_root("token_revoke: '" + first.id() + "'");
  const auto left = query_as("root", "token_list {}").tokens();
  ASSERT_EQ(left.items_size(), 1);
  EXPECT_EQ(left.items(0).id(), unrelated.id());
}

TEST_F(locked, a_token_created_for_another_user_cannot_be_used_to_gain_a_role) {
  const auto id = run_as("admin-shop", token_for("viewer-shop", 1)).tokens().items(0).id();
  grant("viewer-shop", "OPERATOR", "shop");
  const std::string more = "access_set { name: 'viewer-shop' tenant: 'crm' role: ROLE_VIEWER }";
  const auto a = run_as("root", more);
  EXPECT_EQ(code_of(a), errc::invalid_state);
  EXPECT_THAT(a.hint(), HasSubstr("token revoke " + id));
  run_as_root("token_revoke: '" + id + "'");
  run_as_root(more);
}

TEST_F(locked, the_creator_of_a_token_can_revoke_it_and_errors_do_not_reveal_other_tenants) {
  grant("admin-shop", "VIEWER", "bank");
  const auto id = run_as("admin-shop", token_for("viewer-shop", 1)).tokens().items(0).id();
  grant("viewer-shop", "VIEWER", "bank");
  EXPECT_EQ(code_as("admin-shop", "token_revoke: '" + id + "'"), errc::ok);
  run_as_root("access_set { name: 'admin-shop' tenant: 'bank' }");
  const auto a = run_as("admin-shop", token_for("viewer-shop", 2));
  EXPECT_EQ(code_of(a), errc::permission_denied);
  EXPECT_THAT(a.message() + a.hint(), Not(HasSubstr("bank")));
}

TEST_F(locked, a_restored_vm_cannot_take_the_id_of_another_tenants_disk) {
  const auto id = f.sm.disk("crm/crm-data")->disk().id();
  auto c = from_text<pb::Command>(new_vm("desired: DESIRED_STOPPED"));
  c.mutable_vm_create()->mutable_restored()->set_uuid(id);
  *c.mutable_who() = caller_named("operator-shop");
  const auto a = f.run(c);
  ASSERT_EQ(a.message(), "");
  EXPECT_NE(a.vm().uuid(), id);
}

TEST_F(locked, a_tenant_operator_cannot_choose_a_mac_address_on_a_bridged_network) {
  run_as_root("network_create { name: 'lan' bridge: 'br0' tenants: 'shop' }");
  const auto refused = [&](const std::string& text) {
    return code_as("operator-shop", text) == errc::permission_denied;
  };
  const auto create = [](const std::string& nic, const std::string& more = {}) {
    return "vm_create { spec { name: 'n' tenant: 'shop' nics { " + nic + " } } " + more + " }";
  };
  const std::string set = "vm_set { tenant: 'shop' name: 'n' spec { nics { ";
  EXPECT_TRUE(refused(create("network: 'lan' mac: 'RT1234'")));
  EXPECT_TRUE(
      refused(create("network: 'lan'", "restored { nics { network: 'lan' mac: 'RT1234' } }")));
  EXPECT_EQ(code_as("operator-shop", create("network: 'shop-net' mac: 'RT1234'")), errc::ok);
  EXPECT_TRUE(refused(set + "network: 'lan' } } fields: 22 }"))
      << "the NIC would keep its chosen MAC address";
  run_as_root(set + "network: 'lan' } } fields: 22 }");
  EXPECT_TRUE(refused(set + "mac: 'RT5678' } } }"));
}

TEST_F(locked, a_custom_kernel_cannot_be_cloned_into_another_tenant) {
  const auto vm =
      run_as("root", "vm_create { spec { name: 'k' tenant: 'crm' qemu { kernel: '/k' } } }").vm();
  run_as_root("image_add { node: 1 image { name: 'snap' source { tenant: 'crm' vm: 'k' vm_id: " +
              std::to_string(vm.id()) + " } " + crm_file + " } }");
  grant("operator-shop", "OPERATOR", "crm");
  EXPECT_EQ(code_as("operator-shop", new_vm("image: 'snap'")), errc::permission_denied);
  EXPECT_EQ(
      code_as("operator-shop", "vm_create { spec { name: 'c' tenant: 'crm' image: 'snap' } }"),
      errc::ok);
}

TEST_F(locked, tokens_per_user_are_limited_and_long_expired_ones_are_deleted) {
  for (int i = 0; i < 100; ++i) run_as_root(token_for("viewer-shop", i));
  EXPECT_EQ(code_as("viewer-shop", token_for("viewer-shop", 100)), errc::quota_exceeded);
  f.clock_ms += std::int64_t{31} * 24 * 3'600'000;
  EXPECT_EQ(code_as("viewer-shop", token_for("viewer-shop", 100)), errc::ok);
  EXPECT_EQ(f.sm.for_authenticator().tokens.size(), 1U);
}

TEST_F(locked, a_node_whose_clock_is_a_year_ahead_does_not_delete_other_users_tokens) {
  run_as_root(token_for("admin-all", 1));
  f.clock_ms += std::int64_t{365} * 24 * 3'600'000;
  EXPECT_EQ(code_as("viewer-shop", token_for("viewer-shop", 2)), errc::ok);
  EXPECT_NE(f.sm.for_authenticator().token(hash_of_token(1)), nullptr);
}

TEST_F(unlocked, the_number_of_users_and_of_roles_per_user_is_limited) {
  for (int i = 0; i < 256; ++i) grant("many", "VIEWER", "t" + std::to_string(i));
  EXPECT_EQ(code_as("root", "access_set { name: 'many' tenant: 'more' role: ROLE_VIEWER }"),
            errc::quota_exceeded);
  pb::Command c;
  for (int i = 1; i < 10'000; ++i) {
    c.mutable_access_set()->set_name("n" + std::to_string(i));
    ASSERT_EQ(code_of(f.run(c)), errc::ok);
  }
  EXPECT_EQ(code_as("root", "access_set { name: 'more' }"), errc::quota_exceeded);
  EXPECT_EQ(code_as("root", "access_set { name: '*' }"), errc::ok)
      << "the default user can still be restricted";
}

TEST_F(unlocked, invalid_names_tenants_roles_and_tokens_are_rejected) {
  for (const char* c : {"access_set { name: 'Alice' tenant: 'a' role: ROLE_VIEWER }",
                        "access_set { name: '' tenant: 'a' role: ROLE_VIEWER }",
                        "access_set { name: 'a' tenant: 'a b' role: ROLE_VIEWER }",
                        "access_set { name: 'a' role: ROLE_VIEWER }",
                        "access_set { name: 'a' tenant: 'a' role: 4 }",
                        "token_create { name: 'a' hash: 'short' lasts_seconds: 1 }"})
    EXPECT_EQ(code_as("root", c), errc::invalid_argument) << c;
  EXPECT_EQ(code_as("root", token_for("*", 1)), errc::invalid_argument);
  EXPECT_EQ(code_as("root", token_for("a", 1, 0)), errc::invalid_argument);
  EXPECT_EQ(code_as("root", token_for("a", 1, 3651 * 86'400)), errc::invalid_argument);
  EXPECT_FALSE(f.sm.for_authenticator().is_enforced());
}

// ---------------------------------------------------------------- retries, feature levels

TEST_F(locked, a_retry_gets_the_first_result_through_any_node_even_if_permissions_changed) {
  const auto once = "client: 'c' seq: 1 " + new_vm("");
  auto who = caller_named("operator-shop");
  who.set_via(1);
  const auto first = run_as(who, once);
  ASSERT_EQ(code_of(first), errc::ok);
  run_as_root("access_set { name: 'operator-shop' }");
  const auto saved = f.sm.view().encode({});
  ASSERT_TRUE(f.sm.load(saved.bytes()));
  EXPECT_EQ(f.sm.digest(), f.sm.digest_from_scratch());
  who.set_via(2);
  who.set_from("10.0.0.9:4711");
  EXPECT_EQ(run_as(who, once).index(), first.index());
  EXPECT_EQ(code_as("admin-all", once), errc::conflict);
}

TEST_F(unlocked, any_user_can_retry_a_command_that_was_sent_anonymously) {
  const auto once = "client: 'c' seq: 1 " + new_vm("");
  const auto first = run_as("", once);
  EXPECT_EQ(run_as("alice", once).index(), first.index());
}

}  // namespace
}  // namespace blixard::state
