// Tests what backup policies cover from feature level 4 on: unattached disks, renamed VMs and
// stopped VMs with an unreadable replica. Also tests the options of a manual run, and its
// withdrawal.
#include <gmock/gmock.h>

#include "runtime/state/rules/data/policies.hpp"
#include "tests/unit/consensus/controllers/policy_fixture.hpp"

namespace blixard::consensus::policy_tests {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using ::testing::SizeIs;

struct policy_coverage : policies {
  policy_coverage() { level = limits::level; }

  void stopped_vm(const std::string& name) {
    replicated_vm(name);
    ASSERT_EQ(execute("vm_action { name: '" + name + "' action: VM_STOP }").message(), "");
    f.observe(name, pb::PHASE_STOPPED);
  }
  std::uint64_t request_run(const std::string& name, const std::string& more = "") {
    const auto answer = execute("policy_run { vm: '" + name + "' " + more + " }");
    EXPECT_EQ(answer.message(), "");
    run_controller();
    return answer.index();
  }
  names covered() {
    names out;
    for (std::string after;;) {
      const auto page = query("policy_show { name: 'nightly' after: '" + after + "' }").policies();
      for (const auto& row : page.items(0).covers()) out.push_back(row.vm());
      if (!page.truncated()) return out;
      after = page.next();
    }
  }
  void switch_disks(const std::string& on) {
    ASSERT_EQ(
        execute("policy_set { fields: 48 policy { name: 'nightly' unattached_disks: " + on + " } }")
            .message(),
        "");
    run_controller();
  }
};

struct policy_coverage_at_level_3 : policy_coverage {
  policy_coverage_at_level_3() { level = 3; }
};

TEST_F(policy_coverage, a_disk_is_covered_while_it_is_unattached) {
  stopped_vm("db");
  nightly("unattached_disks: true tests: true");
  ASSERT_EQ(execute("disk_detach { name: 'db' }").message(), "");
  at(26 * hour + minute);
  EXPECT_THAT(finish_runs(), ElementsAre("db")) << "a disk has nothing to boot in a test";
  const auto rows = query("disk_show { name: 'db' }").disks().items(0).policies();
  ASSERT_THAT(rows, SizeIs(1));
  EXPECT_EQ(rows[0].standing(), pb::Cover::GOOD);
  EXPECT_EQ(query("event_list { kinds: 'backup.done' }").events().items(0).noun(), "disk");

  ASSERT_EQ(execute("disk_delete { name: 'db' }").message(), "");
  EXPECT_THAT(covered(), IsEmpty());
}

TEST_F(policy_coverage, a_sweep_reaches_every_disk_of_the_tenant_in_several_batches) {
  vm("web", 1);
  for (std::size_t i = 0; i < 2 * state::vms_of_a_sweep_max; ++i)
    execute("disk_create { name: 'd" + std::to_string(i) + "' bytes: 512 }");
  execute("disk_create { tenant: 'shop' name: 'other' bytes: 512 }");
  nightly();
  EXPECT_THAT(covered(), ElementsAre("web"));
  switch_disks("true");
  EXPECT_THAT(covered(), SizeIs(1 + 2 * state::vms_of_a_sweep_max));
  switch_disks("false");
  EXPECT_THAT(covered(), ElementsAre("web"));
}

TEST_F(policy_coverage, a_sweep_visits_only_the_vms_that_are_or_were_selected) {
  // Returns the number of log entries that the sweep takes.
  const auto select = [&](const std::string& selection) {
    auto change =
        from_text<pb::Command>("policy_set { policy { name: 'nightly' " + selection + " } }");
    for (const int field : {pb::Policy::kLabelsFieldNumber, pb::Policy::kVmsFieldNumber})
      change.mutable_policy_set()->add_fields(static_cast<std::uint32_t>(field));
    EXPECT_EQ(f.run(change).message(), "");
    int entries = 0;
    for (; listed().items(0).has_sweep() && entries < 10; ++entries)
      execute("policy_sweep { name: 'nightly' after: " +
              std::to_string(listed().items(0).sweep().after()) + " }");
    return entries;
  };
  constexpr std::size_t count = 2 * state::vms_of_a_sweep_max + 10;
  for (std::size_t i = 0; i < count; ++i)
    vm("v" + std::to_string(i), 1,
       "labels { key: 'app' value: 'a" + std::to_string(i % 260) + "' }");
  nightly();
  EXPECT_THAT(covered(), SizeIs(count));
  EXPECT_EQ(select("labels { key: 'app' value: 'a1' }"), 3) << "it removes the other rows";
  EXPECT_THAT(covered(), ElementsAre("v1", "v261", "v521"));
  EXPECT_EQ(select("labels { key: 'app' value: 'a2' }"), 1);
  EXPECT_THAT(covered(), ElementsAre("v2", "v262"));
  EXPECT_EQ(select("vms: 'v520' vms: 'v2' vms: 'missing'"), 1);
  EXPECT_THAT(covered(), ElementsAre("v2", "v520"));
  EXPECT_EQ(select("labels { key: 'app' value: 'a2' negate: true }"), 3);
  EXPECT_THAT(covered(), SizeIs(count - 2));
}

TEST_F(policy_coverage, only_backup_policies_take_disks_and_options) {
  const std::string snapshots = "action: SNAPSHOT keep { last: 1 } ";
  EXPECT_THAT(create("a", snapshots + "unattached_disks: true").message(),
              HasSubstr("only for backups"));
  create("a", snapshots);
  EXPECT_THAT(execute("policy_run { name: 'a' options { full: true } }").message(),
              HasSubstr("only for backups"));
}

TEST_F(policy_coverage, options_apply_to_the_requested_run_only) {
  replicated_vm("db");
  nightly();
  execute("policy_run { name: 'nightly' options { full_check: true } }");
  run_controller();
  EXPECT_TRUE(run_on(1).options().full_check());
  end(run_on(1));
  request_run("db", "options { full: true }");
  EXPECT_EQ(run_on(1).options().ShortDebugString(), "full: true");
  end(run_on(1));
  at(26 * hour + minute);
  EXPECT_TRUE(run_on(1).is_owed());
  EXPECT_FALSE(run_on(1).has_options());
}

TEST_F(policy_coverage, a_stopped_vm_is_read_from_each_replica_once) {
  const std::string unreadable = "error: 3 said: 'cannot read' unreadable: true";
  stopped_vm("db");
  nightly();
  request_run("db");
  end(run_on(1), unreadable);
  end(run_on(2), unreadable);
  EXPECT_THAT(finish_runs(), IsEmpty());
  EXPECT_EQ(cover("db").standing(), pb::Cover::FAILING);

  at(26 * hour + minute);
  end(run_on(1), unreadable);
  ASSERT_NE(run_on(2).id(), 0U) << "without the delay of a retry";
  end(run_on(2));
  EXPECT_EQ(cover("db").standing(), pb::Cover::GOOD);
}

TEST_F(policy_coverage, a_running_vm_is_read_only_where_it_runs) {
  replicated_vm("db");
  nightly();
  request_run("db");
  end(run_on(1), "error: 3 unreadable: true");
  EXPECT_THAT(finish_runs(), IsEmpty());
}

TEST_F(policy_coverage, cancelling_a_request_withdraws_it_but_spares_a_scheduled_run) {
  replicated_vm("db");
  replicated_vm("web");
  nightly();
  const auto cancel = [this](std::uint64_t index) {
    return execute("task_cancel: " + std::to_string(index)).error();
  };
  const auto begun = request_run("db");
  const auto queued = request_run("web");
  EXPECT_EQ(cancel(queued), 0U);
  EXPECT_FALSE(run_on(1).cancelled());
  EXPECT_EQ(cancel(begun), 0U);
  EXPECT_TRUE(run_on(1).cancelled());
  fail(1);
  EXPECT_THAT(finish_runs(), IsEmpty());
  EXPECT_NE(cancel(begun), 0U);

  at(26 * hour + minute);
  const auto first = run_on(1);
  const auto joined = request_run(first.vm() == "db" ? "web" : "db");
  end(first);
  EXPECT_EQ(cancel(joined), 0U);
  EXPECT_TRUE(run_on(1).is_owed() && !run_on(1).cancelled());
}

TEST_F(policy_coverage, a_vm_remembers_its_first_name) {
  vm("a", 1);
  execute("vm_rename { name: 'a' new_name: 'b' }");
  execute("vm_rename { name: 'b' new_name: 'c' }");
  EXPECT_EQ(f.vm("c").first_name(), "a");
}

TEST_F(policy_coverage_at_level_3, nothing_of_this_changes_the_state) {
  stopped_vm("a");
  execute("vm_rename { name: 'a' new_name: 'db' }");
  EXPECT_EQ(f.vm("db").first_name(), "");
  execute("disk_create { name: 'data' bytes: 512 }");
  nightly("unattached_disks: true");
  EXPECT_THAT(covered(), ElementsAre("db"));
  const auto index = request_run("db", "options { full: true }");
  EXPECT_FALSE(run_on(1).has_options());
  EXPECT_NE(execute("task_cancel: " + std::to_string(index)).error(), 0U);
  end(run_on(1), "error: 3 unreadable: true");
  EXPECT_THAT(finish_runs(), IsEmpty());
}

}  // namespace
}  // namespace blixard::consensus::policy_tests
