// Tests what a backup policy does without being told: it covers detached disks, keeps its recent
// runs, and reports a target beside the disks. Also tests the step from level 5.
#include <gmock/gmock.h>

#include "messages/domain/levels.hpp"
#include "tests/unit/consensus/controllers/policy_fixture.hpp"

namespace blixard::consensus::policy_tests {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;

struct policy_defaults : policies {
  policy_defaults() { level = limits::level; }

  void must(const std::string& text) {
    ASSERT_EQ(execute(text).message(), "") << text;
    run_controller();
  }
  void set(const std::string& fields, const std::string& settings) {
    must("policy_set { fields: [" + fields + "] policy { name: 'p' " + settings + " } }");
  }
  void of_all(const std::string& settings = "", const std::string& more = "") {
    must("policy_create { secrets: 's' " + more +
         " policy { name: 'p' zone: 'UTC' url: '/t' keep { days: 7 } " + settings + " } }");
  }
  void detached_disk() {
    replicated_vm("old");
    must("vm_action { name: 'old' action: VM_STOP }");
    f.observe("old", pb::PHASE_STOPPED);
    must("disk_detach { name: 'old' }");
  }
  names rows() {
    names out;
    const auto shown = query("policy_show { name: 'p' }");
    for (const auto& row : shown.policies().items(0).covers()) out.push_back(row.vm());
    return out;
  }
  std::uint32_t recent_kept_by_a_run() {
    must("policy_run { vm: 'db' }");
    const auto run = run_on(1);
    end(run);
    EXPECT_EQ(listed().items(0).keep().last(), run.keep().last());
    return run.keep().last();
  }
  void back_up(const std::string& report) {
    must("policy_run { vm: 'db' }");
    end(run_on(1), report);
  }
};

struct policy_defaults_at_level_5 : policy_defaults {
  policy_defaults_at_level_5() { level = safe_backups_level - 1; }
};

TEST_F(policy_defaults, detached_disks_follow_the_selection_unless_the_user_has_chosen) {
  const std::string by_label = "labels { key: 'env' value: 'test' }";
  detached_disk();
  of_all();
  EXPECT_THAT(rows(), ElementsAre("old"));
  set("4, 5", by_label);
  EXPECT_THAT(rows(), IsEmpty());
  set("4, 5", "");
  EXPECT_THAT(rows(), ElementsAre("old"));
  set("48", "unattached_disks: true");
  set("4, 5", by_label);
  EXPECT_THAT(rows(), ElementsAre("old"));
  set("4, 5, 48", "");
  set("4, 5, 6", "minute: 5");
  EXPECT_THAT(rows(), IsEmpty());
}

TEST_F(policy_defaults, a_new_policy_can_refuse_detached_disks) {
  detached_disk();
  of_all("", "fields: 48");
  EXPECT_THAT(rows(), IsEmpty());
}

TEST_F(policy_defaults, a_disk_that_is_left_out_gets_no_backup) {
  detached_disk();
  of_all();
  must("disk_set { name: 'old' skips_backup: true }");
  EXPECT_THAT(rows(), IsEmpty());
  EXPECT_THAT(execute("policy_run { vm: 'old' }").message(), HasSubstr("left out of backups"));
  must("disk_set { name: 'old' skips_backup: false }");
  EXPECT_THAT(rows(), ElementsAre("old"));
  EXPECT_THAT(events("disk.set"), ElementsAre(HasSubstr("left out"), HasSubstr("included")));
}

TEST_F(policy_defaults, only_an_admin_leaves_a_disk_out_but_an_operator_can_include_it) {
  detached_disk();
  must("who { node: 1 } access_set { name: 'ops' tenant: 'default' role: ROLE_OPERATOR }");
  must("who { node: 1 } access_set { name: 'boss' tenant: 'default' role: ROLE_ADMIN }");
  const std::string off = " disk_set { name: 'old' skips_backup: true }";
  EXPECT_EQ(state::testing::code_of(execute("who { name: 'ops' }" + off)), errc::permission_denied);
  EXPECT_FALSE(f.sm.disk("default/old")->disk().skips_backup());
  must("who { name: 'boss' }" + off);
  EXPECT_TRUE(f.sm.disk("default/old")->disk().skips_backup());
  must("who { name: 'ops' } disk_set { name: 'old' skips_backup: false }");
  EXPECT_FALSE(f.sm.disk("default/old")->disk().skips_backup());
}

TEST_F(policy_defaults, a_system_disk_cannot_be_left_out) {
  replicated_vm("db");
  EXPECT_THAT(execute("disk_set { name: 'db' skips_backup: true }").message(),
              HasSubstr("in every backup of its VM"));
}

TEST_F(policy_defaults, retention_follows_the_schedule) {
  replicated_vm("db");
  of_all();
  EXPECT_EQ(recent_kept_by_a_run(), 0U);
  set("17", "every_minutes: 60");
  EXPECT_EQ(recent_kept_by_a_run(), 24U);
  set("17", "");
  EXPECT_EQ(recent_kept_by_a_run(), 0U);
  set("9, 17", "every_minutes: 60 keep { last: 3 days: 7 }");
  EXPECT_EQ(recent_kept_by_a_run(), 3U);
}

TEST_F(policy_defaults, the_default_that_a_client_sends_follows_the_schedule_too) {
  replicated_vm("db");
  must(
      "policy_create { secrets: 's' policy { name: 'p' zone: 'UTC' url: '/t' every_minutes: 60 "
      "keep { last: 24 days: 7 } } }");
  EXPECT_EQ(recent_kept_by_a_run(), 24U);
  set("17", "");
  EXPECT_EQ(recent_kept_by_a_run(), 0U);
}

TEST_F(policy_defaults, a_local_target_is_not_good_until_that_very_target_is_accepted) {
  replicated_vm("db");
  of_all("", "is_local: true");
  EXPECT_TRUE(listed().items(0).is_target_local());
  back_up("is_local: true");
  EXPECT_EQ(cover("db").standing(), pb::Cover::LOCAL);
  EXPECT_EQ(listed().items(0).counts().good(), 0U);
  set("56", "accepts_local_target: true");
  EXPECT_EQ(cover("db").standing(), pb::Cover::GOOD);
  back_up("is_local: true");
  EXPECT_EQ(cover("db").standing(), pb::Cover::GOOD);

  must("policy_set { fields: 10 secrets: 's' policy { name: 'p' url: '/other' } }");
  back_up("is_local: true");
  EXPECT_EQ(cover("db").standing(), pb::Cover::LOCAL);
  back_up("");  // the mount is there now
  EXPECT_EQ(cover("db").standing(), pb::Cover::GOOD);
  EXPECT_FALSE(listed().items(0).is_target_local());
}

TEST_F(policy_defaults, the_backup_that_a_vm_came_from_counts_on_its_own_target) {
  of_all();
  const auto restore = [this](const std::string& name, const std::string& origin) {
    must("vm_create { spec { name: '" + name + "' disk_bytes: 1048576 } restored { uuid: '" +
         std::string(16, name[0]) + "' origin { taken_ms: 5000 " + origin + " } } }");
    return cover(name);
  };
  EXPECT_EQ(restore("db", "url: '/t'").standing(), pb::Cover::GOOD);
  EXPECT_EQ(cover("db").good_ms(), 5000);
  EXPECT_EQ(restore("near", "url: '/t' is_local: true").standing(), pb::Cover::LOCAL);
  EXPECT_EQ(restore("web", "url: '/other'").standing(), pb::Cover::NEVER);
  must("policy_set { emptied: true policy { name: 'p' } }");
  EXPECT_EQ(cover("db").standing(), pb::Cover::NEVER);
}

TEST_F(policy_defaults, a_merged_secret_keeps_the_others_and_must_complete_them) {
  must(
      "policy_create { secrets: "
      "'RESTIC_PASSWORD=p\\nAWS_ACCESS_KEY_ID=a\\nAWS_SECRET_ACCESS_KEY=b' "
      "policy { name: 'p' zone: 'UTC' url: 's3://host/bucket' keep { days: 7 } } }");
  const std::string merge = "policy_set { merges_secrets: true secrets: 'AWS_SECRET_ACCESS_KEY=c' ";
  must(merge + "policy { name: 'p' } }");
  EXPECT_EQ(f.sm.policies().targets().at(0).secrets(),
            "RESTIC_PASSWORD='p'\nAWS_ACCESS_KEY_ID='a'\nAWS_SECRET_ACCESS_KEY='c'\n");
  EXPECT_THAT(
      execute(merge + "fields: 10 policy { name: 'p' url: 's3://other/bucket' } }").message(),
      HasSubstr("no passphrase"));
}

TEST_F(policy_defaults_at_level_5, older_snapshots_get_their_vms_identity_with_the_level) {
  must("vm_create { uuid: '0123456789abcdef' spec { name: 'db' disk_bytes: 1048576 } }");
  must("image_add { node: 1 image { name: 'db@old' files { hash: '" + std::string(32, 'h') +
       "' disk_bytes: 1 format: 'raw' } source { vm: 'db' vm_id: " +
       std::to_string(f.vm("db").id()) + " } } }");
  const auto identity = [this] {
    return query("image_list {}").images().items(0).source().identity();
  };
  EXPECT_EQ(identity(), "");
  must("cluster_level { level: " + std::to_string(origin_level) + " }");
  EXPECT_EQ(identity(), "0123456789abcdef");
}

TEST_F(policy_defaults_at_level_5, an_existing_policy_gets_the_defaults_with_the_level) {
  detached_disk();
  replicated_vm("db");
  of_all("every_minutes: 60");
  EXPECT_THAT(rows(), ElementsAre("db"));
  EXPECT_EQ(recent_kept_by_a_run(), 0U);
  back_up("is_local: true");
  EXPECT_EQ(cover("db").standing(), pb::Cover::GOOD);
  must("cluster_level { level: " + std::to_string(safe_backups_level) + " }");
  EXPECT_THAT(rows(), ElementsAre("db", "old"));
  EXPECT_EQ(recent_kept_by_a_run(), 24U);
}

}  // namespace
}  // namespace blixard::consensus::policy_tests
