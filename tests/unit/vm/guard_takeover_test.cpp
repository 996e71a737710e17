// Tests what happens to VMs while their daemon (the node process) or their host is down, and how
// the next daemon takes them over.
#include <sys/wait.h>
#include <unistd.h>

#include <csignal>
#include <cstdio>

#include "runtime/base/os/system.hpp"
#include "tests/unit/vm/fake_qemu.hpp"
#include "tests/unit/vm/supervised.hpp"

namespace blixard::vm {
namespace {

using namespace test;

class vm_takeover : public supervised {};

/// Runs a daemon with one VM in a separate process, and reads the VM's pid from the daemon's
/// output.
class daemon_process {
 public:
  daemon_process(const std::string& data_dir, const std::string& lease_ms) {
    std::array<int, 2> fds{};
    EXPECT_EQ(::pipe(fds.data()), 0);
    pid_ = ::fork();
    if (pid_ == 0) {
      ::dup2(fds[1], 1);
      ::execl(VM_TEST_HELPER, VM_TEST_HELPER, "daemon", data_dir.c_str(), lease_ms.c_str(),
              nullptr);
      ::_exit(99);
    }
    ::close(fds[1]);
    std::FILE* out = ::fdopen(fds[0], "r");
    EXPECT_EQ(std::fscanf(out, "running %lu", &vm_pid_), 1);
    std::fclose(out);
  }
  ~daemon_process() { kill(); }
  void kill() {
    if (pid_ <= 0) return;
    ::kill(pid_, SIGKILL);
    ::waitpid(pid_, nullptr, 0);
    pid_ = 0;
  }
  [[nodiscard]] std::uint64_t vm_pid() const { return vm_pid_; }

 private:
  pid_t pid_ = 0;
  std::uint64_t vm_pid_ = 0;
};

TEST_F(vm_takeover, a_vm_outlives_its_killed_daemon_and_is_adopted_by_the_next) {
  daemon_process daemon{dir_.path(), "3600000"};
  daemon.kill();
  ASSERT_TRUE(is_alive(daemon.vm_pid()));
  begin(options(true));
  auto vm = shell_vm(1, forever);
  vm->mutable_spec()->clear_process();
  const auto pid = run(vm);
  EXPECT_EQ(pid, daemon.vm_pid()) << "started again instead of adopted";
  EXPECT_EQ(supervisor_->stats().adopted, 1U);
  EXPECT_EQ(supervisor_->stats().starts, 0U);
  // An adopted VM behaves like one that this supervisor started: it can be stopped, and its exit is
  // detected.
  supervisor_->set_desired(with_change(vm, [](pb::Vm& v) { v.set_desired(pb::DESIRED_STOPPED); }));
  reports_.wait_phase(pb::PHASE_STOPPED);
  EXPECT_FALSE(is_alive(pid));
}

TEST_F(vm_takeover, the_crash_of_an_adopted_vm_is_noticed) {
  daemon_process daemon{dir_.path(), "3600000"};
  daemon.kill();
  begin(options(true));
  auto vm = shell_vm(1, forever);
  vm->mutable_spec()->clear_process();
  run(vm);
  ::kill(static_cast<pid_t>(daemon.vm_pid()), SIGKILL);
  reports_.wait_phase(pb::PHASE_FAILED);
}

TEST_F(vm_takeover, without_a_daemon_the_vm_is_frozen_when_the_lease_expires) {
  daemon_process daemon{dir_.path(), "700"};
  daemon.kill();
  ASSERT_TRUE(eventually([&] { return state_on_disk(1).frozen; }));
  ASSERT_TRUE(eventually([&] { return is_paused(daemon.vm_pid()); }));
}

/// A new daemon finds a VM that is frozen because its lease expired. The VM was started with the
/// placement index daemon_placed. The helper assigns the VM to the node with the placement index
/// `placed`, grants a new lease, and returns the pid of the process that then runs.
class vm_after_outage : public vm_takeover {
 protected:
  std::uint64_t pid_after_outage(std::uint64_t before, std::uint64_t placed) {
    EXPECT_TRUE(eventually([&] { return is_paused(before); }));
    auto opts = options(true);
    // This deadline would pass long before the lease arrives, but time without a lease does not
    // count.
    if (placed == daemon_placed) opts.start_deadline_ms = 1;
    begin(opts);
    auto vm = shell_vm(1, forever, 2);
    vm->set_placed_index(placed);
    supervisor_->retain({{vm_id{1}, placed}}, true);
    supervisor_->set_desired(vm);
    EXPECT_TRUE(eventually([&] { return supervisor_->stale_vms_stopped(); }));
    EXPECT_EQ(is_alive(before), placed == daemon_placed);
    auto page = lease_page::open(dir_ / "lease");
    page->extend(2, boottime_ns() + 3'600'000'000'000);
    return reports_.at(reports_.wait_phase(pb::PHASE_RUNNING)).pid();
  }
};

TEST_F(vm_after_outage, a_vm_that_was_not_reassigned_resumes) {
  daemon_process daemon{dir_.path(), "700"};
  daemon.kill();
  EXPECT_EQ(pid_after_outage(daemon.vm_pid(), daemon_placed), daemon.vm_pid());
}

TEST_F(vm_after_outage, a_vm_that_may_have_run_elsewhere_is_killed_before_the_next_lease) {
  daemon_process daemon{dir_.path(), "700"};
  daemon.kill();
  EXPECT_NE(pid_after_outage(daemon.vm_pid(), daemon_placed + 1), daemon.vm_pid());
}

TEST_F(vm_takeover, a_leftover_vm_that_is_not_assigned_is_killed_and_its_files_are_kept) {
  daemon_process daemon{dir_.path(), "3600000"};
  daemon.kill();
  begin(options(true));
  EXPECT_TRUE(is_alive(daemon.vm_pid()))
      << "killed before the supervisor received the list of assigned VMs";
  supervisor_->retain({{vm_id{5}, 0}}, false);
  reports_.wait([](const auto& r) { return r.gone() && r.vm() == 1; });
  EXPECT_FALSE(is_alive(daemon.vm_pid()));
  EXPECT_TRUE(std::filesystem::exists(dir_ / "vms/1/work"));
  ASSERT_TRUE(
      eventually([&] { return supervisor_->kept() && !supervisor_->kept()->list.empty(); }));
  EXPECT_EQ(supervisor_->kept()->list[0].vm(), "web");
}

TEST_F(vm_takeover, a_restart_requested_while_the_daemon_was_down_is_carried_out) {
  daemon_process daemon{dir_.path(), "3600000"};
  daemon.kill();
  begin(options(true));
  auto vm = shell_vm(1, forever, 2);
  vm->set_restarts(1);
  supervisor_->set_desired(vm);
  reports_.wait(
      [&](const auto& r) { return r.phase() == pb::PHASE_RUNNING && r.pid() != daemon.vm_pid(); });
  EXPECT_FALSE(is_alive(daemon.vm_pid()));
}

TEST_F(vm_takeover, a_process_that_lost_its_daemon_and_guard_never_runs_alongside_a_new_one) {
  std::uint64_t old = 0;
  {
    daemon_process daemon{dir_.path(), "3600000"};
    old = daemon.vm_pid();
    daemon.kill();
  }
  ::kill(static_cast<pid_t>(state_on_disk(1).guard_pid), SIGKILL);
  begin(options(true));
  auto vm = shell_vm(1, forever);
  vm->mutable_spec()->mutable_restart()->set_backoff_seconds(1);
  supervisor_->set_desired(vm);
  reports_.wait([&](const auto& r) {
    EXPECT_FALSE(r.phase() == pb::PHASE_RUNNING && r.pid() == old);
    return r.phase() == pb::PHASE_RUNNING;
  });
  EXPECT_FALSE(is_alive(old));
}

/// A script that records each run, waits for the file `end`, and exits with the code in that file.
constexpr const char* job =
    "echo run >> runs; while ! test -e end; do sleep 0.02; done; exit $(cat end)";

TEST_F(vm_takeover, a_job_that_finished_while_the_daemon_was_down_does_not_run_again) {
  begin();
  const auto vm = shell_vm(1, job);
  run(vm);
  const auto paused = with_change(vm, [](pb::Vm& v) { v.set_desired(pb::DESIRED_PAUSED); });
  supervisor_->set_desired(paused);
  reports_.wait_phase(pb::PHASE_PAUSED);
  const auto resumed = with_change(paused, [](pb::Vm& v) {
    v.set_desired(pb::DESIRED_RUNNING);
    v.set_phase(pb::PHASE_RUNNING);
  });
  supervisor_->set_desired(resumed);
  reports_.wait(
      [](const auto& r) { return r.generation() == 3 && r.phase() == pb::PHASE_RUNNING; });
  supervisor_.reset();
  ASSERT_TRUE(write_file(dir_ / "vms/1/work/end", "0", false));
  ASSERT_TRUE(eventually([&] { return state_on_disk(1).phase == guard_phase::exited; }));
  for (int starts = 0; starts < 2; ++starts) {  // restarts the node twice
    const auto from = reports_.size();
    begin();
    supervisor_->set_desired(resumed);
    const auto last = reports_.at(reports_.wait_phase(pb::PHASE_STOPPED, from));
    EXPECT_TRUE(last.finished());
    EXPECT_EQ(last.reason(), "finished: exited with code 0");
  }
  EXPECT_EQ(read_file(dir_ / "vms/1/work/runs").value_or(""), "run\n");
  supervisor_->set_desired(with_change(resumed, [](pb::Vm& v) { v.set_restarts(1); }));
  EXPECT_TRUE(
      eventually([&] { return read_file(dir_ / "vms/1/work/runs").value_or("") == "run\nrun\n"; }));
}

TEST_F(vm_takeover, restart_policy_never_still_applies_after_a_node_restart) {
  for (const auto seen : {pb::PHASE_RUNNING, pb::PHASE_FAILED}) {  // last phase the daemon saw
    const auto id = static_cast<std::uint64_t>(seen);
    const auto directory = dir_ / ("vms/" + std::to_string(id));
    begin();
    auto vm = shell_vm(id, job);
    vm->mutable_spec()->mutable_restart()->set_when(pb::RESTART_NEVER);
    run(vm);
    if (seen == pb::PHASE_RUNNING) supervisor_.reset();
    ASSERT_TRUE(write_file(directory + "/work/end", "3", false));
    ASSERT_TRUE(eventually([&] { return state_on_disk(id).phase == guard_phase::exited; }));
    if (seen == pb::PHASE_FAILED) reports_.wait_phase(seen);
    supervisor_.reset();
    const auto from = reports_.size();
    begin();
    vm->set_phase(seen);
    supervisor_->set_desired(vm);
    EXPECT_EQ(reports_.at(reports_.wait_phase(pb::PHASE_FAILED, from)).reason(),
              "exited with code 3 (not started again: its restart policy is 'never')");
    EXPECT_EQ(read_file(directory + "/work/runs").value_or(""), "run\n");
    supervisor_.reset();
  }
  begin();
}

TEST_F(vm_takeover, a_vm_stopped_by_a_host_shutdown_starts_again_regardless_of_its_restart_policy) {
  begin();
  auto vm = shell_vm(1, "trap 'exit 3' TERM; echo up; while :; do sleep 1000 & wait $!; done");
  vm->mutable_spec()->mutable_restart()->set_when(pb::RESTART_NEVER);
  run(vm);
  ASSERT_TRUE(eventually([&] { return console() == "up"; }));
  const auto from = reports_.size();
  supervisor_->report_host_stop();
  supervisor_->stop();
  const auto report = reports_.at(reports_.wait_phase(pb::PHASE_STOPPING, from));
  EXPECT_EQ(report.reason(), "asked to stop, because its host is shutting down");
  ::kill(static_cast<pid_t>(state_on_disk(1).guard_pid), SIGTERM);
  ASSERT_TRUE(eventually([&] { return state_on_disk(1).phase == guard_phase::exited; }));
  begin();
  vm->set_phase(pb::PHASE_STOPPING);
  run(vm);
}

TEST_F(vm_takeover, sigterm_to_the_guard_stops_the_vm_and_the_supervisor_restarts_it) {
  begin();
  run(shell_vm(1,
               "trap 'sleep 0.3; exit 0' TERM; echo up; while :; do sleep 1000 & wait $!; done"));
  ASSERT_TRUE(eventually([&] { return console() == "up"; }));
  ::kill(static_cast<pid_t>(state_on_disk(1).guard_pid), SIGTERM);
  const auto stopping = reports_.wait_phase(pb::PHASE_STOPPING);
  EXPECT_EQ(reports_.at(stopping).reason(),
            "stopping, because its guard received signal 15 (usually a host shutdown)");
  const auto scheduled = reports_.wait_phase(pb::PHASE_SCHEDULED, stopping);
  EXPECT_TRUE(reports_.at(scheduled).reason().ends_with("(starts again in 10 s)"));
  reports_.wait_phase(pb::PHASE_RUNNING, scheduled);
}

}  // namespace
}  // namespace blixard::vm
