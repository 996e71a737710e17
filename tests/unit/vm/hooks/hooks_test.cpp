// Tests the hooks of a supervised VM one at a time: how each hook reacts to the shared VM state at
// each lifecycle event.
#include <sys/socket.h>

#include <filesystem>

#include "messages/uuid.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/guard/shared/qmp.hpp"
#include "runtime/vm/hooks/disks_hook.hpp"
#include "runtime/vm/hooks/guest_hook.hpp"
#include "runtime/vm/hooks/health_hook.hpp"
#include "runtime/vm/hooks/resize_hook.hpp"
#include "runtime/vm/hooks/suspension_hook.hpp"
#include "runtime/vm/host/start_queue.hpp"
#include "runtime/vm/migration/migration_source_hook.hpp"
#include "runtime/vm/vm_reports.hpp"
#include "runtime/vm/vm_start.hpp"
#include "tests/unit/vm/support.hpp"

namespace blixard::vm {
namespace {

using test::temp_dir;

/// A fake supervisor environment that only records the calls that it receives.
class fake_environment final : public vm_environment {
 public:
  explicit fake_environment(const std::string& data_dir) : store_(data_dir) {
    settings.data_dir = data_dir;
    settings.backends = {backend_kind::process};
  }
  void watch(std::uint64_t /*vm*/, fd_role /*role*/, int /*fd*/) override {}
  void report(const pb::VmReport_One& report) override { reports.push_back(report); }
  void propose(std::uint64_t /*vm*/, const replication::proposal& w) override {
    proposals.push_back(w);
  }
  void claim_disks(std::uint64_t /*vm*/, std::vector<std::string> disks) override {
    claims.push_back(std::move(disks));
  }
  void make_disks(std::uint64_t /*vm*/, std::vector<disk_base> disks) override {
    disks_to_create = std::move(disks);
  }
  void later(std::uint64_t /*vm*/, std::function<void()> work) override { work(); }
  bool lease_is_valid() override { return true; }
  second_fence* fence() override { return nullptr; }
  bool watch_directory(std::uint64_t /*vm*/, const std::string& /*path*/) override { return true; }
  const supervisor_options& options() const override { return settings; }
  vm_store& store() override { return store_; }
  start_queue& warm_starts() override { return queue; }
  cluster_id cluster() const override { return cluster_id{1}; }
  void count(counter /*h*/) override { ++counted; }

  supervisor_options settings;
  start_queue queue{1};
  std::vector<pb::VmReport_One> reports;
  std::vector<replication::proposal> proposals;
  std::vector<std::vector<std::string>> claims;
  std::vector<disk_base> disks_to_create;
  int counted = 0;

 private:
  vm_store store_;
};

/// Sets up a VM whose lifecycle state is running, and a fake guard that only receives commands.
class hook_fixture : public ::testing::Test {
 protected:
  hook_fixture() {
    std::filesystem::create_directory(vm_.directory);
    vm_.now_ms = 1'000'000;
    vm_.wanted = test::shell_vm(1, "x");
    vm_.lifecycle_state.adopt({condition::running, 0, 0}, vm_.now_ms);
    vm_.lifecycle_state.set_desired(desired_of(*vm_.wanted), vm_.now_ms);
    const auto listener = listen_unix(vm_.directory, name_of::socket);
    guard_.adopt();
    guard_socket_ = unique_fd{::accept(listener->get(), nullptr, nullptr)};
  }
  /// Returns the commands sent to the guard since the last call.
  std::string sent_to_guard() {
    std::string text(16'384, '\0');
    const auto n = ::recv(guard_socket_.get(), text.data(), text.size(), MSG_DONTWAIT);
    text.resize(static_cast<std::size_t>(std::max<ssize_t>(n, 0)));
    return text;
  }
  /// Replaces the VM's desired state with a copy, and returns the copy for the test to modify.
  pb::Vm& change() {
    auto next = std::make_shared<pb::Vm>(*vm_.wanted);
    vm_.wanted = next;
    return *next;
  }

  temp_dir dir_;
  fake_environment environment_{dir_.path()};
  vm_common vm_{environment_, 1, dir_ / "vm"};
  guard_hook guard_{vm_};
  qemu_hook qemu_{vm_, guard_};
  agent_hook agent_{vm_, qemu_};
  memory_snapshot_hook memory_{vm_, guard_, qemu_, agent_};
  snapshots_hook snapshots_{vm_, guard_, qemu_, agent_, memory_};
  suspension_hook suspension_{vm_, guard_, [] { return false; }};
  unique_fd guard_socket_;
};

TEST_F(hook_fixture, a_hook_receives_lifecycle_events_once_it_is_constructed) {
  struct counting final : vm_hook {
    using vm_hook::vm_hook;
    void on_exit() override { ++ends; }
    [[nodiscard]] std::optional<std::uint64_t> deadline() const override { return 7; }
    int ends = 0;
  } own{vm_};
  guard_socket_.reset();
  guard_.on_event(fd_role::control);  // the lock is free, so the guard has exited
  EXPECT_EQ(own.ends, 1);
  EXPECT_EQ(soonest({std::nullopt, 9, own.deadline()}), 7U);
  EXPECT_EQ(soonest({std::nullopt}), std::nullopt);
}

TEST_F(hook_fixture, only_changes_are_reported_and_a_report_over_the_budget_is_delayed) {
  job_hook job{vm_};
  work_files_hook files{vm_};
  vm_reports reports{vm_, suspension_, job, files};
  reports.reconcile();
  reports.reconcile();
  ASSERT_EQ(environment_.reports.size(), 1U);
  EXPECT_EQ(environment_.reports[0].phase(), pb::PHASE_RUNNING);
  bool paused = false;
  const auto turn = [&] {
    paused = !paused;
    paused ? vm_.lifecycle_state.paused(vm_.now_ms) : vm_.lifecycle_state.resumed(vm_.now_ms);
    reports.reconcile();
  };
  while (!reports.deadline()) turn();
  EXPECT_EQ(environment_.reports.size(), report_budget::burst);
  vm_.now_ms = *reports.deadline();
  reports.reconcile();
  EXPECT_EQ(environment_.reports.size(), report_budget::burst + 1);
  EXPECT_EQ(environment_.reports.back().phase(), paused ? pb::PHASE_PAUSED : pb::PHASE_RUNNING);
  EXPECT_FALSE(reports.deadline());
}

TEST_F(hook_fixture, a_guest_that_is_about_to_resume_has_no_reason_that_looks_like_a_stall) {
  job_hook job{vm_};
  work_files_hook files{vm_};
  vm_reports reports{vm_, suspension_, job, files};
  const auto reported_reason = [&] {
    reports.reconcile();
    return environment_.reports.back().why().said();
  };
  vm_.state.replicas = "the replica on node 2: Connection refused";
  vm_.lifecycle_state.paused(vm_.now_ms);
  EXPECT_EQ(reported_reason(), "");
  EXPECT_EQ(environment_.reports.back().phase(), pb::PHASE_PAUSED);
  vm_.lifecycle_state.resumed(vm_.now_ms);
  EXPECT_EQ(reported_reason(), vm_.state.replicas);
  vm_.lifecycle_state.stalled("host disk full", vm_.now_ms);
  EXPECT_EQ(reported_reason(), "host disk full");
  change().set_desired(pb::DESIRED_PAUSED);
  vm_.lifecycle_state.set_desired(desired_of(*vm_.wanted), vm_.now_ms);
  EXPECT_EQ(reported_reason(), vm_.state.replicas);
}

TEST_F(hook_fixture, a_migration_attempt_waits_for_other_work_only_until_a_timeout) {
  migration_source_hook source{vm_, guard_, qemu_, agent_, [] { return true; }};
  change().set_node(1);
  change().set_move_to(2);
  change().mutable_moving()->set_live(true);
  const auto failure_after = [&](std::uint64_t ms) {
    vm_.now_ms += ms;
    source.reconcile();
    pb::VmReport_One report;
    source.add_to_report(report);
    return report.move().failed().code();
  };
  EXPECT_EQ(failure_after(0), pb::Why::NOTHING);
  EXPECT_EQ(source.deadline(), vm_.now_ms + migration_source_hook::busy_timeout_ms);
  EXPECT_EQ(failure_after(migration_source_hook::busy_timeout_ms - 1), pb::Why::NOTHING);
  EXPECT_EQ(failure_after(1), pb::Why::MEMORY_NOT_SENT);
  EXPECT_EQ(sent_to_guard(), "");
}

/// Adds a fake guest agent that replies immediately.
class guest_hook_fixture : public hook_fixture {
 protected:
  guest_hook_fixture() { vm_.plan.backend = backend_kind::qemu; }
  void advance(vm_hook& hook, std::uint64_t ms, std::uint64_t late_ms = 0) {
    hook.reconcile();
    for (const auto until = vm_.now_ms + ms; hook.deadline().value_or(until) < until;) {
      vm_.now_ms = std::max(vm_.now_ms, *hook.deadline()) + late_ms;
      hook.on_time();
      hook.reconcile();
    }
  }
  static pb::Health health_of(const vm_hook& hook) {
    pb::VmReport_One report;
    hook.add_to_report(report);
    return report.health();
  }

  agent_response agent_reply_{R"({"pid":1,"exited":false})"};
  int commands_ = 0;
  const agent_sender ask_ = [this](const agent_request& q, const agent_handler& done) {
    commands_ += q.command == "guest-exec" ? 1 : 0;
    done(agent_reply_);
  };
};

TEST_F(guest_hook_fixture, failed_checks_do_not_count_while_the_guest_or_its_node_is_paused) {
  auto& check = *change().mutable_spec()->mutable_health();
  check.set_kind(pb::HealthCheck::EXEC);
  check.set_command("true");
  health_hook health{vm_, ask_, agent_.channel()};
  agent_reply_ = R"({"pid":1,"exited":true,"exitcode":0})";
  advance(health, 1000);
  ASSERT_EQ(health_of(health), pb::HEALTH_WELL);
  agent_reply_ = R"({"pid":1,"exited":true,"exitcode":1})";
  advance(health, 600'000, health_hook::late_ms + 1);
  vm_.state.halted = true;
  advance(health, 600'000);
  vm_.state.halted = false;
  vm_.lifecycle_state.paused(vm_.now_ms);
  health.reconcile();
  EXPECT_FALSE(health.deadline());
  vm_.lifecycle_state.resumed(vm_.now_ms += 600'000);
  advance(health, 25'000);
  EXPECT_EQ(health_of(health), pb::HEALTH_WELL) << "only two failures have been counted";
  advance(health, 25'000);
  EXPECT_EQ(health_of(health), pb::HEALTH_UNWELL);
  EXPECT_EQ(vm_.lifecycle_state.now(), condition::stopping);
}

TEST_F(guest_hook_fixture, an_adopted_healthy_vm_gets_no_boot_grace_period_but_its_next_run_does) {
  auto& vm = change();
  vm.mutable_spec()->mutable_health()->set_kind(pb::HealthCheck::AGENT);
  vm.set_health(pb::HEALTH_WELL);
  vm.set_pid(vm_.state.pid = 77);
  health_hook health{vm_, ask_, agent_.channel()};
  health.reconcile();
  EXPECT_EQ(health_of(health), pb::HEALTH_WELL);
  health.on_exit();
  vm_.state.pid = 78;
  health.reconcile();
  EXPECT_EQ(health_of(health), pb::HEALTH_STARTING);
}

TEST_F(guest_hook_fixture, a_guest_command_never_starts_twice_and_running_commands_are_limited) {
  job_hook job{vm_};
  guest_hook guest_commands{vm_, ask_, job};
  std::vector<errc> results;
  const auto start = [&](std::uint64_t id) {
    pb::Query q;
    q.mutable_guest_exec()->set_id(id);
    q.mutable_guest_exec()->add_argv("true");
    q.mutable_guest_exec()->set_timeout_ms(60'000);
    guest_commands.handle_request(
        {q, [&](const auto& a) { results.push_back(a ? errc::ok : a.error().code); }});
    advance(guest_commands, 1);
    return results.back();
  };
  for (std::uint64_t id = 1; id <= guest_hook::commands_max; ++id) start(id);
  EXPECT_EQ(start(1), errc::ok);
  EXPECT_EQ(start(99), errc::overloaded);
  agent_reply_ = R"({"exited":true,"exitcode":0})";
  advance(guest_commands, 2 * guest_hook::kept_ms);
  EXPECT_FALSE(guest_commands.deadline());
  EXPECT_EQ(start(1), errc::internal) << "the command's result has expired";
  EXPECT_EQ(commands_, 16);
  EXPECT_EQ(results.size(), 19U) << "each request gets exactly one reply";
}

TEST_F(hook_fixture, a_disk_being_detached_is_released_by_the_guest_and_then_by_the_cluster) {
  disks_hook disks{vm_, guard_, qemu_, snapshots_};
  vm_.plan.backend = backend_kind::qemu;
  vm_.plan.copied.directories = {vm_.directory_of_disk("a")};
  vm_.state.disks = {"a"};
  vm_.state.ports = {"a", ""};
  vm_.files.attached = {{.id = "a", .name = "data", .leaves = true}};
  auto& leaving = *change().add_disks();
  leaving.set_leaving(true);
  disks.reconcile();
  disks.reconcile();
  EXPECT_EQ(sent_to_guard(), "unplug a\n") << "the command is sent only once";
  vm_.now_ms = disks.deadline().value();
  disks.reconcile();
  EXPECT_EQ(sent_to_guard(), "unplug a\n") << "the command is repeated after the timeout";
  vm_.state.disks.clear();
  disks.reconcile();
  EXPECT_EQ(sent_to_guard(), "close\n");
  EXPECT_TRUE(environment_.proposals.empty())
      << "no proposal before the guard has closed the disks";
  vm_.state.closed = true;
  disks.reconcile();
  ASSERT_EQ(environment_.proposals.size(), 1U);
  EXPECT_EQ(environment_.proposals[0].what, replication::change::refit);
}

TEST_F(hook_fixture, a_guest_that_is_paused_for_a_disk_change_resumes_to_release_another_disk) {
  ASSERT_TRUE(environment_.store().start());
  environment_.settings.copied.node = 1;
  disks_hook disks{vm_, guard_, qemu_, snapshots_};
  vm_.plan.backend = backend_kind::qemu;
  vm_.plan.copied.directories = {vm_.directory_of_disk("a")};
  vm_.state.closed = true;
  vm_.files.disks = vm_.state.disks = vm_.state.ports = {"a"};
  vm_.files.attached = {{.id = "a", .name = "data", .bytes = 4096, .leaves = true}};
  change().add_disks()->set_leaving(true);
  disks.reconcile();
  disks.on_disks_claimed({}, {});
  EXPECT_TRUE(sent_to_guard().starts_with("disks "));
  vm_.state.closed = false;
  disks.reconcile();
  EXPECT_EQ(sent_to_guard(), "unplug a\n");
}

TEST_F(hook_fixture, a_newly_attached_disk_is_claimed_and_its_lock_is_passed_to_the_guard) {
  ASSERT_TRUE(environment_.store().start());
  environment_.settings.copied.node = 1;
  disks_hook disks{vm_, guard_, qemu_, snapshots_};
  vm_.plan.vm = 1;
  vm_.plan.argv = {"qemu"};
  vm_.plan.backend = backend_kind::qemu;
  vm_.plan.copied.directories = {vm_.directory_of_disk("a")};
  vm_.state.closed = true;
  vm_.state.disks = {"a"};
  vm_.files.disks = {"a", "b"};
  disks.reconcile();
  ASSERT_EQ(environment_.claims, (std::vector<std::vector<std::string>>{{"b"}}));
  disks.on_disks_claimed({"c"}, {});
  EXPECT_EQ(sent_to_guard(), "") << "the result of a different claim is ignored";
  claimed_disks locks;
  locks->push_back(take_lock(dir_ / "lock").value());
  disks.on_disks_claimed({"b"}, std::move(locks));
  const auto commands = sent_to_guard();
  ASSERT_EQ(commands.rfind("disks ", 0), 0U) << commands;
  const auto all = decode_disks(std::string_view{commands}.substr(6, commands.find('\n') - 6));
  ASSERT_TRUE(all) << all.error().message;
  ASSERT_EQ(all->disks.size(), 2U);
  EXPECT_FALSE(all->disks[0].lock) << "the guard already holds this lock";
  EXPECT_TRUE(all->disks[1].lock);
  const auto kept = decode_plan(read_file(vm_.path(name_of::spec)).value_or(""));
  ASSERT_TRUE(kept);
  EXPECT_EQ(kept->copied.directories.size(), 2U) << "the next supervisor reads the stored plan";
}

TEST_F(hook_fixture, attaching_a_disk_grows_only_that_disk_and_the_others_are_reported_as_smaller) {
  ASSERT_TRUE(environment_.store().start());
  disks_hook disks{vm_, guard_, qemu_, snapshots_};
  vm_.files.disks = {"a", "b"};
  vm_.files.attached = {{.id = "a", .name = "first", .bytes = 4096},
                        {.id = "b", .name = "second", .bytes = 4096}};
  ASSERT_TRUE(environment_.store().open_attached(vm_.files));
  for (auto& disk : vm_.files.attached) disk.bytes = 8192;
  vm_.plan.backend = backend_kind::qemu;
  vm_.plan.copied.directories = {vm_.directory_of_disk("a")};
  vm_.state.closed = true;
  vm_.state.disks = {"a"};
  vm_.state.pid = 77;
  disks.reconcile();
  pb::VmReport_One report;
  disks.add_to_report(report);
  ASSERT_EQ(report.disk_sizes_size(), 2);
  EXPECT_EQ(report.disk_sizes(0).ShortDebugString(),
            R"(name: "first" bytes: 8192 guest_bytes: 4096)");
  EXPECT_EQ(report.disk_sizes(1).guest_bytes(), 8192U);
}

TEST_F(hook_fixture, a_replicated_disk_is_closed_for_its_growth_only_once_its_file_has_grown) {
  environment_.settings.copied.node = 1;
  ASSERT_TRUE(environment_.store().start());
  disks_hook disks{vm_, guard_, qemu_, snapshots_};
  vm_.files.disks = vm_.state.disks = {"a"};
  vm_.files.attached = {{.id = "a", .name = "first", .bytes = 4096}};
  ASSERT_TRUE(environment_.store().open_attached(vm_.files));
  vm_.plan.backend = backend_kind::qemu;
  vm_.plan.copied.directories = {vm_.directory_of_disk("a")};
  const auto grow_to = [&](std::uint64_t bytes) {
    vm_.files.attached[0].bytes = bytes;
    disks.reconcile();
    return sent_to_guard();
  };
  EXPECT_EQ(grow_to(8192), "") << "the guard of an earlier release cannot grow it";
  EXPECT_EQ(vm_.file_size_of("a"), 4096U);
  vm_.state.disk_bytes = {{"a", 4096}};
  EXPECT_EQ(grow_to(std::uint64_t{1} << 63U), "") << "the file system refuses that size";
  for (const std::uint64_t bytes : {8192, 16'384}) {
    EXPECT_EQ(grow_to(bytes), "close\n");
    EXPECT_EQ(vm_.file_size_of("a"), bytes);
    vm_.state.closed = true;
    disks.reconcile();
    disks.on_disks_claimed({}, {});
    EXPECT_EQ(sent_to_guard().rfind("disks ", 0), 0U);
    vm_.state.closed = false;
    vm_.state.disk_bytes["a"] = bytes;
  }
  EXPECT_EQ(grow_to(16'384), "");
  EXPECT_FALSE(disks.is_in_progress());
}

TEST_F(hook_fixture, a_stopped_vm_is_snapshotted_on_a_node_where_it_has_never_run) {
  ASSERT_TRUE(environment_.store().start());
  vm_common moved{environment_, 2, environment_.store().directory_of(vm_id{2})};
  auto wanted = std::make_shared<pb::Vm>();
  wanted->set_id(2);
  wanted->mutable_spec()->set_disk_bytes(4096);
  moved.wanted = wanted;
  moved.files = files_of(*wanted, environment_.cluster());
  snapshots_hook snapshots{moved, guard_, qemu_, agent_, memory_};
  std::optional<snapshot_info> taken;
  const auto take = [&] {
    std::string failure;
    snapshots.handle_request({.done =
                                  [&](auto r) {
                                    if (r) taken = std::move(*r);
                                    if (!r) failure = r.error().message;
                                  }},
                             {});
    return failure;
  };
  EXPECT_EQ(take(), "");
  EXPECT_EQ(take(), "vm 2 already has a snapshot in progress");
  taken.reset();
  auto guard_lock = take_lock(moved.path(name_of::lock));
  EXPECT_EQ(take(), "vm 2 is starting or stopping");
  std::filesystem::remove(moved.path(name_of::lock));
  std::filesystem::create_directory(moved.path(name_of::lock));
  EXPECT_TRUE(take().starts_with("vm 2 cannot be locked: cannot open ")) << take();
}

TEST_F(hook_fixture, a_process_vm_gets_new_limits_immediately_but_never_less_memory) {
  resize_hook size{vm_, qemu_, agent_};
  vm_.plan.argv = {"x"};
  vm_.plan.vm = 1;
  vm_.plan.vcpus = 1;
  vm_.plan.memory_bytes = 64 * limits::MiB;
  auto& wanted = change();
  wanted.set_set_index(5);
  wanted.mutable_spec()->set_vcpus(3);
  wanted.mutable_spec()->set_memory_bytes(32 * limits::MiB);
  size.reconcile();
  const auto kept = decode_plan(read_file(vm_.path(name_of::spec)).value_or(""));
  ASSERT_TRUE(kept);
  EXPECT_EQ(kept->set_index, 5U);
  EXPECT_EQ(kept->vcpus, 3U);
  EXPECT_EQ(kept->memory_bytes, 64 * limits::MiB);
  pb::VmReport_One report;
  size.add_to_report(report);
  EXPECT_EQ(report.runs_as().memory_bytes(), 64 * limits::MiB)
      << "memory shrinks at the next start";
}

TEST(memory_block, has_the_size_that_linux_chooses_for_large_guests) {
  EXPECT_EQ(memory_block_of(4 * limits::GiB), 128 * limits::MiB);
  EXPECT_EQ(memory_block_of(61 * limits::GiB), 128 * limits::MiB);
  EXPECT_EQ(memory_block_of(62 * limits::GiB), 2 * limits::GiB);
  EXPECT_EQ(memory_block_of(65 * limits::GiB), 1 * limits::GiB)
      << "the memory ends at address 67 GiB";
  EXPECT_EQ(memory_block_of(64 * limits::GiB + 256 * limits::MiB), 256 * limits::MiB);
}

TEST_F(hook_fixture, saved_memory_is_used_only_with_disks_that_no_earlier_start_has_used) {
  warm_hook warm{vm_, guard_, qemu_, agent_};
  change().mutable_warm()->set_planned_index(7);
  vm_.files.disks = {"a"};
  EXPECT_TRUE(warm.to_fetch().empty()) << "the cluster records the disk as written";
  vm_.files.bases = {{.disk = "a"}};
  EXPECT_EQ(warm.to_fetch().size(), 2U);
  std::filesystem::create_directories(vm_.directory_of_disk("a"));
  ASSERT_TRUE(write_file(vm_.directory_of_disk("a") + "/data", "", false));
  EXPECT_TRUE(warm.to_fetch().empty());
}

TEST_F(hook_fixture, a_start_cancelled_while_its_disks_are_being_created_does_not_continue) {
  devices_hook devices{vm_, qemu_};
  warm_hook warm{vm_, guard_, qemu_, agent_};
  vm_start start{vm_, guard_, snapshots_, suspension_, devices, warm};
  vm_.files.bases = {{.disk = "a"}};
  start.begin();
  ASSERT_EQ(environment_.disks_to_create.size(), 1U);
  EXPECT_TRUE(start.is_in_progress());
  std::string cancelled;
  environment_.settings.cancel_disks = [&](const std::string& disk) { cancelled += disk; };
  EXPECT_TRUE(start.cancel());
  EXPECT_EQ(cancelled, "a");
  EXPECT_FALSE(start.cancel()) << "the start is already cancelled";
  start.on_disk_progress({.ended = true});
  EXPECT_FALSE(start.is_in_progress());
  EXPECT_EQ(environment_.counted, 0) << "no guard was started";
}

TEST_F(hook_fixture, a_warm_start_waits_for_its_turn_and_leaves_the_queue_if_it_is_cancelled) {
  devices_hook devices{vm_, qemu_};
  warm_hook warm{vm_, guard_, qemu_, agent_};
  vm_start start{vm_, guard_, snapshots_, suspension_, devices, warm};
  auto& planned = *change().mutable_warm();
  planned.set_step(pb::WarmStart::PLANNED);
  planned.set_planned_index(5);
  constexpr std::uint64_t other = 2;
  constexpr std::uint64_t far_future_ms = UINT64_MAX / 2;  // so that the turn cannot time out
  ASSERT_TRUE(environment_.queue.ask(other, far_future_ms));
  start.begin();
  start.on_disk_progress({.ended = true});
  start.on_time();
  EXPECT_TRUE(start.is_in_progress());
  EXPECT_GT(start.deadline(), vm_.now_ms);
  environment_.queue.leave(other);
  EXPECT_EQ(start.deadline(), 0U);
  EXPECT_TRUE(start.cancel());
  EXPECT_TRUE(environment_.queue.ask(other, far_future_ms));
  EXPECT_EQ(environment_.counted, 0) << "no guard was started";
}

}  // namespace
}  // namespace blixard::vm
