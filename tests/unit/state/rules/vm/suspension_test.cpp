// Tests suspended VMs: how commands and node reports change their state, and the rules that keep a
// VM and its disks consistent with its saved memory.
#include "runtime/state/rules/vm/suspension.hpp"
#include "messages/domain/levels.hpp"

#include <gmock/gmock.h>

#include "messages/domain/vm_suspension.hpp"
#include "tests/unit/state/named_disks.hpp"

namespace blixard::state {
namespace {

using testing::code_of;
using ::testing::Contains;
using testing::from_text;
using testing::GiB;
using ::testing::HasSubstr;
using testing::MiB;
using ::testing::Not;

struct suspension : testing::named_disks {
  using memory = pb::MemoryReport;
  std::uint64_t home = 0;
  saved_run run;

  void SetUp() override {
    if (testing::tested_level() < suspension_level)
      GTEST_SKIP() << "suspending VMs requires a higher feature level";
    named_disks::SetUp();
    ASSERT_EQ(code_of(create_vm("db", GiB)), errc::ok);
    run_in_sync("db");
    home = db().node();
    run = {db().placed_index(), db().restarts()};
  }
  [[nodiscard]] pb::Vm db() const { return f.vm("db"); }
  pb::Answer run_text(const std::string& text) { return f.run(from_text<pb::Command>(text)); }
  void report_memory(pb::Phase phase, memory::Step step, const std::string& why = {}) {
    auto one = f.vm_report_for("db", phase);
    one.mutable_memory()->set_step(step);
    one.mutable_memory()->set_bytes(90 * MiB);
    *one.mutable_memory()->mutable_why() = describe::verbatim_reason(why);
    ASSERT_EQ(f.report(home, one).lines().lines_size(), 0);
  }
  void suspend() {
    ASSERT_EQ(code_of(f.act("db", pb::VM_SUSPEND)), errc::ok);
    report_memory(pb::PHASE_STOPPED, memory::SAVED);
    ASSERT_TRUE(is_suspended(db()));
  }
  void host_goes_down() { ASSERT_EQ(code_of(*f.node_down(home, home * 100).answer), errc::ok); }
  [[nodiscard]] std::vector<std::string> history() const {
    std::vector<std::string> out;
    const auto vm = db();
    out.reserve(static_cast<std::size_t>(vm.events_size()));
    for (const auto& e : vm.events()) out.push_back(e.text());
    return out;
  }
  [[nodiscard]] int listed(const std::string& filter) const {
    return f.ask(from_text<pb::Query>("vm_list { " + filter + " }")).vms().vms_size();
  }
  [[nodiscard]] pb::TaskItems tasks() const {
    return f.ask(from_text<pb::Query>("task_list { kinds: [SUSPEND, RESUME] }")).tasks();
  }
};

TEST_F(suspension, a_suspended_vm_keeps_its_allocation_and_resumes_the_same_run) {
  const auto taken = f.node(home).allocated().memory_bytes();
  suspend();
  EXPECT_EQ(history().back(),
            "suspended: its saved memory uses 90M on node " + std::to_string(home));
  EXPECT_EQ(f.node(home).allocated().memory_bytes(), taken);
  EXPECT_EQ(listed("suspended: true"), 1);
  EXPECT_EQ(listed("phases: PHASE_STOPPED"), 0);
  EXPECT_EQ(f.act("db", pb::VM_SUSPEND).vm().generation(), db().generation());

  ASSERT_EQ(code_of(f.act("db", pb::VM_START)), errc::ok);
  EXPECT_TRUE(can_resume_from(db(), run));
  report_memory(pb::PHASE_STARTING, memory::LOADING);
  report_memory(pb::PHASE_RUNNING, memory::RESUMED);
  EXPECT_FALSE(db().has_suspension());
  EXPECT_THAT(history(), Contains("resumed with its saved memory"));
}

TEST_F(suspension, a_deletion_that_keeps_a_disk_discards_the_memory_only_by_force) {
  if (testing::tested_level() < kept_memory_level)
    GTEST_SKIP() << "requires a higher feature level";
  suspend();
  const auto before = db().SerializeAsString();
  const std::string deletion = "vm_action { name: 'db' action: VM_DELETE keep_disks: true";
  const auto refused = run_text(deletion + " }");
  EXPECT_EQ(code_of(refused), errc::invalid_state);
  EXPECT_THAT(refused.hint(), HasSubstr("`vm resume db`"));
  EXPECT_TRUE(db().SerializeAsString() == before);
  EXPECT_THAT(f.ask(from_text<pb::Query>("event_list {}")).DebugString(),
              Not(HasSubstr("discard")));
  EXPECT_EQ(run_text(deletion + " force: true }").message(), "");
  EXPECT_FALSE(db().has_suspension());
}

TEST_F(suspension, a_deletion_that_keeps_no_disk_discards_the_memory) {
  suspend();
  EXPECT_EQ(f.act("db", pb::VM_DELETE).message(), "");
  EXPECT_FALSE(db().has_suspension());
}

TEST_F(suspension, only_a_running_qemu_vm_can_be_suspended) {
  auto one = f.vm_report_for("db", pb::PHASE_RUNNING);
  one.set_backend(pb::BACKEND_PROCESS);
  f.report(home, one);
  EXPECT_THAT(f.act("db", pb::VM_SUSPEND).message(), HasSubstr("is a process"));
  f.act("db", pb::VM_STOP);
  EXPECT_EQ(f.act("db", pb::VM_SUSPEND).message(),
            "VM 'db' is stopping, so it cannot be suspended");
}

TEST_F(suspension, a_vm_keeps_its_previous_state_if_its_memory_cannot_be_saved) {
  f.act("db", pb::VM_PAUSE);
  f.observe("db", pb::PHASE_PAUSED);
  f.act("db", pb::VM_SUSPEND);
  report_memory(pb::PHASE_PAUSED, memory::NOT_SAVED, "no room");
  EXPECT_EQ(db().desired(), pb::DESIRED_PAUSED);
  EXPECT_EQ(db().phase(), pb::PHASE_PAUSED);
  EXPECT_FALSE(db().has_suspension());
  EXPECT_EQ(history().back(), "its memory could not be saved: no room");
}

TEST_F(suspension, cancelling_the_suspend_task_keeps_the_vm_running) {
  f.act("db", pb::VM_SUSPEND);
  ASSERT_EQ(tasks().items_size(), 1);
  EXPECT_EQ(tasks().items(0).what(), "suspend db");
  ASSERT_EQ(code_of(run_text("task_cancel: " + std::to_string(tasks().items(0).id()))), errc::ok);
  EXPECT_EQ(db().desired(), pb::DESIRED_RUNNING);
  report_memory(pb::PHASE_RUNNING, memory::NONE);
  EXPECT_EQ(tasks().items_size(), 0);
  EXPECT_THAT(history(), Not(Contains(HasSubstr("lost"))));
}

TEST_F(suspension, a_vm_suspended_by_a_user_stays_suspended_if_resuming_fails) {
  suspend();
  f.act("db", pb::VM_RESUME);
  report_memory(pb::PHASE_STARTING, memory::NOT_LOADED, "it is damaged");
  report_memory(pb::PHASE_STARTING, memory::SAVED);  // reported until the VM's guard has exited
  EXPECT_TRUE(is_suspended(db()));
  report_memory(pb::PHASE_STOPPED, memory::SAVED);
  EXPECT_TRUE(is_suspended(db()) && should_be_suspended(db()));
  EXPECT_EQ(db().reason(), "it could not be resumed, and stays suspended: it is damaged");

  f.act("db", pb::VM_RESUME);
  auto one = f.vm_report_for("db", pb::PHASE_FAILED);
  one.set_gave_up(true);
  one.mutable_memory()->set_step(memory::SAVED);
  f.report(home, one);
  EXPECT_TRUE(is_suspended(db()));
  EXPECT_EQ(db().node(), home);
}

TEST_F(suspension, commands_that_would_invalidate_the_saved_memory_are_rejected) {
  ASSERT_EQ(code_of(create_disk("data")), errc::ok);
  suspend();
  for (const auto& refused :
       {attach("data", "db"), detach("db"), grow("db", 2 * GiB), f.act("db", pb::VM_STOP),
        f.act("db", pb::VM_RESTART), f.act("db", pb::VM_PAUSE),
        run_text("vm_move { name: 'db' anywhere: true }")}) {
    EXPECT_EQ(code_of(refused), errc::invalid_state);
    EXPECT_THAT(refused.message(), HasSubstr("is suspended"));
    EXPECT_THAT(refused.hint(), ::testing::StartsWith("`vm resume db` "));
  }
  EXPECT_TRUE(can_resume_from(db(), run));
}

TEST_F(suspension, changes_made_while_suspended_wait_for_the_next_boot) {
  suspend();
  ASSERT_EQ(code_of(run_text("vm_set { name: 'db' spec { vcpus: 2 qemu { append: 'quiet' } } }")),
            errc::ok);
  report_memory(pb::PHASE_STOPPED, memory::SAVED);
  EXPECT_EQ(db().runs_as().vcpus(), 1U);
  EXPECT_EQ(db().spec().qemu().append(), "");
  report_memory(pb::PHASE_STOPPED, memory::NONE, "the file is gone");
  EXPECT_THAT(
      history(),
      Contains(
          "its saved memory is lost, so its guest boots as after a power cut: the file is gone"));
  EXPECT_FALSE(db().has_runs_as());
  EXPECT_EQ(db().spec().qemu().append(), "quiet");
}

TEST_F(suspension, discarded_memory_is_never_used_again) {
  for (const char* how : {"VM_STOP force: true", "VM_START discard_memory: true", "VM_DELETE"}) {
    f.act("db", pb::VM_START);
    f.observe("db", pb::PHASE_RUNNING);
    run = {db().placed_index(), db().restarts()};
    suspend();
    ASSERT_EQ(code_of(run_text(std::string{"vm_action { name: 'db' action: "} + how + " }")),
              errc::ok);
    EXPECT_THAT(history(), Contains("its saved memory was discarded"));
    f.act("db", pb::VM_START);
    EXPECT_FALSE(db().has_suspension() || can_resume_from(db(), run)) << how;
  }
}

TEST_F(suspension, a_vm_suspended_by_a_host_shutdown_waits_for_that_node) {
  report_memory(pb::PHASE_STOPPING, memory::SAVING);
  host_goes_down();
  EXPECT_EQ(db().node(), home);
  EXPECT_TRUE(is_suspended(db()));
  EXPECT_THAT(db().reason(), HasSubstr("it resumes when that node is back"));
  EXPECT_THAT(f.act("db", pb::VM_RESUME).hint(), HasSubstr("`vm start db --discard-memory`"));

  auto back = f.node(home);
  back.set_incarnation(back.incarnation() + 1);
  ASSERT_EQ(code_of(f.register_node(back)), errc::ok);
  EXPECT_EQ(db().desired(), pb::DESIRED_RUNNING);
  EXPECT_TRUE(can_resume_from(db(), run));
  report_memory(pb::PHASE_RUNNING, memory::RESUMED);
  EXPECT_EQ(db().reason(), "");
}

TEST_F(suspension, unreported_saved_memory_is_invalid_once_the_vm_has_left_the_node) {
  ASSERT_TRUE(can_resume_from(db(), run));
  host_goes_down();
  ASSERT_NE(db().node(), home);
  ASSERT_EQ(db().restarts(), run.restarts) << "only the placement index distinguishes the two runs";
  EXPECT_FALSE(can_resume_from(db(), run));
}

TEST_F(suspension, discard_memory_boots_the_vm_elsewhere_while_its_node_is_down) {
  suspend();
  host_goes_down();
  ASSERT_EQ(code_of(run_text("vm_action { name: 'db' discard_memory: true }")), errc::ok);
  EXPECT_NE(db().node(), home);
  EXPECT_NE(db().placed_index(), run.placed);
}

TEST_F(suspension, an_unplaceable_start_does_not_discard_the_memory) {
  suspend();
  for (const std::uint64_t node : {1, 2, 3}) f.node_down(node, node * 100);
  EXPECT_EQ(code_of(run_text("vm_action { name: 'db' discard_memory: true }")), errc::unplaceable);
  EXPECT_TRUE(is_suspended(db()) && can_resume_from(db(), run));
}

TEST_F(suspension, on_host_stop_suspend_is_rejected_for_a_process) {
  EXPECT_EQ(code_of(run_text(
                "vm_set { name: 'db' fields: 31 spec { on_host_stop: HOST_STOP_SUSPEND } }")),
            errc::ok);
  EXPECT_EQ(db().spec().on_host_stop(), pb::HOST_STOP_SUSPEND);
  const auto spec = "name: 'p' process { argv: 'true' } on_host_stop: HOST_STOP_SUSPEND";
  EXPECT_EQ(f.create(from_text<pb::VmSpec>(spec)).message(),
            "the memory of a process cannot be saved");
}

}  // namespace
}  // namespace blixard::state
