// Tests what `node drain` waits for, and how it judges a drain while the cluster is being updated.
#include <gmock/gmock.h>

#include <cstdint>
#include <functional>
#include <string>
#include <vector>

#include "messages/domain/levels.hpp"
#include "messages/proto.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/build_helpers.hpp"
#include "tests/unit/cli/procedure_fixture.hpp"

namespace blixard::cli {
namespace {

using ::testing::HasSubstr;

/// Drains node 1 of a fake cluster. Its VM "web" is on node 3 as soon as the drain has begun.
class drain_command_test : public procedure_test {
 protected:
  command_result drain(const std::string& flags = {}, caller who = caller::person) {
    polls = 0;
    sent.clear();
    return run(
        "node drain 1" + flags, [this](const request& r) { return answer(r); }, true, who);
  }

  std::uint32_t level = workflows_level;
  pb::Forecast forecast;
  errc forecast_error = errc::ok;
  bool was_failing = false;
  std::function<void(pb::Vm&)> change_vm = [](pb::Vm&) {};
  /// Returns false once the task has ended.
  std::function<bool(pb::Task&)> change_task = [](pb::Task&) { return false; };
  std::vector<pb::Command> sent;
  int polls = 0;  // of the VMs, two per second

 private:
  pb::Answer answer(const request& r) {
    pb::Answer a;
    const auto q = build::appends_to_log(r) ? pb::Query{} : query_of(r);
    if (build::appends_to_log(r)) EXPECT_TRUE(parse(sent.emplace_back(), r.body));
    if (q.has_cluster_status()) {
      a.mutable_status()->set_level(level);
    } else if (q.has_cluster_plan()) {
      *a.mutable_forecast() = forecast;
      a.set_error(static_cast<std::uint32_t>(forecast_error));
    } else if (q.has_task_show()) {
      if (auto& task = *a.mutable_tasks()->add_items(); !change_task(task))
        task.set_state(pb::Task::DONE);
    } else if (q.has_vm_list()) {
      ++polls;
      add_vm(a, "web", "web", 3);
      a.mutable_vms()->mutable_vms(0)->set_id(5);
      change_vm(*a.mutable_vms()->mutable_vms(0));
    } else {
      auto& node = *a.mutable_nodes()->add_nodes();
      node.set_name(q.has_node_show() ? "as it is now" : "before");
      node.set_draining(true);
      node.mutable_drain()->set_index(7);
      node.add_drained(5);
      if (was_failing) node.add_drained_down(5);
    }
    return a;
  }
};

TEST_F(drain_command_test, the_cluster_judges_it_for_every_caller) {
  forecast.add_vms()->set_what(pb::Fate::STAYS);
  for (const auto who : {caller::person, caller::program}) {
    EXPECT_TRUE(drain(" --force", who).ok());
    EXPECT_TRUE(sent.at(0).checked_drain().force());
  }
}

TEST_F(drain_command_test, during_an_update_the_client_judges_it_and_stops_if_it_cannot) {
  level = workflows_level - 1;
  auto& stays = *forecast.add_vms();
  stays.set_what(pb::Fate::STAYS);
  stays.set_name("db");
  stays.set_note("it is pinned to node 1");
  for (const auto who : {caller::person, caller::program})
    EXPECT_EQ(drain({}, who).failure.message, "cannot leave: db (it is pinned to node 1)");
  forecast_error = errc::timeout;
  EXPECT_FALSE(drain(" --leave").ok());
  EXPECT_TRUE(sent.empty());
  forecast_error = errc::ok;
  EXPECT_TRUE(drain(" --leave").ok());
  EXPECT_TRUE(sent.at(0).node_drain().drain());
}

TEST_F(drain_command_test, it_fails_if_the_task_stays_stuck_and_ends_there_with_leave) {
  change_task = [](pb::Task& task) {
    task.set_is_stuck(true);
    task.add_waiting("db fits on no other node");
    return true;
  };
  const auto stuck = drain();
  EXPECT_EQ(stuck.failure.code, errc::unplaceable);
  EXPECT_EQ(stuck.failure.message, "db fits on no other node");
  EXPECT_TRUE(drain(" --leave").ok());
  EXPECT_EQ(polls, 1);
}

TEST_F(drain_command_test, with_leave_it_waits_for_a_detached_disk_but_not_for_other_replicas) {
  change_task = [this](pb::Task& task) {
    task.add_waits()->mutable_because()->set_code(pb::Why::COPY_IS_HERE);
    if (polls < 20) task.add_waits()->set_code(pb::Why::WAITS_FOR_DISK);
    return true;
  };
  EXPECT_TRUE(drain(" --leave").ok());
  EXPECT_EQ(polls, 21);
}

TEST_F(drain_command_test, a_timeout_ends_only_the_waiting) {
  change_task = [](pb::Task&) { return true; };
  const auto r = drain(" --timeout 5");
  EXPECT_EQ(r.failure.code, errc::timeout);
  EXPECT_THAT(r.failure.hint, HasSubstr("`task cancel 7`"));
  EXPECT_EQ(sent.size(), 1U);
}

TEST_F(drain_command_test, it_finishes_when_the_migrated_vms_are_running) {
  change_vm = [this](pb::Vm& web) {
    if (polls < 5) web.set_phase(pb::PHASE_STARTING);
  };
  const auto r = drain();
  ASSERT_TRUE(r.ok());
  EXPECT_EQ(r.answer->nodes().nodes(0).name(), "as it is now");
  EXPECT_EQ(polls, 5);
  EXPECT_EQ(notes.back(), "starting on other nodes: web");
}

TEST_F(drain_command_test, it_fails_if_a_migrated_vm_keeps_failing) {
  const auto fails_until = [this](int last, pb::RestartWhen when = {}) {
    change_vm = [=, this](pb::Vm& web) {
      web.mutable_spec()->mutable_restart()->set_when(when);
      if (polls > last) return;
      web.set_phase(pb::PHASE_FAILED);
      web.set_reason("exited with 1");
    };
    return drain();
  };
  EXPECT_EQ(fails_until(1000).failure.message, "web is not running on node 3: exited with 1");
  EXPECT_EQ(polls, 61);
  EXPECT_FALSE(fails_until(1000, pb::RESTART_NEVER).ok());
  EXPECT_EQ(polls, 1) << "the VM is never restarted";
  EXPECT_TRUE(fails_until(5).ok());
  EXPECT_EQ(polls, 6) << "the VM recovered after a restart";
  was_failing = true;
  EXPECT_TRUE(fails_until(1000).ok());
}

TEST_F(drain_command_test, it_waits_for_a_vm_that_boots_an_image_to_settle) {
  const auto polls_of = [this](const std::string& flags, const char* image, int crash = 100'000) {
    change_vm = [=, this](pb::Vm& web) {
      web.mutable_spec()->set_image(image);
      web.set_crashes(polls < crash ? 2 : 3);
    };
    return drain(flags).ok() ? polls : -1;
  };
  EXPECT_EQ(polls_of("", "debian"), 21);
  EXPECT_EQ(polls_of("", "debian", 5), 25) << "a crash restarts the wait";
  EXPECT_EQ(polls_of(" --settle 0", "debian"), 1);
  EXPECT_EQ(polls_of(" --settle 3s", ""), 7);
  EXPECT_EQ(polls_of(" --settle soon", ""), -1);
}

TEST_F(drain_command_test, with_leave_it_still_waits_for_a_floating_address) {
  change_task = [this](pb::Task& task) {
    task.add_waits()->set_code(pb::Why::WAITS_FOR_VM);
    if (polls < 3) task.add_waits()->set_code(pb::Why::RELEASES_ADDRESS);
    return true;
  };
  EXPECT_TRUE(drain(" --keep-replicas --leave").ok());
  EXPECT_EQ(polls, 4);
}

using maintain_command_test = procedure_test;

TEST_F(maintain_command_test, it_waits_a_while_for_the_cluster_to_learn_of_a_new_hook) {
  for (const int reported_at : {3, 1000}) {
    int polls = 0;
    const auto answer = [&](const request& r) {
      pb::Answer a;
      const auto q = build::appends_to_log(r) ? pb::Query{} : query_of(r);
      if (q.has_cluster_status()) a.mutable_status();
      if (q.has_cluster_plan()) a.mutable_forecast();
      if (q.has_node_show())
        a.mutable_nodes()->add_nodes()->set_has_maintenance_hook(++polls >= reported_at);
      if (build::appends_to_log(r) && polls < reported_at)
        a.set_error(static_cast<std::uint32_t>(errc::invalid_state));
      return a;
    };
    EXPECT_EQ(run("cluster maintain 1 --no-wait", answer, true, caller::person).ok(),
              reported_at == 3);
    EXPECT_LT(polls, 30);
  }
}

}  // namespace
}  // namespace blixard::cli
