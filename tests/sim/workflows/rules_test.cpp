// Tests what workflows, drains and removals refuse, what they report, and their limits.
#include <gmock/gmock.h>

#include <string>
#include <vector>

#include "runtime/state/rules/cluster/drains.hpp"
#include "tests/sim/workflows/workflow_cluster.hpp"

namespace blixard::state::testing {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;

struct workflow_rules_test : workflow_cluster {
  static std::vector<std::string> step_titles(const pb::Task& task) {
    std::vector<std::string> out;
    for (const auto& step : task.steps()) out.push_back(step.what());
    return out;
  }
  static std::string site_of(int vms, const std::string& more = {}) {
    std::string out = "site { " + more;
    for (int i = 0; i < vms; ++i) out += " restores { fetch { vm: 'v" + std::to_string(i) + "' } }";
    return out + " }";
  }
  pb::Answer drain(std::uint64_t node, const std::string& more = {}) {
    auto c = from_text<pb::Command>("checked_drain { drain { node: " + std::to_string(node) +
                                    " } " + more + " }");
    add_voters(*f.sm.inventory(), observer(), c);
    return f.run(c);
  }
  [[nodiscard]] pb::TaskItems listed(const std::string& filter) const {
    return f.ask(from_text<pb::Query>("with_finished: true task_list { " + filter + " }")).tasks();
  }
};

TEST_F(workflow_rules_test, a_rollback_keeps_the_state_and_the_newer_disk_and_locks_the_vm) {
  const auto id = start(rollback_request).index();
  const auto locked = run_text("vm_set { name: 'db' }");
  EXPECT_THAT(locked.message(), HasSubstr("is locked by a task"));
  EXPECT_THAT(locked.hint(), HasSubstr("task show " + std::to_string(id)));
  EXPECT_THAT(
      start("rollback { restore { vm: 'db' image: 'db@good' discard: true } restart: true }")
          .message(),
      HasSubstr("is locked by a task"));
  must("vm_action { name: 'db' action: VM_STOP force: true }");
  const auto logs = f.vm("db").disks(1).id();
  for (; is_running(id); step()) ASSERT_EQ(f.vm("db").disks_size(), 2);
  const auto kept = "db@before-rollback-" + std::to_string(id);
  EXPECT_THAT(step_titles(task(id)), ElementsAre("stop db", "take snapshot " + kept,
                                                 "roll db back to db@good", "start db"));
  EXPECT_EQ(task(id).state(), pb::Task::DONE);
  EXPECT_EQ(f.vm("db").disks(1).id(), logs);
  EXPECT_TRUE(std::get<image_table>(f.sm.contents().all).find(kept)->source().kept().is_used());
}

TEST_F(workflow_rules_test, a_locked_vm_does_not_expire) {
  must("vm_set { name: 'db' spec { ttl_seconds: 60 } fields: " +
       std::to_string(pb::VmSpec::kTtlSecondsFieldNumber) + " }");
  const auto expire = "vm_expire { vm: " + std::to_string(f.vm("db").id()) +
                      " since_index: " + std::to_string(f.vm("db").lifetime().since_index()) + " }";
  const auto id = start(rollback_request).index();
  f.clock_ms += 60'000;
  EXPECT_THAT(run_text(expire).message(), HasSubstr("locked"));
  EXPECT_EQ(run_to_end(id).state(), pb::Task::DONE);
  must(expire);
}

TEST_F(workflow_rules_test, a_job_that_its_node_cannot_take_is_named_and_can_be_cancelled) {
  are_nodes_busy = true;
  const auto id = start(rollback_request).index();
  for (int i = 0; i < 20; ++i) step();
  EXPECT_THAT(task(id).waiting(), ElementsAre(HasSubstr("waiting for node 1 to begin")));
  must("task_cancel: " + std::to_string(id));
  EXPECT_EQ(run_to_end(id).state(), pb::Task::CANCELLED);
  EXPECT_EQ(f.vm("db").desired(), pb::DESIRED_RUNNING);
}

TEST_F(workflow_rules_test, only_the_same_user_and_target_repeat_a_site_restore) {
  const auto id = start(site_of(1)).tasks().items(0).id();
  EXPECT_EQ(start(site_of(1)).tasks().items(0).id(), id);
  EXPECT_NE(
      run_text("workflow_start { " + site_of(1) + " } who { name: 'root' }").tasks().items(0).id(),
      id);
  auto other = from_text<pb::Command>("workflow_start { " + site_of(1) + " } who { name: 'ann' }");
  other.mutable_workflow_start()->mutable_from()->set_url("/other");
  EXPECT_NE(f.run(other).tasks().items(0).id(), id);
}

TEST_F(workflow_rules_test, what_can_be_foreseen_is_refused_before_the_vm_stops) {
  EXPECT_THAT(start("rollback { restore { vm: 'db' image: 'db@none' } restart: true }").message(),
              HasSubstr("db@none"));
  EXPECT_THAT(start("rollback { restore { vm: 'db' image: 'db@good' } }").message(),
              HasSubstr("is running"));
  EXPECT_THAT(
      start("rollback { restore { vm: 'db' image: 'db@good' } restart: true save_as: 'good' }")
          .message(),
      HasSubstr("already has a snapshot with this name"));
  const auto report = from_text<pb::Command>("node_down { node: 2 }").SerializeAsString();
  pb::Command c;
  c.mutable_workflow_start()->mutable_site()->add_settings()->set_command(report);
  EXPECT_THAT(f.run(c).message(), HasSubstr("not a setting of a site"));
  EXPECT_EQ(listed("").items_size(), 0);
  EXPECT_EQ(f.vm("db").phase(), pb::PHASE_RUNNING);
}

TEST_F(workflow_rules_test, a_dry_run_tries_all_steps_and_changes_nothing) {
  const auto before = f.sm.digest();
  const auto tried = f.sm.scratch_copy().dry_run(
      from_text<pb::Command>("who { name: 'ann' } workflow_start { " + rollback_request + " }"));
  EXPECT_THAT(tried.consequences().stops(), ElementsAre("VM db is shut down and started again."));
  EXPECT_THAT(tried.consequences().destroys(),
              ElementsAre("The system disk of VM db is overwritten."));
  EXPECT_EQ(f.sm.digest(), before);
}

TEST_F(workflow_rules_test, a_failure_is_a_problem_until_a_repeat_succeeds_or_it_is_dismissed) {
  failing_backups["web"] = errc::invalid_state;
  const auto first = run_to_end(start(replace_request).index());
  EXPECT_EQ(problem_of(first.id()),
            "replacement of the disks of web could not restore web: the backup is damaged; done: "
            "stop web, start web");
  must("task_cancel: " + std::to_string(first.id()));
  EXPECT_EQ(problem_of(first.id()), "");
  run_for(3);
  const auto second = run_to_end(start(replace_request).index());
  EXPECT_NE(problem_of(second.id()), "");
  failing_backups.clear();
  run_for(3);
  EXPECT_EQ(run_to_end(start(replace_request).index()).state(), pb::Task::DONE);
  EXPECT_EQ(problem_of(second.id()), "");
  EXPECT_EQ(listed("kinds: REPLACE").finished_size(), 3);
}

TEST_F(workflow_rules_test, a_job_gets_three_attempts) {
  const auto id = start(site_of(1)).index();
  for (int i = 0; i < 10 && is_running(id); ++i) {
    step();
    if (const auto node = task(id).steps(0).node(); node != 0) join_node(node);
  }
  EXPECT_THAT(task(id).failure().message(), HasSubstr("its node has failed 3 times"));
}

TEST_F(workflow_rules_test, a_site_restores_four_vms_at_a_time_and_goes_on_after_a_failed_one) {
  failing_backups["v1"] = errc::invalid_state;
  const auto id = start(site_of(9, "restores { fetch { vm: 'first' } }")).index();
  int most = 0;
  for (; is_running(id); step()) most = std::max(most, task(id).waiting_size());
  EXPECT_LE(most, workflow_limits::steps_at_once);
  EXPECT_GT(most, 1);
  EXPECT_EQ(results.size(), 9U);
  EXPECT_THAT(problem_of(id), HasSubstr("could not restore v1: the backup is damaged; done: "));
}

TEST_F(workflow_rules_test, a_failed_setting_ends_a_site_restore) {
  auto c = from_text<pb::Command>("workflow_start { " + site_of(2) + " }");
  c.mutable_workflow_start()->mutable_site()->add_settings()->set_command(
      from_text<pb::Command>("network_create { name: 'lab' subnet: 'none' }").SerializeAsString());
  EXPECT_EQ(run_to_end(f.run(c).index()).state(), pb::Task::FAILED);
  EXPECT_TRUE(results.empty());
}

TEST_F(workflow_rules_test, a_tenant_sees_and_cancels_only_its_own_tasks) {
  must("access_set { name: 'bob' tenant: 'shop' role: ROLE_OPERATOR }");
  const std::string bob = " who { name: 'bob' }";
  for (const auto& request : {rollback_request, replace_request, site_of(1),
                              std::string{"removal: 2"}, std::string{"power_off {}"}})
    EXPECT_EQ(code_of(run_text("workflow_start { " + request + " }" + bob)),
              errc::permission_denied);
  const auto id = start(rollback_request).index();
  EXPECT_EQ(code_of(run_text("task_cancel: " + std::to_string(id) + bob)), errc::not_found);
  run_to_end(id);
  const auto query = [&](const std::string& text) {
    return from_text<pb::Query>("with_finished: true " + text + bob);
  };
  EXPECT_EQ(f.ask(query("task_list {}")).tasks().finished_size(), 0);
  EXPECT_TRUE(f.sm.refusal_of(query("task_show: " + std::to_string(id))));
}

TEST_F(workflow_rules_test, a_power_off_cancels_a_rollback_whose_vm_starts_at_the_power_on) {
  const auto id = start(rollback_request).index();
  step();
  ASSERT_EQ(f.vm("db").desired(), pb::DESIRED_STOPPED);
  const auto power_off = start("power_off {}").index();
  must("workflow_advance { id: " + std::to_string(power_off) + " }");
  EXPECT_EQ(run_to_end(id).state(), pb::Task::CANCELLED);
  EXPECT_EQ(run_to_end(power_off).state(), pb::Task::DONE);
  EXPECT_EQ(f.vm("db").phase(), pb::PHASE_STOPPED);
  must("power_off { cancel: true }");
  EXPECT_EQ(f.vm("db").desired(), pb::DESIRED_RUNNING);
}

TEST_F(workflow_rules_test, no_workflow_begins_during_a_power_off) {
  const auto power_off = start("power_off {}").index();
  EXPECT_THAT(start(site_of(1)).message(), HasSubstr("for a power-off"));
  step();
  must("power_off { cancel: true }");
  EXPECT_EQ(run_to_end(power_off).state(), pb::Task::CANCELLED);
}

TEST_F(workflow_rules_test, the_numbers_of_workflows_and_steps_are_limited) {
  EXPECT_EQ(code_of(start(site_of(workflow_limits::steps + 1))), errc::too_large);
  const auto site_in = [this](std::size_t tenant, std::size_t number) {
    const auto name = std::to_string(tenant) + "-" + std::to_string(number);
    return code_of(start("site { selection: '" + name + "' restores { fetch { vm: 'v' tenant: 't" +
                         std::to_string(tenant) + "' } } }"));
  };
  const auto per_tenant = workflow_limits::running_per_tenant;
  for (std::size_t tenant = 0; tenant < workflow_limits::running / per_tenant; ++tenant)
    for (std::size_t i = 0; i <= per_tenant; ++i)
      ASSERT_EQ(site_in(tenant, i), i < per_tenant ? errc::ok : errc::quota_exceeded);
  EXPECT_EQ(site_in(9, 0), errc::quota_exceeded);
}

TEST_F(workflow_rules_test, finished_tasks_and_their_steps_are_limited_and_a_problem_goes_last) {
  const auto cancelled = [this](int vms) {
    const auto id = start(site_of(vms)).index();
    must("task_cancel: " + std::to_string(id));
    return id;
  };
  failing_backups["v0"] = errc::invalid_state;
  const auto problem = run_to_end(start(site_of(1, "selection: 'x'")).index()).id();
  const auto oldest = cancelled(workflow_limits::steps);
  const auto second = cancelled(workflow_limits::steps);
  cancelled(1);
  EXPECT_EQ(task(oldest).steps_size(), 0);
  EXPECT_EQ(task(second).steps_size(), workflow_limits::steps);
  for (std::size_t i = 0; i < workflow_limits::finished_per_kind; ++i) cancelled(1);
  EXPECT_EQ(listed("kinds: SITE_RESTORE limit: 1000").finished_size(),
            workflow_limits::finished_per_kind);
  EXPECT_EQ(task(second).id(), 0U);
  EXPECT_NE(problem_of(problem), "");
  EXPECT_LE(std::get<step_table>(f.sm.contents().all).items().size(),
            workflow_limits::finished_per_kind);
}

TEST_F(workflow_rules_test, a_finished_drain_has_its_migrations_as_steps) {
  const auto id = drain(1).index();
  run_for(60);
  EXPECT_EQ(task(id).state(), pb::Task::DONE);
  EXPECT_THAT(step_titles(task(id)), ::testing::UnorderedElementsAre(HasSubstr("migrate db to"),
                                                                     HasSubstr("migrate web to")));
  EXPECT_EQ(listed("kinds: MOVE").finished(0).state(), pb::Task::DONE);
  EXPECT_NE(listed("kinds: COPY").finished_size(), 0);
  EXPECT_TRUE(
      f.sm.refusal_of(from_text<pb::Query>("who { name: 'ann' } task_show: " + std::to_string(id))))
      << "a client of the previous release waits for this answer";
}

TEST_F(workflow_rules_test, a_drain_needs_a_majority_of_nodes_that_are_up_and_not_drained) {
  EXPECT_EQ(drain(4).message(), "");
  EXPECT_THAT(drain(3).message(), HasSubstr("would depend on the drained node 4"));
  EXPECT_FALSE(f.node(3).draining());
  must("node_drain { node: 4 }");
  hosts[4].down_ticks = 100;
  EXPECT_THAT(drain(3).message(), HasSubstr("only 2 of 4 voting nodes"));
  EXPECT_EQ(drain(3, "force: true").message(), "");
}

TEST_F(workflow_rules_test, a_vm_that_was_stopped_before_it_had_its_disk_blocks_no_drain) {
  must("vm_create { spec { name: 'fresh' image: 'db@good' copies: 1 } decision { node: 1 } }");
  must("vm_action { name: 'fresh' action: VM_STOP }");
  f.observe("fresh", pb::PHASE_STOPPED);
  const auto node = f.vm("fresh").node();
  ASSERT_NE(node, 0U);
  EXPECT_EQ(drain(node).message(), "");
  EXPECT_EQ(f.vm("fresh").node(), 0U);
  must("vm_action { name: 'fresh' action: VM_START }");
  EXPECT_NE(f.vm("fresh").node(), node);
  EXPECT_NE(f.vm("fresh").disks(0).base(), "");
}

TEST_F(workflow_rules_test, a_pinned_vm_prevents_a_drain_and_a_removal) {
  create_running("pinned", 1, "placement { node: 1 }");
  EXPECT_THAT(drain(1).message(), HasSubstr("cannot leave: pinned (it is pinned to node 1)"));
  EXPECT_FALSE(f.node(1).draining());
  EXPECT_THAT(start("removal: 1").message(), HasSubstr("cannot leave: pinned"));
  EXPECT_FALSE(f.node(1).draining());
  EXPECT_EQ(drain(1, "leave: true").message(), "");
}

TEST_F(workflow_rules_test, a_vm_that_cannot_leave_after_all_makes_a_removal_fail) {
  const auto id = start("removal: 1").index();
  create_running("pinned", 1, "placement { node: 1 }");
  EXPECT_THAT(problem_of(run_to_end(id).id()),
              HasSubstr("node 1 still runs pinned; done: drain node 1; not done: remove node 1"));
  EXPECT_FALSE(f.node(1).removed());
}

TEST_F(workflow_rules_test, a_removal_waits_half_a_minute_for_an_absent_voter) {
  for (const bool does_return : {false, true}) {
    const auto id = start("removal: 4").index();
    is_voter_away = true;
    for (int seconds = 0; seconds < 25; ++seconds) step();
    ASSERT_TRUE(is_running(id));
    is_voter_away = !does_return;
    EXPECT_EQ(run_to_end(id).state(), does_return ? pb::Task::DONE : pb::Task::FAILED);
    EXPECT_EQ(f.node(4).removed(), does_return);
  }
}

TEST_F(workflow_rules_test, a_cancelled_removal_ends_only_a_drain_that_it_has_begun) {
  for (const bool was_drained : {false, true}) {
    if (was_drained) must("node_drain { node: 1 drain: true }");
    const auto id = start("removal: 1").index();
    step();
    ASSERT_TRUE(f.node(1).draining());
    must("task_cancel: " + std::to_string(id));
    EXPECT_EQ(f.node(1).draining(), was_drained);
  }
}

TEST_F(workflow_rules_test, a_dead_node_with_a_last_replica_is_not_removed) {
  create_with_disk("single", 3, "copies: 1");
  take_down(3, 1000);
  const auto refused = start("removal: 3");
  EXPECT_EQ(refused.message(), "node 3 has the last usable replica of single");
  EXPECT_THAT(refused.hint(), HasSubstr("--no-drain"));
  const auto try_as = [this](const std::string& name) {
    return f.sm.scratch_copy().dry_run(
        from_text<pb::Command>("node_retire: 3 who { name: '" + name + "' }"));
  };
  EXPECT_THAT(try_as("ann").consequences().destroys(),
              ElementsAre("Without a drain, node 3 has the last usable replica of single."));
  EXPECT_EQ(code_of(try_as("bob")), errc::permission_denied);
}

TEST_F(workflow_rules_test, a_dead_node_with_the_only_file_of_a_snapshot_is_not_removed) {
  ASSERT_EQ(f.run(snapshot_of("web", "web@new", 1)).message(), "");
  take_down(1, 1000);
  run_for(60);
  EXPECT_THAT(start("removal: 1").message(),
              ::testing::EndsWith("has the only files of the snapshot web@new"));
  must("image_files { incarnation: 1 node: 2 here: '" + hash_for("web@new", "") + "' }");
  EXPECT_THAT(start("removal: 1").message(), ::testing::Not(HasSubstr("snapshot")));
}

TEST_F(workflow_rules_test, a_removal_does_not_wait_for_replicas_that_have_no_other_place) {
  create_with_disk("three", 2, "copies: 3");
  const auto replicas = replicas_of("three");
  for (const std::uint64_t node : {1, 2, 3, 4})
    if (!std::ranges::contains(replicas, node)) f.cordon(node);
  const auto id = start("removal: " + std::to_string(replicas.back())).index();
  EXPECT_EQ(run_to_end(id).state(), pb::Task::DONE);
}

}  // namespace
}  // namespace blixard::state::testing
