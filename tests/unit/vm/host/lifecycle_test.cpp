// Tests the VM lifecycle as a pure state machine: each test passes in events and timestamps, and
// checks the resulting actions and condition.
#include "runtime/vm/host/lifecycle.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <functional>

namespace blixard::vm {
namespace {

using actions = std::vector<action>;

class vm_lifecycle : public ::testing::Test {
 public:
  desired_state next_desired(want state) {
    desired_state d = desired_;
    d.state = state;
    d.generation = ++desired_.generation;
    return d;
  }
  /// Starts the VM, so that it is running at time 100.
  void bring_up() {
    lifecycle_.set_desired(next_desired(want::running), 0);
    ASSERT_EQ(lifecycle_.take_actions(), actions{action::start});
    lifecycle_.started(100);
    ASSERT_EQ(lifecycle_.now(), condition::running);
  }
  void drop_actions() { static_cast<void>(lifecycle_.take_actions()); }

  lifecycle lifecycle_{lifecycle_limits{30'000, 20'000, 5'000}};
  desired_state desired_;
  const exit_info crash_{ended_by::itself, "boom", "", false};
  const exit_info finished_{ended_by::itself, "exited with code 0", "", false, true};
};

TEST_F(vm_lifecycle, nothing_happens_before_a_desired_state_is_set) {
  lifecycle_.tick(1'000'000);
  EXPECT_TRUE(lifecycle_.take_actions().empty());
  EXPECT_EQ(lifecycle_.now(), condition::absent);
}

TEST_F(vm_lifecycle, a_suspend_is_left_to_the_guard_and_is_not_a_failure) {
  bring_up();
  auto suspended = next_desired(want::stopped);
  suspended.suspends = true;
  lifecycle_.set_desired(suspended, 200);
  lifecycle_.tick(1'000'000);
  EXPECT_TRUE(lifecycle_.take_actions().empty()) << "no power button, and no stop timeout";
  lifecycle_.set_desired(next_desired(want::running), 1'000'001);  // too late to cancel the suspend
  exit_info saved;
  saved.has_memory = true;
  lifecycle_.exited(saved, 1'000'002);
  EXPECT_EQ(lifecycle_.take_actions(), actions{action::start});
  EXPECT_EQ(lifecycle_.crashes(), 0U);
}

TEST_F(vm_lifecycle, a_suspend_requested_during_a_resume_does_not_kill_the_vm) {
  lifecycle_.set_desired(next_desired(want::running), 0);
  drop_actions();
  auto suspended = next_desired(want::stopped);
  suspended.suspends = true;
  lifecycle_.set_desired(suspended, 10);
  lifecycle_.started(20);
  EXPECT_TRUE(lifecycle_.take_actions().empty());
}

TEST_F(vm_lifecycle, a_start_waits_for_the_vm_that_it_depends_on) {
  auto wanted = next_desired(want::running);
  wanted.waits_for = "db";
  lifecycle_.set_desired(wanted, 0);
  EXPECT_TRUE(lifecycle_.take_actions().empty());
  EXPECT_EQ(lifecycle_.reason(), "waiting until VM 'db' runs");
  wanted.waits_for.clear();
  lifecycle_.set_desired(wanted, 50);
  EXPECT_EQ(lifecycle_.take_actions(), actions{action::start});
  EXPECT_EQ(lifecycle_.reason(), "");
  lifecycle_.started(100);
  wanted.waits_for = "db";
  lifecycle_.set_desired(wanted, 200);
  EXPECT_EQ(lifecycle_.now(), condition::running) << "only starts wait";
}

TEST_F(vm_lifecycle, a_start_waits_at_most_five_minutes_and_a_stop_resets_the_timer) {
  desired_.waits_for = "db";
  lifecycle_.set_desired(next_desired(want::running), 0);
  lifecycle_.set_desired(next_desired(want::stopped), 500);
  EXPECT_EQ(lifecycle_.deadline(), std::nullopt);
  lifecycle_.set_desired(next_desired(want::running), 1000);
  lifecycle_.lease(false, 2000);
  EXPECT_EQ(lifecycle_.deadline(), std::nullopt);
  lifecycle_.lease(true, 3000);
  EXPECT_EQ(lifecycle_.deadline(), 301'000U);
  lifecycle_.tick(300'999);
  EXPECT_TRUE(lifecycle_.take_actions().empty());
  lifecycle_.tick(301'000);
  EXPECT_EQ(lifecycle_.take_actions(), actions{action::start});
}

TEST_F(vm_lifecycle, running_starts_once_and_has_a_deadline) {
  lifecycle_.set_desired(next_desired(want::running), 1000);
  EXPECT_EQ(lifecycle_.take_actions(), actions{action::start});
  EXPECT_EQ(lifecycle_.deadline(), 31'000U);
  lifecycle_.tick(30'999);
  EXPECT_TRUE(lifecycle_.take_actions().empty());
}

TEST_F(vm_lifecycle, a_start_that_takes_too_long_is_killed_and_counts_as_a_failure) {
  lifecycle_.set_desired(next_desired(want::running), 0);
  drop_actions();
  lifecycle_.tick(30'000);
  EXPECT_EQ(lifecycle_.take_actions(), actions{action::kill});
  EXPECT_EQ(lifecycle_.now(), condition::stopping);
  lifecycle_.exited({ended_by::command, "killed", "last console line", false}, 30'010);
  EXPECT_EQ(lifecycle_.now(), condition::waiting);
  EXPECT_EQ(lifecycle_.reason(),
            "did not come up within 30 s: last console line (restart 1 of 3 in 5 s)");
}

TEST_F(vm_lifecycle, a_guest_that_hangs_during_boot_is_killed_and_counts_as_a_failure) {
  lifecycle_.set_desired(next_desired(want::running), 0);
  drop_actions();
  lifecycle_.booting(1'000);
  lifecycle_.booting(50'000);  // a repeated call does not extend the deadline
  EXPECT_EQ(lifecycle_.now(), condition::starting);
  EXPECT_EQ(lifecycle_.deadline(), 121'000U);
  lifecycle_.tick(120'999);
  EXPECT_TRUE(lifecycle_.take_actions().empty());
  lifecycle_.tick(121'000);
  EXPECT_EQ(lifecycle_.take_actions(), actions{action::kill});
  lifecycle_.exited({ended_by::command, "killed", "last console line", false}, 121'010);
  EXPECT_EQ(lifecycle_.reason(),
            "the guest did not come up within 120 s: last console line (restart 1 of 3 in 5 s)");
  lifecycle_.tick(126'010);
  EXPECT_EQ(lifecycle_.take_actions(), actions{action::start});
  EXPECT_EQ(lifecycle_.deadline(), 156'010U) << "the start deadline for QEMU applies again";
  lifecycle_.booting(127'000);
  lifecycle_.started(130'000);
  EXPECT_EQ(lifecycle_.now(), condition::running);
}

TEST_F(vm_lifecycle, a_stop_during_boot_kills_the_vm_immediately) {
  lifecycle_.set_desired(next_desired(want::running), 0);
  drop_actions();
  lifecycle_.booting(1'000);
  lifecycle_.set_desired(next_desired(want::stopped), 2'000);
  EXPECT_EQ(lifecycle_.take_actions(), actions{action::kill});
}

TEST_F(vm_lifecycle, the_back_off_doubles_up_to_its_maximum_and_restarts_are_limited) {
  desired_.policy = {5, 5'000, 15'000};
  lifecycle_.set_desired(next_desired(want::running), 0);
  std::uint64_t now = 0;
  for (const std::uint64_t wait : {5'000U, 10'000U, 15'000U, 15'000U, 15'000U}) {
    ASSERT_EQ(lifecycle_.take_actions(), actions{action::start});
    lifecycle_.exited(crash_, now);
    ASSERT_EQ(lifecycle_.now(), condition::waiting);
    EXPECT_EQ(lifecycle_.deadline(), now + wait);
    lifecycle_.tick(now + wait - 1);
    ASSERT_TRUE(lifecycle_.take_actions().empty());
    now += wait;
    lifecycle_.tick(now);
  }
  EXPECT_EQ(lifecycle_.take_actions(), actions{action::start});
  lifecycle_.exited(crash_, now);
  EXPECT_EQ(lifecycle_.now(), condition::gave_up);
  EXPECT_EQ(lifecycle_.reason(), "boom (gave up after 5 restarts)");
  EXPECT_EQ(lifecycle_.crashes(), 6U);
  lifecycle_.tick(now + 1'000'000);
  EXPECT_TRUE(lifecycle_.take_actions().empty());
}

TEST_F(vm_lifecycle, a_new_generation_starts_the_vm_again_after_giving_up) {
  lifecycle_.set_desired(next_desired(want::running), 0);
  lifecycle_.exited({ended_by::start, "no kernel", "", true}, 0);
  ASSERT_EQ(lifecycle_.now(), condition::gave_up);
  EXPECT_EQ(lifecycle_.reason(), "no kernel") << "a permanent error is not retried";
  drop_actions();
  lifecycle_.set_desired(next_desired(want::running), 10);
  EXPECT_EQ(lifecycle_.take_actions(), actions{action::start});
  EXPECT_EQ(lifecycle_.failures(), 0U);
}

TEST_F(vm_lifecycle, a_long_healthy_run_resets_the_failure_count) {
  bring_up();
  lifecycle_.exited(crash_, 200);
  lifecycle_.tick(5'200);
  drop_actions();
  lifecycle_.started(6'000);
  lifecycle_.exited(crash_, 6'000 + 299'999);
  EXPECT_EQ(lifecycle_.failures(), 2U);
  lifecycle_.tick(1'000'000);
  drop_actions();
  lifecycle_.started(1'000'000);
  lifecycle_.exited(crash_, 1'300'000);
  EXPECT_EQ(lifecycle_.failures(), 1U);
}

TEST_F(vm_lifecycle, a_finished_vm_starts_again_only_on_request) {
  bring_up();
  lifecycle_.exited(finished_, 200);
  EXPECT_EQ(lifecycle_.now(), condition::finished);
  EXPECT_EQ(lifecycle_.reason(), "finished: exited with code 0");
  EXPECT_EQ(lifecycle_.crashes(), 0U);
  EXPECT_EQ(lifecycle_.deadline(), std::nullopt);
  lifecycle_.set_desired(next_desired(want::stopped), 300);
  EXPECT_EQ(lifecycle_.now(), condition::finished)
      << "the cluster sets a finished VM's desired state to stopped";
  EXPECT_EQ(lifecycle_.reason(), "finished: exited with code 0");
  lifecycle_.set_desired(next_desired(want::running), 400);
  EXPECT_EQ(lifecycle_.take_actions(), actions{action::start});
}

TEST_F(vm_lifecycle, the_restart_policy_decides_which_exits_cause_a_restart) {
  desired_.policy = {3, 5'000, 15'000, restart_when::always};
  bring_up();
  for (std::uint64_t now = 1'000; now < 100'000; now += 10'000) {
    lifecycle_.exited(finished_, now);
    EXPECT_EQ(lifecycle_.now(), condition::restart_pending);
    EXPECT_EQ(lifecycle_.reason(), "finished: exited with code 0 (starts again in 5 s)");
    lifecycle_.tick(now + 5'000);
    EXPECT_EQ(lifecycle_.take_actions(), actions{action::start});
    lifecycle_.started(now + 5'001);
  }
  desired_.policy.when = restart_when::never;
  lifecycle_.set_desired(next_desired(want::running), 200'000);
  lifecycle_.exited(crash_, 200'001);
  EXPECT_EQ(lifecycle_.now(), condition::failed);
  lifecycle_.tick(900'000);
  EXPECT_TRUE(lifecycle_.take_actions().empty());
  lifecycle_.set_desired(next_desired(want::running), 900'001);
  EXPECT_EQ(lifecycle_.take_actions(), actions{action::start})
      << "an explicit request starts the VM";
}

TEST_F(vm_lifecycle,
       a_stop_caused_by_sigterm_to_the_guard_is_not_a_failure_and_is_followed_by_a_start) {
  bring_up();
  exit_info info{ended_by::command, "stopped, because its guard received signal 15", "", false};
  info.host_stops = true;
  lifecycle_.exited(info, 1'000);
  EXPECT_EQ(lifecycle_.crashes(), 0U);
  lifecycle_.tick(10'999);
  EXPECT_TRUE(lifecycle_.take_actions().empty());
  lifecycle_.tick(11'000);
  EXPECT_EQ(lifecycle_.take_actions(), actions{action::start});
}

TEST_F(vm_lifecycle, resuming_a_stalled_guest_is_retried_every_few_seconds) {
  bring_up();
  lifecycle_.stalled("host disk full", 1'000);
  EXPECT_EQ(lifecycle_.now(), condition::stalled);
  EXPECT_TRUE(lifecycle_.take_actions().empty());
  lifecycle_.tick(6'000);
  EXPECT_EQ(lifecycle_.take_actions(), actions{action::resume});
  lifecycle_.stalled("host disk full", 6'001);
  lifecycle_.tick(10'999);
  EXPECT_TRUE(lifecycle_.take_actions().empty());
  lifecycle_.tick(11'000);
  EXPECT_EQ(lifecycle_.take_actions(), actions{action::resume});
  lifecycle_.resumed(12'000);
  EXPECT_EQ(lifecycle_.reason(), "");
  lifecycle_.stalled("host disk full", 13'000);
  lifecycle_.set_desired(next_desired(want::paused), 14'000);
  EXPECT_EQ(lifecycle_.now(), condition::paused);
  lifecycle_.set_desired(next_desired(want::stopped), 15'000);
  EXPECT_EQ(lifecycle_.take_actions(), (actions{action::resume, action::power_down}));
}

TEST_F(vm_lifecycle, a_stop_announces_that_it_kills_a_stalled_guest_and_does_so_soon) {
  bring_up();
  lifecycle_.stalled("host disk full", 500);
  lifecycle_.set_desired(next_desired(want::stopped), 1'000);
  EXPECT_EQ(lifecycle_.take_actions(), (actions{action::resume, action::power_down}));
  EXPECT_EQ(lifecycle_.reason(),
            "the guest cannot shut down, and is killed within 10 s unless it can continue: host "
            "disk full");
  lifecycle_.tick(6'000);
  lifecycle_.stalled("host disk full", 6'100);
  lifecycle_.tick(10'999);
  EXPECT_EQ(lifecycle_.take_actions(), actions{action::repeat_power_down});
  lifecycle_.tick(11'000);
  EXPECT_EQ(lifecycle_.take_actions(), actions{action::kill});
  lifecycle_.exited({ended_by::command, "killed", "", false}, 11'010);
  EXPECT_EQ(lifecycle_.reason(), "killed, because the guest could not shut down: host disk full");
  EXPECT_EQ(lifecycle_.crashes(), 0U);
}

TEST_F(vm_lifecycle, a_guest_that_continues_after_a_stall_gets_its_whole_stop_timeout) {
  bring_up();
  lifecycle_.set_desired(next_desired(want::stopped), 1'000);
  lifecycle_.stalled("disk error", 2'000);
  EXPECT_TRUE(lifecycle_.is_stalled());
  lifecycle_.resumed(7'000);
  EXPECT_EQ(lifecycle_.reason(), "asked to shut down; it will be killed after 20 s");
  drop_actions();
  lifecycle_.tick(20'999);
  EXPECT_EQ(lifecycle_.take_actions(), actions{action::repeat_power_down});
  lifecycle_.tick(21'000);
  EXPECT_EQ(lifecycle_.take_actions(), actions{action::kill});
}

TEST_F(vm_lifecycle, a_guest_that_cannot_continue_is_killed_and_counts_as_a_failure) {
  bring_up();
  lifecycle_.broken("QEMU cannot go on", 1'000);
  EXPECT_EQ(lifecycle_.take_actions(), actions{action::kill});
  lifecycle_.exited({ended_by::command, "killed", "", false}, 1'010);
  EXPECT_EQ(lifecycle_.reason(), "QEMU cannot go on (restart 1 of 3 in 5 s)");
}

TEST_F(vm_lifecycle, stop_repeats_the_shutdown_request_until_the_stop_timeout) {
  auto d = next_desired(want::running);
  bring_up();
  d = next_desired(want::stopped);
  d.stop_timeout_ms = 12'000;
  lifecycle_.set_desired(d, 1'000);
  EXPECT_EQ(lifecycle_.take_actions(), actions{action::power_down});
  EXPECT_EQ(lifecycle_.reason(), "asked to shut down; it will be killed after 12 s");
  for (const std::uint64_t at : {6'000U, 11'000U}) {
    lifecycle_.tick(at - 1);
    EXPECT_TRUE(lifecycle_.take_actions().empty());
    lifecycle_.tick(at);
    EXPECT_EQ(lifecycle_.take_actions(), actions{action::repeat_power_down});
  }
  lifecycle_.tick(12'999);
  EXPECT_TRUE(lifecycle_.take_actions().empty());
  lifecycle_.tick(13'000);
  EXPECT_EQ(lifecycle_.take_actions(), actions{action::kill});
  lifecycle_.exited({ended_by::command, "killed", "", false}, 13'001);
  EXPECT_EQ(lifecycle_.reason(), "did not shut down within 12 s and was killed");
}

TEST_F(vm_lifecycle, stop_requests_a_shutdown_then_kills_then_kills_again) {
  bring_up();
  lifecycle_.set_desired(next_desired(want::stopped), 1000);
  EXPECT_EQ(lifecycle_.take_actions(), actions{action::power_down});
  lifecycle_.tick(20'999);
  EXPECT_EQ(lifecycle_.take_actions(), actions{action::repeat_power_down});
  lifecycle_.tick(21'000);
  EXPECT_EQ(lifecycle_.take_actions(), actions{action::kill});
  lifecycle_.tick(26'000);
  EXPECT_EQ(lifecycle_.take_actions(), actions{action::kill});
  EXPECT_EQ(lifecycle_.reason(), "its process was killed but has not exited; retrying");
  lifecycle_.exited({ended_by::command, "killed", "", false}, 26'001);
  EXPECT_EQ(lifecycle_.now(), condition::absent);
  EXPECT_EQ(lifecycle_.reason(), "did not shut down within 20 s and was killed");
  EXPECT_EQ(lifecycle_.deadline(), std::nullopt);
  lifecycle_.tick(30'000);
  EXPECT_EQ(lifecycle_.reason(), "did not shut down within 20 s and was killed")
      << "the reason stays visible after the stop";
  lifecycle_.set_desired(next_desired(want::running), 40'000);
  lifecycle_.started(41'000);
  EXPECT_EQ(lifecycle_.reason(), "");
}

TEST_F(vm_lifecycle, a_forced_or_timely_stop_leaves_no_reason) {
  for (const bool force : {false, true}) {
    SCOPED_TRACE(force);
    bring_up();
    auto d = next_desired(want::stopped);
    d.force = force;
    lifecycle_.set_desired(d, 1000);
    lifecycle_.exited({ended_by::command, "exited", "", false}, 1001);
    EXPECT_EQ(lifecycle_.reason(), "");
    drop_actions();
  }
}

TEST_F(vm_lifecycle, force_while_stopping_kills_immediately) {
  bring_up();
  lifecycle_.set_desired(next_desired(want::stopped), 1000);
  drop_actions();
  auto d = next_desired(want::stopped);
  d.force = true;
  lifecycle_.set_desired(d, 1001);
  EXPECT_EQ(lifecycle_.take_actions(), actions{action::kill});
}

TEST_F(vm_lifecycle, delete_in_every_condition_ends_in_gone) {
  struct row {
    const char* name;
    std::function<void(vm_lifecycle&)> reach;
    actions expected;
    bool runs;  // true if the process must exit before the VM is gone
  };
  const std::vector<row> rows{
      {"absent",
       [](auto& t) { t.lifecycle_.set_desired(t.next_desired(want::stopped), 0); },
       {action::remove},
       false},
      {"starting",
       [](auto& t) { t.lifecycle_.set_desired(t.next_desired(want::running), 0); },
       {action::kill},
       true},
      {"running", [](auto& t) { t.bring_up(); }, {action::kill}, true},
      {"paused",
       [](auto& t) {
         t.bring_up();
         t.lifecycle_.set_desired(t.next_desired(want::paused), 150);
         t.lifecycle_.paused(160);
       },
       {action::kill},
       true},
      {"stopping",
       [](auto& t) {
         t.bring_up();
         t.lifecycle_.set_desired(t.next_desired(want::stopped), 150);
       },
       {action::kill},
       true},
      {"waiting",
       [](auto& t) {
         t.bring_up();
         t.lifecycle_.exited(t.crash_, 150);
       },
       {action::remove},
       false},
      {"gave up",
       [](auto& t) {
         t.lifecycle_.set_desired(t.next_desired(want::running), 0);
         t.lifecycle_.exited({ended_by::start, "no", "", true}, 0);
       },
       {action::remove},
       false},
  };
  for (const auto& r : rows) {
    SCOPED_TRACE(r.name);
    lifecycle_ = lifecycle{lifecycle_limits{}};
    r.reach(*this);
    drop_actions();
    lifecycle_.set_desired(next_desired(want::deleted), 200);
    EXPECT_EQ(lifecycle_.take_actions(), r.expected);
    if (r.runs) {
      EXPECT_EQ(lifecycle_.now(), condition::stopping);
      lifecycle_.exited({ended_by::command, "", "", false}, 210);
      EXPECT_EQ(lifecycle_.take_actions(), actions{action::remove});
    }
    EXPECT_EQ(lifecycle_.now(), condition::gone);
  }
}

TEST_F(vm_lifecycle, a_deleted_vm_that_leaves_a_disk_has_its_stop_timeout_to_shut_down) {
  bring_up();
  desired_.shuts_down_first = true;
  lifecycle_.set_desired(next_desired(want::deleted), 200);
  EXPECT_EQ(lifecycle_.take_actions(), actions{action::power_down});
  lifecycle_.tick(20'199);
  EXPECT_EQ(lifecycle_.take_actions(), actions{action::repeat_power_down});
  lifecycle_.tick(20'200);
  EXPECT_EQ(lifecycle_.take_actions(), actions{action::kill});
  lifecycle_.exited({ended_by::command, "", "", false}, 20'300);
  EXPECT_EQ(lifecycle_.take_actions(), actions{action::remove});
}

TEST_F(vm_lifecycle, a_deletion_that_leaves_a_disk_does_not_cut_a_shutdown_short_unless_forced) {
  bring_up();
  lifecycle_.set_desired(next_desired(want::stopped), 200);
  drop_actions();
  desired_.shuts_down_first = true;
  lifecycle_.set_desired(next_desired(want::deleted), 300);
  EXPECT_EQ(lifecycle_.take_actions(), actions{});
  desired_.force = true;
  lifecycle_.set_desired(next_desired(want::deleted), 400);
  EXPECT_EQ(lifecycle_.take_actions(), actions{action::kill});
}

TEST_F(vm_lifecycle, a_deleted_vm_that_is_paused_or_stalled_is_killed_although_it_leaves_a_disk) {
  for (const bool is_stalled : {false, true}) {
    lifecycle_ = lifecycle{lifecycle_limits{}};
    bring_up();
    is_stalled ? lifecycle_.stalled("the disk is full", 150) : lifecycle_.paused(150);
    drop_actions();
    desired_.shuts_down_first = true;
    lifecycle_.set_desired(next_desired(want::deleted), 200);
    EXPECT_EQ(lifecycle_.take_actions(), actions{action::kill}) << is_stalled;
  }
}

TEST_F(vm_lifecycle, a_vm_placed_on_another_node_is_killed_immediately_and_keeps_its_files) {
  bring_up();
  lifecycle_.set_desired(next_desired(want::elsewhere), 200);
  EXPECT_EQ(lifecycle_.take_actions(), actions{action::kill});
  lifecycle_.exited({ended_by::command, "", "", false}, 210);
  EXPECT_TRUE(lifecycle_.take_actions().empty()) << "nothing is removed";
  EXPECT_EQ(lifecycle_.now(), condition::gone);
}

TEST_F(vm_lifecycle, pause_and_resume_are_sent_once_and_wait_for_confirmation) {
  bring_up();
  lifecycle_.set_desired(next_desired(want::paused), 200);
  EXPECT_EQ(lifecycle_.take_actions(), actions{action::pause});
  lifecycle_.tick(300);
  EXPECT_TRUE(lifecycle_.take_actions().empty());
  lifecycle_.paused(310);
  EXPECT_EQ(lifecycle_.now(), condition::paused);
  lifecycle_.set_desired(next_desired(want::running), 400);
  EXPECT_EQ(lifecycle_.take_actions(), actions{action::resume});
  lifecycle_.resumed(410);
  EXPECT_EQ(lifecycle_.now(), condition::running);
}

TEST_F(vm_lifecycle, a_failed_pause_leaves_the_vm_running_and_sets_the_reason) {
  bring_up();
  lifecycle_.set_desired(next_desired(want::paused), 200);
  drop_actions();
  lifecycle_.remark("pause failed: QEMU did not answer in time", 5'200);
  EXPECT_EQ(lifecycle_.now(), condition::running);
  EXPECT_EQ(lifecycle_.reason(), "pause failed: QEMU did not answer in time");
  EXPECT_TRUE(lifecycle_.take_actions().empty()) << "not retried until the next generation";
  lifecycle_.set_desired(next_desired(want::paused), 6'000);
  EXPECT_EQ(lifecycle_.take_actions(), actions{action::pause});
}

TEST_F(vm_lifecycle, a_vm_whose_desired_state_is_paused_is_started_first) {
  lifecycle_.set_desired(next_desired(want::paused), 0);
  EXPECT_EQ(lifecycle_.take_actions(), actions{action::start});
  lifecycle_.started(100);
  EXPECT_EQ(lifecycle_.take_actions(), actions{action::pause});
}

TEST_F(vm_lifecycle, stopping_a_paused_guest_resumes_it_before_the_shutdown_request) {
  bring_up();
  lifecycle_.set_desired(next_desired(want::paused), 200);
  lifecycle_.paused(210);
  drop_actions();
  lifecycle_.set_desired(next_desired(want::stopped), 300);
  EXPECT_EQ(lifecycle_.take_actions(), (actions{action::resume, action::power_down}));
}

TEST_F(vm_lifecycle, restart_stops_and_starts_exactly_once) {
  bring_up();
  desired_.restarts = 1;
  const auto d = next_desired(want::running);
  lifecycle_.set_desired(d, 200);
  EXPECT_EQ(lifecycle_.take_actions(), actions{action::power_down});
  lifecycle_.exited({ended_by::command, "", "", false}, 300);
  EXPECT_EQ(lifecycle_.take_actions(), actions{action::start});
  EXPECT_EQ(lifecycle_.honoured_restarts(), 1U);
  lifecycle_.started(400);
  lifecycle_.set_desired(d, 500);
  EXPECT_TRUE(lifecycle_.take_actions().empty());
}

TEST_F(vm_lifecycle, start_while_stopping_starts_after_the_stop) {
  bring_up();
  lifecycle_.set_desired(next_desired(want::stopped), 200);
  drop_actions();
  lifecycle_.set_desired(next_desired(want::running), 300);
  EXPECT_TRUE(lifecycle_.take_actions().empty());
  lifecycle_.exited({ended_by::command, "", "", false}, 400);
  EXPECT_EQ(lifecycle_.take_actions(), actions{action::start});
}

TEST_F(vm_lifecycle, an_older_generation_is_ignored) {
  bring_up();
  desired_state old;
  old.generation = 0;
  old.state = want::stopped;
  lifecycle_.set_desired(old, 200);
  EXPECT_TRUE(lifecycle_.take_actions().empty());
  EXPECT_EQ(lifecycle_.desired().state, want::running);
}

TEST_F(vm_lifecycle, a_start_requires_a_lease) {
  lifecycle_.lease(false, 0);
  lifecycle_.set_desired(next_desired(want::running), 0);
  EXPECT_TRUE(lifecycle_.take_actions().empty());
  EXPECT_TRUE(lifecycle_.waits_for_lease());
  lifecycle_.lease(true, 100);
  EXPECT_EQ(lifecycle_.take_actions(), actions{action::start});
  EXPECT_FALSE(lifecycle_.waits_for_lease());
}

TEST_F(vm_lifecycle, a_vm_killed_by_lease_expiry_has_not_failed_and_waits_for_the_next_lease) {
  bring_up();
  lifecycle_.lease(false, 200);
  lifecycle_.exited({ended_by::lease, "the node's lease expired", "", false}, 210);
  EXPECT_EQ(lifecycle_.failures(), 0U);
  EXPECT_TRUE(lifecycle_.waits_for_lease());
  EXPECT_THAT(lifecycle_.reason(), ::testing::HasSubstr("its node's lease expired and no leader"));
  EXPECT_TRUE(lifecycle_.take_actions().empty());
  lifecycle_.lease(true, 300);
  EXPECT_EQ(lifecycle_.take_actions(), actions{action::start});
}

TEST_F(vm_lifecycle, a_running_vm_is_left_to_its_guard_when_the_lease_is_lost) {
  bring_up();
  lifecycle_.lease(false, 200);
  EXPECT_EQ(lifecycle_.now(), condition::running);
  EXPECT_TRUE(lifecycle_.take_actions().empty());
}

TEST_F(vm_lifecycle, an_adopted_vm_gets_its_shutdown_request_once_it_is_reachable) {
  lifecycle_.adopt({condition::starting, 0, 0}, 0);
  lifecycle_.set_desired(next_desired(want::stopped), 10);
  EXPECT_TRUE(lifecycle_.take_actions().empty());
  lifecycle_.started(20);
  EXPECT_EQ(lifecycle_.take_actions(), actions{action::power_down});
  lifecycle_ = lifecycle{lifecycle_limits{}};
  lifecycle_.adopt({condition::starting, 0, 0}, 0);
  lifecycle_.set_desired(next_desired(want::stopped), 10);
  lifecycle_.tick(30'000);
  EXPECT_EQ(lifecycle_.take_actions(), actions{action::kill}) << "the VM never became reachable";
  lifecycle_ = lifecycle{lifecycle_limits{}};
  lifecycle_.adopt({condition::starting, 0, 0}, 0);
  lifecycle_.set_desired(next_desired(want::elsewhere), 10);
  EXPECT_EQ(lifecycle_.take_actions(), actions{action::kill});
}

TEST_F(vm_lifecycle, the_restart_policy_applies_to_an_exit_that_is_reported_before_it) {
  lifecycle_.adopt({condition::starting, 0, 0}, 0);
  lifecycle_.exited(crash_, 10);
  desired_.policy.when = restart_when::never;
  lifecycle_.set_desired(next_desired(want::running), 20);
  lifecycle_.tick(3'600'000);
  EXPECT_EQ(lifecycle_.now(), condition::failed);
  EXPECT_TRUE(lifecycle_.take_actions().empty());
}

TEST_F(vm_lifecycle, an_adopted_vm_waits_for_its_desired_state_and_keeps_its_counters) {
  lifecycle_.adopt({condition::starting, 4, 2}, 0);
  lifecycle_.started(10);
  EXPECT_TRUE(lifecycle_.take_actions().empty());
  desired_.restarts = 4;
  lifecycle_.set_desired(next_desired(want::running), 20);
  EXPECT_TRUE(lifecycle_.take_actions().empty()) << "that restart was already carried out";
  lifecycle_.exited(crash_, 30);
  EXPECT_EQ(lifecycle_.failures(), 3U);
}

TEST(start_timeout, includes_the_extra_time_of_the_vm) {
  lifecycle started{lifecycle_limits{}};
  started.lease(true, 0);
  started.set_desired({.generation = 1, .extra_start_ms = 500'000}, 0);
  EXPECT_EQ(started.deadline(), 530'000U);
  lifecycle adopted{lifecycle_limits{}};
  adopted.lease(true, 0);
  adopted.adopt({condition::starting, 0, 0}, 0);
  adopted.set_desired({.generation = 1, .extra_start_ms = 500'000}, 0);
  EXPECT_EQ(adopted.deadline(), 530'000U);
}

}  // namespace
}  // namespace blixard::vm
