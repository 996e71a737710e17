// Tests the node's agent together with the script that root runs, in a directory that stands for
// the host.
#include "runtime/maintenance/host_agent.hpp"

#include <gtest/gtest.h>
#include <unistd.h>

#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <optional>
#include <string>
#include <thread>

namespace blixard::maintenance {
namespace {

namespace fs = std::filesystem;

struct maintained_host : ::testing::Test {
  const fs::path root = fs::temp_directory_path() / ("maintenance-" + std::to_string(::getpid()));
  const fs::path requests = root / "var/lib/blixard-maintenance/requests";
  std::optional<host_agent> agent;
  pb::Maintenance running;
  std::uint64_t now_ns = 0;

  void SetUp() override {
    fs::create_directories(requests);
    fs::create_directories(root / "run");
    write("proc/sys/kernel/random/boot_id", "first");
    write("bin/systemctl", "#!/bin/sh\necho \"$@\" >>" + (root / "systemctl").string());
    set_hook("true");
    restart_node();
    running.add_nodes(1);
    begin(pb::Maintenance::RUNNING_HOOK);
  }
  void TearDown() override {
    agent.reset();
    fs::remove_all(root);
  }
  void write(const std::string& name, const std::string& text) const {
    fs::create_directories((root / name).parent_path());
    std::ofstream{root / name} << text << '\n';
    fs::permissions(root / name, fs::perms::owner_all);
  }
  [[nodiscard]] std::string read(const std::string& name) const {
    std::string out;
    std::getline(std::ifstream{root / name}, out, '\0');
    return out;
  }
  void set_hook(const std::string& command) const {
    write("etc/blixard/maintenance-hook",
          "#!/bin/sh\ncd " + root.string() + "\necho ran >>hook\n" + command);
  }
  void restart_node() { agent.emplace(node_id{1}, cluster_id{7}, root); }
  void begin(pb::Maintenance::Step step) {
    running.set_step(step);
    running.set_step_index(running.step_index() + 1);
  }
  void run_script() const {
    const auto command = "PATH=" + root.string() +
                         "/bin:$PATH BLIXARD_MAINTENANCE_ROOT=" + root.string() +
                         " " MAINTAIN_SCRIPT;
    // NOLINTNEXTLINE(cert-env33-c): the script is under test
    ASSERT_EQ(std::system(command.c_str()), 0);
  }
  /// Ticks until the agent reports, or until a request exists (if `until_requested`).
  pb::MaintenanceUpdate tick(bool until_requested = false) {
    while (!until_requested ||
           !(fs::exists(requests / "hook") || fs::exists(requests / "reboot"))) {
      if (auto update = agent->tick(&running, now_ns += 1'000'000)) return *update;
      std::this_thread::yield();
    }
    restart_node();  // also waits for the agent's thread
    return {};
  }
  pb::MaintenanceUpdate run_hook() {
    tick(true);
    run_script();
    return tick();
  }
};

TEST_F(maintained_host, the_hook_runs_once_even_if_the_node_restarts) {
  EXPECT_EQ(run_hook().host(), pb::Maintenance::HOOK_SUCCEEDED);
  write("var/lib/blixard-maintenance/requests/hook", "7-1");
  run_script();
  EXPECT_EQ(read("hook"), "ran\n");
}

TEST_F(maintained_host, the_exit_code_of_a_failed_hook_is_reported) {
  set_hook("touch run/reboot-required; exit 100");
  const auto failure = run_hook().failure();
  EXPECT_EQ(failure.code(), pb::Why::HOOK_FAILED);
  EXPECT_EQ(failure.n(1), 100U);
}

TEST_F(maintained_host, it_reboots_once_and_only_if_the_hook_has_asked) {
  const auto request_reboot = [this] {
    write("var/lib/blixard-maintenance/requests/reboot", "");
    run_script();
  };
  run_hook();
  request_reboot();
  EXPECT_EQ(read("systemctl"), "");
  set_hook("touch run/reboot-required");
  begin(pb::Maintenance::RUNNING_HOOK);
  EXPECT_EQ(run_hook().host(), pb::Maintenance::NEEDS_REBOOT);
  EXPECT_EQ(read("systemctl"), "") << "the cluster checks again before the reboot";
  begin(pb::Maintenance::REBOOTING);
  tick(true);
  run_script();
  write("proc/sys/kernel/random/boot_id", "second");
  EXPECT_EQ(tick().host(), pb::Maintenance::REBOOTED);
  request_reboot();
  EXPECT_EQ(read("systemctl"), "reboot\n");
}

TEST_F(maintained_host, a_crash_during_the_hook_is_a_failure) {
  write("var/lib/blixard-maintenance/status", "7-1 running earlier");
  EXPECT_EQ(tick().failure().code(), pb::Why::HOOK_INTERRUPTED);
}

TEST_F(maintained_host, a_request_that_nothing_serves_fails_and_is_withdrawn) {
  EXPECT_EQ(tick().failure().code(), pb::Why::HOOK_NOT_STARTED);
  EXPECT_GE(now_ns, host_agent::start_timeout_ns);
  EXPECT_FALSE(agent->tick(nullptr, now_ns));
  restart_node();
  EXPECT_TRUE(fs::is_empty(requests));
}

TEST_F(maintained_host, a_request_that_is_a_link_or_has_no_id_runs_nothing) {
  write("secret", "12345");
  fs::create_symlink(root / "secret", requests / "hook");
  run_script();
  write("var/lib/blixard-maintenance/requests/hook", "$(reboot)");
  run_script();
  EXPECT_EQ(read("hook"), "");
  EXPECT_TRUE(fs::is_empty(requests));
}

TEST_F(maintained_host, only_an_executable_file_is_a_hook) {
  const auto has_hook_at = [&](std::uint64_t ms) {
    (void)agent->tick(nullptr, ms * 1'000'000);
    return agent->has_hook();
  };
  EXPECT_TRUE(has_hook_at(0));
  fs::permissions(root / "etc/blixard/maintenance-hook", fs::perms::owner_read);
  for (int tries = 0; tries < 10'000 && has_hook_at(1'000); ++tries) ::usleep(1000);
  EXPECT_FALSE(agent->has_hook());
}

}  // namespace
}  // namespace blixard::maintenance
