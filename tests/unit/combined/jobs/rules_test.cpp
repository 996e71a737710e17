// Tests jobs (VMs that are deleted automatically) in the replicated state, and when the leader
// expires a job's TTL.
#include <gmock/gmock.h>

#include <string>
#include <vector>

#include "messages/domain/vm_job.hpp"
#include "runtime/consensus/controllers/expiry_controller.hpp"
#include "tests/unit/state/named_disks.hpp"

namespace blixard::state {
namespace {

using testing::code_of;
using ::testing::ElementsAre;
using testing::from_text;
using ::testing::HasSubstr;
using ::testing::IsEmpty;

constexpr const char* delete_on_exit = "on_exit: ON_EXIT_DELETE restart { when: RESTART_NEVER }";
constexpr const char* exits_with_3 =
    "why { code: SAID said: 'exited' then { code: STAYS_FAILED } } "
    "end { exit_code: 3 output: ['a', 'b'] }";

struct jobs : testing::named_disks {
  consensus::expiry_controller leader;

  pb::Answer run_text(const std::string& text) { return f.run(from_text<pb::Command>(text)); }
  /// Creates and runs the VM "job", which has a disk with two in-sync replicas.
  void create(const std::string& spec) {
    const auto a = run_text(
        "vm_create { uuid: 'aaaaaaaaaaaaaaaa' disk_id: 'bbbbbbbbbbbbbbbb' spec { name: 'job' "
        "backend: BACKEND_QEMU desired: DESIRED_STOPPED disk_bytes: 1073741824 " +
        spec + " } }");
    ASSERT_EQ(a.message(), "");
    run_in_sync("job");
    advance_time(0);
  }
  errc set(const std::string& what) {
    const auto code = code_of(run_text("vm_set { name: 'job' " + what + " }"));
    advance_time(0);
    return code;
  }
  void report_phase(pb::Phase phase, const std::string& more) {
    auto one = f.vm_report_for("job", phase);
    one.MergeFrom(from_text<pb::VmReport::One>(more));
    EXPECT_THAT(f.report(f.vm("job").node(), one).lines().lines(), IsEmpty());
  }
  /// Advances time by `seconds` and returns the commands that the leader then proposes.
  std::vector<slice> due_after(std::uint64_t seconds) {
    f.clock_ms += static_cast<std::int64_t>(seconds) * 1000;
    if (const auto vm = f.sm.vm("default", "job")) leader.changed(vm_id{vm->id()});
    leader.update(f.sm);
    return leader.due(f.sm, f.clock_ms);
  }
  void advance_time(std::uint64_t seconds) {
    for (const auto& c : due_after(seconds)) f.apply_bytes(c.text());
  }

  [[nodiscard]] bool job_exists() const { return f.sm.vm("default", "job") != nullptr; }
  [[nodiscard]] bool is_kept() const {
    return job_exists() && f.vm("job").desired() != pb::DESIRED_DELETED;
  }
  [[nodiscard]] int in_trash() const {
    return f.ask(from_text<pb::Query>("trash_list {}")).trash().items_size();
  }
  [[nodiscard]] std::vector<pb::Event> end_events() const {
    const auto a = f.ask(from_text<pb::Query>("event_list { kinds: 'vm.job_ended' }"));
    return {a.events().items().begin(), a.events().items().end()};
  }
};

TEST_F(jobs, are_deleted_permanently_when_their_ttl_expires_and_attached_disks_are_kept) {
  create("ttl_seconds: 600");
  stop("job");
  ASSERT_EQ(code_of(create_disk("data")), errc::ok);
  ASSERT_EQ(code_of(attach("data", "job")), errc::ok);
  advance_time(599);
  EXPECT_TRUE(is_kept());
  advance_time(1);
  EXPECT_FALSE(is_kept());
  report_phase(pb::PHASE_DELETING, "gone: true end { output: 'half way' }");
  EXPECT_FALSE(job_exists());
  EXPECT_EQ(in_trash(), 0);
  EXPECT_NE(removals(), 0U) << "the other replica is removed too";
  EXPECT_EQ(code_of(show("data")), errc::ok);
  ASSERT_EQ(end_events().size(), 1U);
  EXPECT_EQ(end_events()[0].text(), "job: was still running when its TTL expired");
  EXPECT_THAT(end_events()[0].why().names(), ElementsAre("half way"));
}

TEST_F(jobs, expire_even_if_their_nodes_are_down) {
  create("ttl_seconds: 600");
  for (const std::uint64_t id : {1, 2, 3}) f.node_down(id, id * 100);
  advance_time(600);
  EXPECT_FALSE(job_exists());
  EXPECT_EQ(allocated(), 0U);
  EXPECT_NE(removals(), 0U);
  EXPECT_EQ(end_events().size(), 1U);
}

TEST_F(jobs, expiry_is_retried_and_a_stale_expiry_is_rejected_after_the_ttl_changed) {
  create("ttl_seconds: 600");
  EXPECT_EQ(due_after(600).size(), 1U);
  const auto late = due_after(1);
  ASSERT_EQ(late.size(), 1U);
  ASSERT_EQ(set("fields: 63 spec { ttl_seconds: 600 }"), errc::ok);
  EXPECT_EQ(code_of(*f.apply_bytes(late[0].text()).answer), errc::conflict);
  EXPECT_EQ(f.vm("job").lifetime().ends_ms(), f.clock_ms + 600'000);
  advance_time(599);
  ASSERT_EQ(set("fields: 63"), errc::ok);
  advance_time(100'000);
  EXPECT_TRUE(is_kept());
  EXPECT_FALSE(f.vm("job").has_lifetime());
}

TEST_F(jobs, are_deleted_on_exit_and_record_one_event) {
  create(delete_on_exit);
  report_phase(pb::PHASE_FAILED, exits_with_3);
  EXPECT_FALSE(is_kept());
  report_phase(pb::PHASE_DELETING, "gone: true end { exit_code: 3 }");
  EXPECT_EQ(allocated(), 0U);
  EXPECT_EQ(in_trash(), 0);
  ASSERT_EQ(end_events().size(), 1U);
  EXPECT_EQ(end_events()[0].text(), "job: ended with exit code 3");
  EXPECT_THAT(end_events()[0].why().names(), ElementsAre("a", "b"));
}

TEST_F(jobs, are_not_deleted_when_stopped_or_about_to_be_restarted) {
  create("on_exit: ON_EXIT_DELETE");
  report_phase(pb::PHASE_FAILED, "why { code: SAID said: 'exited' then { code: RESTARTS } }");
  EXPECT_TRUE(is_kept());
  ASSERT_EQ(code_of(act("job", pb::VM_STOP)), errc::ok);
  report_phase(pb::PHASE_STOPPED, "finished: true end { exit_code: 0 }");
  EXPECT_TRUE(is_kept());
  ASSERT_EQ(code_of(act("job", pb::VM_START)), errc::ok);
  report_phase(pb::PHASE_FAILED, "gave_up: true end { exit_code: 1 }");
  EXPECT_FALSE(is_kept()) << "the job is not retried on another node";
}

TEST_F(jobs, a_job_with_only_a_ttl_is_kept_after_each_exit) {
  create("ttl_seconds: 600 restart { when: RESTART_NEVER }");
  for (int run = 0; run < 2; ++run) {
    report_phase(pb::PHASE_FAILED, exits_with_3);
    report_phase(pb::PHASE_FAILED, exits_with_3);
    EXPECT_EQ(job_exit_code(f.vm("job").lifetime().end()), 3U);
    ASSERT_EQ(code_of(act("job", pb::VM_START)), errc::ok);
    EXPECT_FALSE(f.vm("job").lifetime().has_end());
  }
  EXPECT_EQ(end_events().size(), 2U);
}

TEST_F(jobs, are_not_deleted_for_an_exit_that_preceded_on_exit_delete) {
  create("restart { when: RESTART_NEVER }");
  report_phase(pb::PHASE_FAILED, exits_with_3);
  EXPECT_THAT(end_events(), IsEmpty());
  ASSERT_EQ(set("fields: 64 spec { on_exit: ON_EXIT_DELETE }"), errc::ok);
  report_phase(pb::PHASE_FAILED, exits_with_3);
  EXPECT_TRUE(is_kept());
}

TEST_F(jobs, a_vm_turned_into_a_job_goes_to_the_trash_and_is_undeleted_as_an_ordinary_vm) {
  create("");
  ASSERT_EQ(set("fields: 63 spec { ttl_seconds: 10 }"), errc::ok);
  advance_time(10);
  report_gone("job");
  EXPECT_EQ(in_trash(), 1);
  ASSERT_EQ(run_text("vm_undelete { which { name: 'job' } }").message(), "");
  advance_time(100'000);
  EXPECT_TRUE(is_kept());
  EXPECT_FALSE(is_job(f.vm("job").spec()));
}

TEST_F(jobs, become_ordinary_vms_when_restored_from_a_backup_or_a_former_cluster) {
  const auto back = run_text(
      "vm_create { restored {} spec { name: 'back' ttl_seconds: 1 on_exit: ON_EXIT_DELETE } }");
  ASSERT_EQ(back.message(), "");
  EXPECT_FALSE(is_job(back.vm().spec()) || back.vm().has_lifetime());
  create("ttl_seconds: 600");
  f.sm.begin_cluster({.former = cluster_id{1}, .member = node_id{1}, .unix_ms = f.clock_ms});
  EXPECT_FALSE(is_job(f.vm("job").spec()) || f.vm("job").has_lifetime());
  EXPECT_THAT(due_after(600), IsEmpty());
}

TEST_F(jobs, output_too_long_for_an_event_keeps_its_last_lines) {
  create(delete_on_exit);
  std::string lines;
  for (int i = 0; i < 50; ++i) lines += "output: '" + std::string(200, 'x') + "' ";
  report_phase(pb::PHASE_FAILED, "why { code: SAID said: '" + std::string(4000, 'y') +
                                     "' } end { " + lines + "output: 'last' }");
  ASSERT_EQ(end_events().size(), 1U);
  const auto why = end_events()[0].why();
  ASSERT_EQ(why.names_size(), 9);
  EXPECT_EQ(why.names(8), "last");
  EXPECT_THAT(end_events()[0].text(), HasSubstr("without an exit code: yyy"));
}

TEST_F(jobs, settings_with_which_a_job_would_never_end_are_rejected) {
  create(delete_on_exit);
  EXPECT_EQ(set("fields: 14 spec { restart { when: RESTART_ALWAYS } }"), errc::invalid_argument);
  EXPECT_EQ(set("fields: 63 spec { ttl_seconds: 40000000 }"), errc::invalid_argument);
}

}  // namespace
}  // namespace blixard::state
