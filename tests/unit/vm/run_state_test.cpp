// Tests how the supervisor maps QEMU's run states to VM phases, using a fake QEMU (fake_qemu.hpp).
// Tests with real guests are in tests/integration/vm.
#include <cstdlib>
#include <filesystem>
#include <future>

#include "runtime/base/os/system.hpp"
#include "runtime/guard/shared/qmp.hpp"
#include "runtime/guard/shared/record.hpp"
#include "runtime/vm/supervisor.hpp"
#include "runtime/vm/vm_reports.hpp"
#include "tests/unit/vm/support.hpp"

namespace blixard::vm {
namespace {

using namespace test;

class run_states : public ::testing::Test {
 protected:
  static void SetUpTestSuite() {
    ::setenv("BLIXARD_QEMU", VM_TEST_HELPER, 1);
    ::setenv("BLIXARD_ACCEL", "tcg", 1);
    ::setenv("BLIXARD_CONFINE", "off", 1);  // the fake writes to the VM's directory
    ASSERT_EQ(detect_qemu().version, "7.2.0") << detect_qemu().why;
  }
  void SetUp() override {
    ASSERT_TRUE(write_file(dir_ / "kernel", "k", false));
    begin();
  }
  void begin() {
    supervisor_.reset();
    supervisor_options o;
    o.data_dir = dir_.path();
    o.guard_argv = {VM_TEST_HELPER, "guard"};
    o.backends = {backend_kind::qemu, backend_kind::process};
    o.use_lease = false;
    o.press_every_ms = 100;
    o.on_report = [this](const pb::VmReport_One& r) { reports_.add(r); };
    supervisor_ = std::make_unique<supervisor>(std::move(o));
    ASSERT_TRUE(supervisor_->start());
  }
  void TearDown() override {
    supervisor_->retain({}, false);
    EXPECT_TRUE(eventually([&] { return supervisor_->held().empty(); }));
  }
  std::shared_ptr<pb::Vm> guest(const std::string& name) {
    auto vm = std::make_shared<pb::Vm>();
    vm->set_id(1);
    vm->set_generation(1);
    auto* spec = vm->mutable_spec();
    spec->set_name(name);
    spec->set_memory_bytes(64 * limits::MiB);
    spec->mutable_qemu()->set_kernel(dir_ / "kernel");
    spec->mutable_restart()->set_backoff_seconds(1);
    return vm;
  }
  pb::VmReport_One wait_for_phase(pb::Phase phase, std::size_t from = 0) {
    return reports_.at(reports_.wait_phase(phase, from));
  }

  temp_dir dir_;
  recorder reports_;
  std::unique_ptr<supervisor> supervisor_;
};

TEST_F(run_states, a_guest_is_paused_while_the_host_disk_is_full_and_resumes_when_there_is_space) {
  supervisor_->set_desired(guest("full"));
  const auto paused = reports_.wait_phase(pb::PHASE_PAUSED);
  EXPECT_EQ(reports_.at(paused).reason(),
            "host disk full: the guest is paused until there is space");
  // A supervisor that adopts the VM has missed QEMU's event, but must still report the pause.
  begin();
  supervisor_->set_desired(guest("full"));
  const auto again = reports_.wait_phase(pb::PHASE_PAUSED, paused);
  const auto before = reports_.size();
  ASSERT_TRUE(write_file(dir_ / "vms/1/space", "", false));
  const auto runs = reports_.wait_phase(pb::PHASE_RUNNING, again);
  EXPECT_EQ(reports_.at(runs).reason(), "");
  EXPECT_LE(runs - before, 2U) << "each attempt to resume must not produce a report";
}

TEST_F(run_states, an_unrecoverable_run_state_is_a_failure) {
  for (const auto& [state, why] : {std::pair{"internal-error", "QEMU cannot continue"},
                                   std::pair{"guest-panicked", "the guest's kernel panicked"}}) {
    SCOPED_TRACE(state);
    const auto from = reports_.size();
    supervisor_->set_desired(guest(state));
    const auto failed = wait_for_phase(pb::PHASE_FAILED, from);
    EXPECT_EQ(failed.reason().rfind(why, 0), 0U) << failed.reason();
    supervisor_->forget(vm_id{1});
    EXPECT_TRUE(eventually([&] { return supervisor_->held().empty(); }));
  }
}

TEST_F(run_states, reports_are_rate_limited_and_the_final_state_is_delivered) {
  supervisor_->set_desired(guest("restless"));
  const auto runs = reports_.wait_phase(pb::PHASE_RUNNING);
  // Wait until the report budget is exhausted and one more report has been sent after its delay.
  reports_.wait([](const auto&) { return true; }, report_budget::burst);
  const auto since = reports_.size();
  const auto stopped = with_change(guest("restless"), [](pb::Vm& v) {
    v.set_desired(pb::DESIRED_STOPPED);
    v.set_force_stop(true);
  });
  supervisor_->set_desired(stopped);
  wait_for_phase(pb::PHASE_STOPPED, runs);
  EXPECT_LE(reports_.size() - since, 4U);
}

TEST_F(run_states, the_power_button_is_pressed_until_the_guest_reacts) {
  auto vm = guest("booting");
  supervisor_->set_desired(vm);
  wait_for_phase(pb::PHASE_RUNNING);
  supervisor_->set_desired(with_change(vm, [](pb::Vm& v) { v.set_desired(pb::DESIRED_STOPPED); }));
  EXPECT_EQ(wait_for_phase(pb::PHASE_STOPPING).reason(),
            "asked to shut down; it will be killed after 90 s");
  const auto stopped = wait_for_phase(pb::PHASE_STOPPED);
  EXPECT_EQ(stopped.reason(), "");
  EXPECT_FALSE(stopped.finished()) << "a requested stop does not count as finished";
}

TEST_F(run_states, a_guest_that_has_suspended_itself_is_woken_by_a_resume_and_by_a_stop) {
  for (const auto before : {pb::DESIRED_PAUSED, pb::DESIRED_RUNNING}) {
    const auto from = reports_.size();
    auto vm = guest("asleep");
    vm->set_generation(from + 1);
    supervisor_->set_desired(vm);
    const auto asleep = reports_.wait(
        [](const auto& r) { return r.reason() == "the guest has suspended itself"; }, from);
    EXPECT_EQ(reports_.at(asleep).phase(), pb::PHASE_RUNNING);
    if (before == pb::DESIRED_PAUSED) {
      vm = with_change(vm, [](pb::Vm& v) { v.set_desired(pb::DESIRED_PAUSED); });
      supervisor_->set_desired(vm);
      reports_.wait_phase(pb::PHASE_PAUSED, asleep);
      vm = with_change(vm, [](pb::Vm& v) { v.set_desired(pb::DESIRED_RUNNING); });
      supervisor_->set_desired(vm);
      EXPECT_TRUE(eventually([&] { return std::filesystem::exists(dir_ / "vms/1/woken"); }));
    }
    supervisor_->set_desired(
        with_change(vm, [](pb::Vm& v) { v.set_desired(pb::DESIRED_STOPPED); }));
    reports_.wait_phase(pb::PHASE_STOPPED, asleep);
    supervisor_->forget(vm_id{1});
    EXPECT_TRUE(eventually([&] { return supervisor_->held().empty(); }));
    std::filesystem::remove(dir_ / "vms/1/woken");
  }
}

TEST_F(run_states, the_launch_plan_uses_the_vms_uuid) {
  auto vm = guest("web");
  vm->set_uuid("0123456789abcdef");
  supervisor_->set_desired(vm);
  wait_for_phase(pb::PHASE_RUNNING);
  const auto plan = decode_plan(read_file(dir_ / "vms/1/spec.json").value_or(""));
  ASSERT_TRUE(plan);
  EXPECT_EQ(plan->uuid, "30313233-3435-3637-3839-616263646566");
}

TEST(report_budget, allows_a_burst_and_then_one_report_per_interval) {
  report_budget budget;
  std::uint64_t now = 1'000'000;
  for (std::uint32_t i = 0; i < report_budget::burst; ++i) EXPECT_TRUE(budget.try_consume(now));
  EXPECT_FALSE(budget.try_consume(now));
  EXPECT_EQ(budget.next_ms(), now + report_budget::every_ms);
  EXPECT_FALSE(budget.try_consume(budget.next_ms() - 1));
  now = budget.next_ms();
  EXPECT_TRUE(budget.try_consume(now));
  EXPECT_FALSE(budget.try_consume(now));
  now += 1'000 * report_budget::every_ms;
  for (std::uint32_t i = 0; i < report_budget::burst; ++i) EXPECT_TRUE(budget.try_consume(now));
  EXPECT_FALSE(budget.try_consume(now));
}

TEST_F(run_states, a_start_waits_until_the_vms_disk_has_been_copied) {
  const auto vm = guest("web");
  vm->mutable_spec()->set_disk_bytes(limits::MiB);
  const auto request_state = [&](pb::Desired what, std::uint64_t generation) {
    auto next = std::make_shared<pb::Vm>(*vm);
    next->set_desired(what);
    next->set_generation(generation);
    supervisor_->set_desired(next);
  };
  supervisor_->set_desired(vm);
  wait_for_phase(pb::PHASE_RUNNING);
  request_state(pb::DESIRED_STOPPED, 2);
  const auto stopped = reports_.wait_phase(pb::PHASE_STOPPED);
  std::promise<tl::expected<snapshot_info, error>> answer;
  supervisor_->take_snapshot({.tenant = "",
                              .vm = "web",
                              .target = dir_ / "target",
                              .saved = dir_ / "saved",
                              .should_continue = nullptr,
                              .done = [&](auto r) { answer.set_value(std::move(r)); }});
  auto info = answer.get_future().get();
  ASSERT_TRUE(info) << info.error().message;
  ASSERT_TRUE(info->view.is_stopped);
  EXPECT_TRUE(std::filesystem::exists(info->view.disks.at(0).file));
  request_state(pb::DESIRED_RUNNING, 3);
  const auto waits = reports_.wait(
      [](const pb::VmReport_One& r) {
        return r.reason().find("to be copied") != std::string::npos;
      },
      stopped);
  EXPECT_EQ(reports_.at(waits).phase(), pb::PHASE_STARTING);
  const auto lease = info->view.lease;
  lease->is_revocable = true;  // as a backup does before a long upload
  const auto runs = reports_.wait_phase(pb::PHASE_RUNNING, waits);
  for (auto i = waits; i < runs; ++i) EXPECT_NE(reports_.at(i).phase(), pb::PHASE_FAILED);
  EXPECT_TRUE(lease->is_revoked);
}

}  // namespace
}  // namespace blixard::vm
