// Tests how the supervisor starts, stops and monitors VMs, using real guards and real processes.
#include <sys/wait.h>
#include <unistd.h>

#include <csignal>
#include <cstdio>

#include "runtime/base/os/system.hpp"
#include "runtime/base/text/utf8.hpp"
#include "runtime/guard/shared/qmp.hpp"
#include "runtime/guard/shared/record.hpp"
#include "runtime/vm/host/second_fence.hpp"
#include "tests/unit/vm/supervised.hpp"

namespace blixard::vm {
namespace {

using namespace test;

class vm_supervisor : public supervised {
 protected:
  /// Starts the supervisor and the VM, and returns the VM's pid. Renews a short lease until the VM
  /// runs, however long that takes. The lease then runs out.
  std::uint64_t run_with_short_lease(lease_page& lease, const std::shared_ptr<pb::Vm>& vm) {
    const auto renew = [&] { lease.extend(1, boottime_ns() + 2'000'000'000U); };
    begin(options(true));
    renew();
    supervisor_->set_desired(vm);
    std::uint64_t pid = 0;
    EXPECT_TRUE(eventually([&] {
      renew();
      for (const auto& report : reports_.all())
        if (report.phase() == pb::PHASE_RUNNING) pid = report.pid();
      return pid != 0;
    }));
    return pid;
  }
};

TEST_F(vm_supervisor, starts_a_process_and_reports_starting_then_running) {
  begin();
  const auto pid = run(shell_vm(1, forever));
  EXPECT_TRUE(is_alive(pid));
  const auto all = reports_.all();
  ASSERT_EQ(all.size(), 2U);
  EXPECT_EQ(all[0].phase(), pb::PHASE_STARTING);
  EXPECT_EQ(all[1].phase(), pb::PHASE_RUNNING);
  EXPECT_EQ(all[1].generation(), 1U);
  EXPECT_EQ(all[1].backend(), pb::BACKEND_PROCESS);
  EXPECT_EQ(supervisor_->held().size(), 1U);
}

TEST_F(vm_supervisor, console_holds_output_and_error_output) {
  begin();
  run(shell_vm(1, "echo out; echo err >&2; while :; do sleep 1000 & wait $!; done"));
  EXPECT_TRUE(eventually([&] {
    return supervisor_->console(vm_id{1}, 2, "").lines.size() == 2 &&
           supervisor_->console(vm_id{1}, 2, "").lines[1] == "err";
  }));
  EXPECT_EQ(supervisor_->console(vm_id{1}, 2, "").lines[0], "out");
  EXPECT_TRUE(supervisor_->console(vm_id{99}, 2, "").lines.empty());
}

TEST_F(vm_supervisor, a_process_vm_without_a_command_prints_a_ready_line) {
  begin();
  auto vm = shell_vm(1, "");
  vm->mutable_spec()->clear_process();
  run(vm);
  EXPECT_TRUE(eventually([&] {
    const auto lines = supervisor_->console(vm_id{1}, 100, "").lines;
    return std::find(lines.begin(), lines.end(), "vm1 ready") != lines.end();
  }));
}

TEST_F(vm_supervisor, the_environment_comes_from_the_spec_and_not_from_the_daemon) {
  ::setenv("BLIXARD_SECRET", "daemon", 1);
  begin();
  auto vm = shell_vm(1, "env; while :; do sleep 1000 & wait $!; done");
  auto* variable = vm->mutable_spec()->mutable_process()->add_env();
  variable->set_key("COLOUR");
  variable->set_value("a=b c");
  run(vm);
  std::vector<std::string> lines;
  EXPECT_TRUE(eventually([&] {
    lines = supervisor_->console(vm_id{1}, 100, "").lines;
    return std::find(lines.begin(), lines.end(), "COLOUR=a=b c") != lines.end();
  }));
  for (const auto& line : lines) EXPECT_EQ(line.find("BLIXARD_SECRET"), std::string::npos) << line;
}

TEST_F(vm_supervisor, a_vm_does_not_inherit_the_nodes_raised_open_file_limit) {
  auto o = options(false);
  o.open_files = 100;
  begin(o);
  run(shell_vm(1, "ulimit -Sn; ulimit -Hn; while :; do sleep 1000 & wait $!; done"));
  std::vector<std::string> lines;  // the soft limit, then the hard limit
  EXPECT_TRUE(eventually([&] {
    lines = supervisor_->console(vm_id{1}, 2, "").lines;
    return lines.front() == "100";
  }));
  EXPECT_NE(lines.back(), "100") << "the hard limit must let the VM raise its soft limit";
}

TEST_F(vm_supervisor, stop_lets_the_process_exit_gracefully) {
  begin();
  auto vm =
      shell_vm(1, "trap 'echo bye; exit 0' TERM; echo up; while :; do sleep 1000 & wait $!; done");
  const auto pid = run(vm);
  ASSERT_TRUE(eventually([&] {
    return !supervisor_->console(vm_id{1}, 1, "").lines.empty() &&
           supervisor_->console(vm_id{1}, 1, "").lines[0] == "up";
  }));
  supervisor_->set_desired(with_change(vm, [](pb::Vm& v) { v.set_desired(pb::DESIRED_STOPPED); }));
  const auto at = reports_.wait_phase(pb::PHASE_STOPPED);
  EXPECT_EQ(reports_.at(at).generation(), 2U);
  EXPECT_EQ(reports_.at(at).reason(), "");
  EXPECT_FALSE(is_alive(pid));
  const auto lines = supervisor_->console(vm_id{1}, 2, "").lines;
  ASSERT_EQ(lines.size(), 2U);
  EXPECT_EQ(lines[0], "bye");
}

TEST_F(vm_supervisor, a_process_that_ignores_sigterm_is_killed_at_the_deadline) {
  auto o = options(false);
  o.stop_deadline_ms = 50;
  begin(o);
  auto vm = shell_vm(1, "trap '' TERM; echo deaf; while :; do sleep 0.05; done");
  const auto pid = run(vm);
  ASSERT_TRUE(eventually([&] {
    return supervisor_->console(vm_id{1}, 1, "").lines == std::vector<std::string>{"deaf"};
  }));
  supervisor_->set_desired(with_change(vm, [](pb::Vm& v) { v.set_desired(pb::DESIRED_STOPPED); }));
  reports_.wait_phase(pb::PHASE_STOPPED);
  EXPECT_FALSE(is_alive(pid));
  EXPECT_EQ(state_on_disk(1).signal, SIGKILL);
}

TEST_F(vm_supervisor, force_stop_kills_immediately) {
  begin();
  auto vm = shell_vm(1, "trap 'echo bye; exit 0' TERM; while :; do sleep 0.05; done");
  run(vm);
  supervisor_->set_desired(with_change(vm, [](pb::Vm& v) {
    v.set_desired(pb::DESIRED_STOPPED);
    v.set_force_stop(true);
  }));
  reports_.wait_phase(pb::PHASE_STOPPED);
  EXPECT_EQ(state_on_disk(1).signal, SIGKILL);
}

TEST_F(vm_supervisor, pause_stops_the_process_group_and_resume_continues_it) {
  begin();
  auto vm = shell_vm(1, forever);
  const auto pid = run(vm);
  const auto paused = with_change(vm, [](pb::Vm& v) { v.set_desired(pb::DESIRED_PAUSED); });
  supervisor_->set_desired(paused);
  reports_.wait_phase(pb::PHASE_PAUSED);
  EXPECT_TRUE(eventually([&] { return is_paused(pid); }));
  supervisor_->set_desired(
      with_change(paused, [](pb::Vm& v) { v.set_desired(pb::DESIRED_RUNNING); }));
  reports_.wait(
      [](const auto& r) { return r.phase() == pb::PHASE_RUNNING && r.generation() == 3; });
  EXPECT_TRUE(eventually([&] { return !is_paused(pid); }));
}

TEST_F(vm_supervisor, a_paused_vm_can_be_stopped) {
  begin();
  auto vm = shell_vm(1, "trap 'exit 0' TERM; while :; do sleep 1000 & wait $!; done");
  run(vm);
  const auto paused = with_change(vm, [](pb::Vm& v) { v.set_desired(pb::DESIRED_PAUSED); });
  supervisor_->set_desired(paused);
  reports_.wait_phase(pb::PHASE_PAUSED);
  supervisor_->set_desired(
      with_change(paused, [](pb::Vm& v) { v.set_desired(pb::DESIRED_STOPPED); }));
  reports_.wait_phase(pb::PHASE_STOPPED);
}

TEST_F(vm_supervisor, restart_starts_a_new_process) {
  begin();
  auto vm = shell_vm(1, forever);
  const auto first = run(vm);
  const auto from = reports_.size();
  supervisor_->set_desired(with_change(vm, [](pb::Vm& v) { v.set_restarts(1); }));
  const auto at = reports_.wait(
      [&](const auto& r) { return r.phase() == pb::PHASE_RUNNING && r.pid() != first; }, from);
  EXPECT_NE(reports_.at(at).pid(), 0U);
  EXPECT_FALSE(is_alive(first));
}

TEST_F(vm_supervisor, delete_removes_everything_and_reports_gone_with_its_generation) {
  begin();
  auto vm = shell_vm(7, forever);
  const auto pid = run(vm);
  supervisor_->set_desired(with_change(vm, [](pb::Vm& v) { v.set_desired(pb::DESIRED_DELETED); }));
  const auto at = reports_.wait([](const auto& r) { return r.gone(); });
  EXPECT_EQ(reports_.at(at).generation(), 2U);
  EXPECT_FALSE(is_alive(pid));
  EXPECT_FALSE(std::filesystem::exists(dir_ / "vms/7"));
}

TEST_F(vm_supervisor, deleting_a_vm_that_never_ran_on_this_node_reports_gone) {
  begin();
  auto vm = shell_vm(8, forever);
  vm->set_desired(pb::DESIRED_DELETED);
  supervisor_->set_desired(vm);
  reports_.wait([](const auto& r) { return r.gone() && r.vm() == 8; });
}

TEST_F(vm_supervisor, forget_kills_the_vm_and_keeps_its_files_for_a_later_start) {
  begin();
  const auto vm = shell_vm(1, "echo written >> diary; cat diary; exec sleep 1000");
  const auto pid = run(vm);
  ASSERT_TRUE(eventually([&] { return console() == "written"; }));
  supervisor_->forget(vm_id{1});
  reports_.wait([](const auto& r) { return r.gone(); });
  EXPECT_FALSE(is_alive(pid));
  supervisor_->set_desired(with_change(vm, [](pb::Vm&) {}));
  EXPECT_TRUE(eventually([&] { return console() == "written written written"; })) << console();
}

TEST_F(vm_supervisor, files_of_an_earlier_vm_with_the_same_id_are_moved_aside) {
  begin();
  auto before = shell_vm(1, "echo precious > file; echo up; exec sleep 1000");
  before->set_uuid(std::string(16, 'a'));
  const auto pid = run(before);
  ASSERT_TRUE(eventually([&] { return console() == "up"; }));
  supervisor_.reset();
  begin();
  auto after = shell_vm(1, "ls; echo up; exec sleep 1000");
  after->set_uuid(std::string(16, 'b'));
  EXPECT_NE(run(after), pid) << "the wrong VM was adopted";
  EXPECT_FALSE(is_alive(pid));
  ASSERT_TRUE(eventually([&] { return console() == "up"; })) << "the VM sees another VM's files";
  const auto aside = dir_ / "vms/1.61616161-6161-6161-6161-616161616161/work/file";
  EXPECT_EQ(read_file(aside).value_or(""), "precious\n");
}

TEST_F(vm_supervisor, a_crashed_vm_is_restarted_after_the_back_off) {
  begin();
  auto vm = shell_vm(1, "echo last words; while :; do sleep 1000 & wait $!; done");
  vm->mutable_spec()->mutable_restart()->set_backoff_seconds(1);
  const auto pid = run(vm);
  ASSERT_TRUE(eventually([&] {
    return supervisor_->console(vm_id{1}, 1, "").lines == std::vector<std::string>{"last words"};
  }));
  const auto from = reports_.size();
  ::kill(static_cast<pid_t>(pid), SIGSEGV);
  const auto failed = reports_.wait_phase(pb::PHASE_FAILED, from);
  EXPECT_EQ(reports_.at(failed).reason(),
            "killed by signal 11 (SIGSEGV): last output: last words (restart 1 of 3 in 1 s)");
  EXPECT_FALSE(reports_.at(failed).gave_up());
  const auto again = reports_.wait_phase(pb::PHASE_RUNNING, failed);
  EXPECT_NE(reports_.at(again).pid(), pid);
  EXPECT_EQ(supervisor_->stats().crashes, 1U);
}

TEST_F(vm_supervisor, gives_up_after_the_maximum_number_of_restarts) {
  begin();
  auto vm = shell_vm(1, "echo oops; exit 3");
  vm->mutable_spec()->mutable_restart()->set_max_restarts(1);
  vm->mutable_spec()->mutable_restart()->set_backoff_seconds(1);
  supervisor_->set_desired(vm);
  const auto at = reports_.wait([](const auto& r) { return r.gave_up(); });
  EXPECT_EQ(reports_.at(at).phase(), pb::PHASE_FAILED);
  EXPECT_EQ(reports_.at(at).reason(),
            "exited with code 3: last output: oops (gave up after 1 restarts)");
  EXPECT_EQ(supervisor_->stats().starts, 2U);
}

TEST_F(vm_supervisor, the_last_output_line_is_truncated_at_a_utf8_boundary) {
  begin();
  std::string words;
  for (int i = 0; i < 300; ++i) words += "ä";
  auto vm = shell_vm(1, "printf '" + words + "x\\n'; exit 3");
  vm->mutable_spec()->mutable_restart()->set_max_restarts(0);
  supervisor_->set_desired(vm);
  const auto last = reports_.at(reports_.wait([](const auto& r) { return r.gave_up(); }));
  EXPECT_TRUE(last.reason().ends_with("äx")) << last.reason();
  EXPECT_TRUE(is_utf8(last.reason())) << "the cluster would reject this report on every retry";
}

TEST_F(vm_supervisor, a_reason_with_invalid_bytes_is_reported_as_valid_utf8) {
  begin();
  auto vm = shell_vm(1, "");
  *vm->mutable_spec()->mutable_process()->mutable_argv(0) = "/no/\xe4/program";
  supervisor_->set_desired(vm);
  const auto at = reports_.wait_phase(pb::PHASE_FAILED);
  EXPECT_TRUE(is_utf8(reports_.at(at).reason())) << reports_.at(at).reason();
}

TEST_F(vm_supervisor, the_reason_names_a_missing_program) {
  begin();
  auto vm = shell_vm(1, "");
  vm->mutable_spec()->mutable_process()->clear_argv();
  vm->mutable_spec()->mutable_process()->add_argv("/no/such/program");
  supervisor_->set_desired(vm);
  const auto at = reports_.wait_phase(pb::PHASE_FAILED);
  EXPECT_NE(reports_.at(at).reason().find("cannot run /no/such/program: No such file"),
            std::string::npos)
      << reports_.at(at).reason();
}

TEST_F(vm_supervisor, gives_up_immediately_on_a_backend_that_the_node_does_not_offer) {
  begin();
  auto vm = shell_vm(1, "");
  vm->mutable_spec()->set_backend(pb::BACKEND_QEMU);
  supervisor_->set_desired(vm);
  const auto at = reports_.wait([](const auto& r) { return r.gave_up(); });
  EXPECT_EQ(supervisor_->stats().starts, 0U);
  EXPECT_FALSE(reports_.at(at).reason().empty());
}

TEST_F(vm_supervisor, child_processes_are_killed_with_the_vm_even_in_another_session) {
  begin();
  run(shell_vm(1, "setsid sleep 1000 & echo child $!; wait"));
  std::uint64_t child = 0;
  ASSERT_TRUE(eventually([&] {
    const auto lines = supervisor_->console(vm_id{1}, 1, "").lines;
    return !lines.empty() && std::sscanf(lines[0].c_str(), "child %lu", &child) == 1;
  }));
  const auto process = watch_process(child);
  supervisor_->forget(vm_id{1});
  reports_.wait([](const auto& r) { return r.gone(); });
  EXPECT_TRUE(ends(process));
}

TEST_F(vm_supervisor, killing_the_guard_kills_its_vm) {
  begin();
  auto vm = shell_vm(1, forever);
  const auto pid = run(vm);
  const auto process = watch_process(pid);
  const auto from = reports_.size();
  ::kill(static_cast<pid_t>(state_on_disk(1).guard_pid), SIGKILL);
  EXPECT_TRUE(ends(process));
  const auto at = reports_.wait_phase(pb::PHASE_FAILED, from);
  EXPECT_NE(reports_.at(at).reason().find("guard exited without recording a result"),
            std::string::npos);
}

TEST_F(vm_supervisor, a_child_that_survives_a_killed_guard_is_killed_before_the_next_start) {
  begin();
  auto vm = shell_vm(1, "setsid sleep 1000 & echo child $!; wait");
  run(vm);
  std::uint64_t child = 0;
  ASSERT_TRUE(eventually([&] {
    const auto lines = supervisor_->console(vm_id{1}, 1, "").lines;
    return !lines.empty() && std::sscanf(lines[0].c_str(), "child %lu", &child) == 1;
  }));
  const auto process = watch_process(child);
  ::kill(static_cast<pid_t>(state_on_disk(1).guard_pid), SIGKILL);
  reports_.wait_phase(pb::PHASE_FAILED);
  EXPECT_FALSE(is_alive(child))
      << "the VM was reported as failed while its child was still running";
  EXPECT_TRUE(ends(process));
}

TEST_F(vm_supervisor, one_hung_guard_does_not_delay_another_vm) {
  auto o = options(false);
  o.kill_retry_ms = 100;
  begin(o);
  run(shell_vm(1, forever));
  const auto guard = static_cast<pid_t>(state_on_disk(1).guard_pid);
  ::kill(guard, SIGSTOP);
  supervisor_->forget(vm_id{1});  // the stopped guard cannot respond
  const auto pid = run(shell_vm(2, forever));
  EXPECT_TRUE(is_alive(pid));
  // Eventually the supervisor kills the hung guard, which also kills its VM.
  reports_.wait([](const auto& r) { return r.gone() && r.vm() == 1; });
}

// ---------------------------------------------------------------- lease

TEST_F(vm_supervisor, a_vm_starts_only_once_the_node_has_a_lease) {
  begin(options(true));
  supervisor_->set_desired(shell_vm(1, forever));
  const auto waiting = reports_.wait_phase(pb::PHASE_SCHEDULED);
  EXPECT_EQ(reports_.at(waiting).reason(), "waiting for this node's lease");
  auto lease = lease_page::open(dir_ / "lease");
  ASSERT_TRUE(lease);
  lease->extend(1, boottime_ns() + 3600'000'000'000U);
  reports_.wait_phase(pb::PHASE_RUNNING, waiting);
}

TEST_F(vm_supervisor, a_guard_that_finds_no_lease_starts_nothing) {
  std::filesystem::create_directories(dir_ / "vms/1");
  launch_plan plan;
  plan.vm = 1;
  plan.name = "x";
  plan.argv = {"/bin/sh", "-c", "touch ../started"};
  plan.lease = dir_ / "lease";
  ASSERT_TRUE(lease_page::open(plan.lease));  // creates the file, but grants no lease
  ASSERT_TRUE(write_file(dir_ / "vms/1/spec.json", encode(plan), false));
  const pid_t pid = ::fork();
  if (pid == 0) {
    const auto listener = listen_unix(dir_ / "vms/1", "guard.sock");
    const auto lock = take_lock(dir_ / "vms/1/lock");
    ::dup2(listener->get(), 13);
    ::dup2(lock->get(), 14);
    ::dup2(13, 3);
    ::dup2(14, 4);
    ::execl(VM_TEST_HELPER, VM_TEST_HELPER, "guard", (dir_ / "vms/1").c_str(), nullptr);
    ::_exit(99);
  }
  int status = 0;
  ASSERT_EQ(::waitpid(pid, &status, 0), pid);
  EXPECT_TRUE(WIFEXITED(status) && WEXITSTATUS(status) == 0) << status;
  EXPECT_EQ(state_on_disk(1).phase, guard_phase::exited);
  EXPECT_EQ(state_on_disk(1).by, ended_by::lease);
  EXPECT_FALSE(std::filesystem::exists(dir_ / "vms/1/started"));
}

TEST_F(vm_supervisor, a_vm_is_frozen_when_the_lease_expires_and_resumes_with_the_next_lease) {
  auto lease = lease_page::open(dir_ / "lease");
  ASSERT_TRUE(lease);
  const auto pid = run_with_short_lease(*lease, shell_vm(1, forever));
  ASSERT_TRUE(eventually([&] { return is_paused(pid); }));
  EXPECT_GE(boottime_ns(), lease->current().deadline_ns) << "frozen before the lease expired";
  lease->extend(1, boottime_ns() + 3600'000'000'000U);
  ASSERT_TRUE(eventually([&] { return !is_paused(pid); }));
  EXPECT_TRUE(is_alive(pid));
  EXPECT_EQ(supervisor_->stats().lease_kills, 0U);
  EXPECT_EQ(supervisor_->stats().crashes, 0U);
}

TEST_F(vm_supervisor, the_node_freezes_and_thaws_a_vm_whose_guard_is_stopped_even_across_restarts) {
  auto lease = lease_page::open(dir_ / "lease");
  ASSERT_TRUE(lease);
  const auto vm = shell_vm(1, forever);
  const auto pid = run_with_short_lease(*lease, vm);
  ASSERT_TRUE(eventually([&] { return state_on_disk(1).pid == pid; }));
  const auto guard = static_cast<pid_t>(state_on_disk(1).guard_pid);
  const auto restart_node = [&] {
    supervisor_.reset();
    begin(options(true));
  };
  const auto is_recorded = [&] { return std::filesystem::exists(dir_ / "vms/1/fenced"); };
  lease->extend(1, boottime_ns() + 2'000'000'000U);
  ::kill(guard, SIGSTOP);
  for (const bool restarts : {false, true}) {
    if (restarts) restart_node();
    EXPECT_TRUE(eventually([&] { return is_paused(pid) && is_recorded(); }));
    EXPECT_GE(boottime_ns(), lease->current().deadline_ns) << "frozen before the lease expired";
    if (restarts) restart_node();
    EXPECT_TRUE(is_paused(pid));
    lease->extend(1, boottime_ns() + (restarts ? 3600 : 2) * 1'000'000'000UL);
    EXPECT_TRUE(eventually([&] { return !is_recorded(); }));
  }
  EXPECT_FALSE(is_paused(pid));
  ::kill(guard, SIGCONT);
  EXPECT_EQ(run(vm), pid);
  EXPECT_EQ(supervisor_->stats().lease_kills, 0U);
}

TEST_F(vm_supervisor, the_node_leaves_a_vm_to_the_guard_that_has_frozen_it) {
  auto lease = lease_page::open(dir_ / "lease");
  ASSERT_TRUE(lease);
  const auto pid = run_with_short_lease(*lease, shell_vm(1, forever));
  const auto after_fence = lease->current().deadline_ns + 2 * second_fence::delay_ns;
  ASSERT_TRUE(eventually([&] { return is_paused(pid) && boottime_ns() > after_fence; }));
  EXPECT_FALSE(std::filesystem::exists(dir_ / "vms/1/fenced"));
  EXPECT_TRUE(is_alive(pid));
}

TEST_F(vm_supervisor, a_process_reports_whether_its_working_directory_has_files) {
  begin();
  run(shell_vm(1, forever));
  auto seen = reports_.wait([](const auto& r) { return r.has_has_files() && !r.has_files(); });
  ASSERT_TRUE(write_file(dir_ / "vms/1/work/accounts", "", false));
  seen = reports_.wait([](const auto& r) { return r.has_files(); }, seen);
  std::filesystem::remove(dir_ / "vms/1/work/accounts");
  reports_.wait([](const auto& r) { return r.has_has_files() && !r.has_files(); }, seen);
}

TEST_F(vm_supervisor, a_vm_on_a_removed_node_is_killed_and_not_counted_as_a_crash) {
  auto lease = lease_page::open(dir_ / "lease");
  ASSERT_TRUE(lease);
  const auto process = watch_process(run_with_short_lease(*lease, shell_vm(1, forever)));
  lease->abandon();
  ASSERT_TRUE(ends(process));
  reports_.wait_phase(pb::PHASE_SCHEDULED);
  EXPECT_EQ(state_on_disk(1).by, ended_by::lease);
  EXPECT_EQ(supervisor_->stats().lease_kills, 1U);
  EXPECT_EQ(supervisor_->stats().crashes, 0U);
}

TEST_F(vm_supervisor, a_renewed_lease_keeps_the_vm_running_past_the_first_deadline) {
  auto lease = lease_page::open(dir_ / "lease");
  ASSERT_TRUE(lease);
  const auto pid =
      run_with_short_lease(*lease, shell_vm(1, "while :; do echo tick; sleep 0.05; done"));
  const auto first = lease->current().deadline_ns;
  lease->extend(1, first + 3600'000'000'000U);
  ASSERT_TRUE(eventually([&] { return boottime_ns() > first + 100'000'000U; }));
  EXPECT_TRUE(is_alive(pid));
}

// ---------------------------------------------------------------- resource use

TEST_F(vm_supervisor, heavy_console_output_stays_within_the_log_size_limit) {
  begin();
  run(shell_vm(1,
               "yes 0123456789012345678901234567890123456789 | head -c 12000000; echo; echo done; "
               "while :; do sleep 1000 & wait $!; done"));
  ASSERT_TRUE(eventually([&] {
    return supervisor_->console(vm_id{1}, 1, "").lines == std::vector<std::string>{"done"};
  }));
  std::uintmax_t total = 0;
  for (const auto& f : std::filesystem::directory_iterator{dir_ / "vms/1"})
    if (f.path().filename().string().rfind("console.log", 0) == 0) total += f.file_size();
  EXPECT_LE(total, limits::console_max_bytes * limits::console_files);
  EXPECT_GT(total, limits::console_max_bytes);
}

TEST_F(vm_supervisor, an_idle_event_loop_does_not_wake_up) {
  begin();
  for (std::uint64_t id = 1; id <= 5; ++id) run(shell_vm(id, forever));
  ASSERT_TRUE(eventually([&] {
    for (std::uint64_t id = 1; id <= 5; ++id)
      if (supervisor_->console(vm_id{id}, 1, "").lines != std::vector<std::string>{"up"})
        return false;
    return true;
  }));
  const auto before = supervisor_->stats().wakeups;
  ::poll(nullptr, 0, 300);
  EXPECT_LE(supervisor_->stats().wakeups - before, 1U);
}

}  // namespace
}  // namespace blixard::vm
