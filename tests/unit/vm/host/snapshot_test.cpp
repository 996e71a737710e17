// Tests disk snapshots of running guests. The tests simulate QEMU and the guest agent.
#include <gtest/gtest.h>
#include <sys/socket.h>

#include <algorithm>
#include <array>
#include <nlohmann/json.hpp>
#include <string>
#include <vector>

#include "runtime/guard/shared/record.hpp"
#include "runtime/vm/host/snapshot.hpp"
#include "tests/unit/vm/support.hpp"

namespace blixard::vm {
namespace {

using nlohmann::json;

/// A fake QEMU that replies immediately and records the order of events.
struct scripted_qemu {
  std::vector<std::string> events;
  std::vector<std::string> drives{"scratch", "attached2"};
  std::string failing_command;  // the command that fails
  std::string nodes = "[]";     // the existing block nodes, as JSON
  int removed = 0;
  bool has_agent = false;
  bool paused = false;
  bool copied = true;

  void execute(const std::string& command, const std::string& arguments,
               const qmp_client::answer_handler& done) {
    if (command == failing_command)
      return done(tl::unexpected(make_error(errc::invalid_argument, command + " is refused")));
    done(answer(command, json::parse(arguments, nullptr, false)));
  }
  std::string answer(const std::string& command, const json& a) {
    if (command == "query-named-block-nodes") return nodes;
    if (command == "query-chardev")
      return json::array({{{"label", "agent"}, {"frontend-open", has_agent}}}).dump();
    if (command == "query-status") return json{{"status", paused ? "paused" : "running"}}.dump();
    if (command == "query-jobs") {
      json all = json::array();
      for (std::size_t i = 0; i < drives.size(); ++i)
        all.push_back({{"id", "snapshot-copy-" + std::to_string(i)},
                       {"status", copied ? "concluded" : "running"}});
      return all.dump();
    }
    if (command == "blockdev-del") ++removed;
    if (command == "qom-get") return json(drive_of(a)).dump();
    if (command == "qom-set") {
      drive_of(a) = a["value"];
      events.push_back("connected to " + drive_of(a));
    }
    return "{}";
  }
  std::string& drive_of(const json& a) { return drives.at(a["path"] == "/disk/1" ? 1 : 0); }
};

/// A fake guest agent. If `answers` is false, it replies only to guest-sync.
struct fake_agent {
  unique_fd listener;
  unique_fd client;
  std::vector<std::string>& events;
  bool answers = true;

  fake_agent(const std::string& directory, std::vector<std::string>& log)
      : listener(std::move(*listen_unix(directory, name_of::agent))), events(log) {}
  void work() {
    if (!client) client = unique_fd{::accept4(listener.get(), nullptr, nullptr, SOCK_NONBLOCK)};
    std::array<char, 4096> block{};
    const auto n = ::recv(client.get(), block.data(), block.size(), MSG_DONTWAIT);
    if (n == 0) client.reset();
    if (n <= 0) return;
    std::string_view text{block.data(), static_cast<std::size_t>(n)};
    if (text.starts_with('\xff')) text.remove_prefix(1);
    for (std::size_t at = 0, end = 0; (end = text.find('\n', at)) != text.npos; at = end + 1) {
      const auto request = json::parse(text.substr(at, end - at));
      json reply{{"return", 2}};
      if (request["execute"] == "guest-sync")
        reply["return"] = request["arguments"]["id"];
      else
        events.push_back(request["execute"]);
      const auto line = reply.dump() + "\n";
      if (answers || request["execute"] == "guest-sync")
        ::send(client.get(), line.data(), line.size(), MSG_NOSIGNAL);
    }
  }
};

struct snapshots : ::testing::Test {
  test::temp_dir dir;
  scripted_qemu qemu;
  std::uint64_t now_ms = 1000;
  std::optional<tl::expected<snapshot_info, error>> result;
  bool should_continue = true;
  guest_agent channel{dir.path(), [](int) {}};

  std::unique_ptr<disk_snapshot> make(std::size_t disks) {
    qemu.drives.resize(disks);
    std::vector<disk_snapshot::place> places;
    for (std::size_t i = 0; i < disks; ++i)
      places.push_back({qemu.drives[i], "/disk/" + std::to_string(i)});
    return std::make_unique<disk_snapshot>(
        std::move(places),
        disk_snapshot::guest{
            [this](const char* command, const std::string& a,
                   const qmp_client::answer_handler& done) { qemu.execute(command, a, done); },
            [this](bool offline_locks) {
              qemu.paused = offline_locks;
              qemu.events.emplace_back(offline_locks ? "stop" : "cont");
            },
            [this] { return now_ms; }, &channel});
  }
  void start(disk_snapshot& s) {
    snapshot_info info{.vm = 1, .disks = {}, .frozen = false, .offline_locks = nullptr};
    for (std::size_t i = 0; i < qemu.drives.size(); ++i) info.disks.push_back({"", 4096, ""});
    s.start({.tenant = "default",
             .vm = "web",
             .target = dir / "target",
             .saved = dir / "saved",
             .progress = [this](std::uint64_t, std::uint64_t) { return should_continue; },
             .done = [this](auto r) { result = std::move(r); }},
            std::move(info));
  }
  /// Runs the snapshot until it finishes, for at most one minute of simulated time.
  void run(disk_snapshot& s, fake_agent* agent = nullptr) {
    for (const auto until = now_ms + 60'000; s.deadline() && now_ms < until; now_ms += 5) {
      s.tick(now_ms);
      channel.work(now_ms);
      if (agent != nullptr) agent->work();
    }
  }
};

using strings = std::vector<std::string>;

TEST_F(snapshots, of_one_disk_do_not_pause_the_guest) {
  const auto s = make(1);
  start(*s);
  run(*s);
  ASSERT_TRUE(result && *result);
  EXPECT_EQ(qemu.events, (strings{"connected to snapshot-filter-0", "connected to scratch"}));
  EXPECT_EQ((*result)->disks[0].file, dir / "target-0");
  EXPECT_FALSE(std::filesystem::exists(dir / "saved-0"));
}

TEST_F(snapshots, of_several_disks_capture_the_same_point_in_time) {
  const auto s = make(2);
  start(*s);
  run(*s);
  ASSERT_TRUE(result && *result);
  EXPECT_EQ(qemu.events,
            (strings{"stop", "connected to snapshot-filter-0", "connected to snapshot-filter-1",
                     "cont", "connected to scratch", "connected to attached2"}));
}

TEST_F(snapshots, are_taken_while_the_agent_has_frozen_the_file_systems) {
  qemu.has_agent = true;
  fake_agent agent{dir.path(), qemu.events};
  const auto s = make(1);
  start(*s);
  run(*s, &agent);
  ASSERT_TRUE(result && *result);
  EXPECT_TRUE((*result)->frozen);
  // The thaw reaches the agent asynchronously, so its order relative to this event is not fixed.
  EXPECT_EQ(std::erase(qemu.events, "connected to scratch"), 1U);
  EXPECT_EQ(qemu.events, (strings{"guest-fsfreeze-freeze", "connected to snapshot-filter-0",
                                  "guest-fsfreeze-thaw"}));
}

TEST_F(snapshots, do_not_wait_for_an_unresponsive_agent_but_still_thaw_the_guest) {
  qemu.has_agent = true;
  fake_agent agent{dir.path(), qemu.events};
  agent.answers = false;
  const auto s = make(1);
  start(*s);
  while (!result && now_ms < 60'000) {
    s->tick(now_ms += 5);
    channel.work(now_ms);
    agent.work();
  }
  ASSERT_TRUE(result && *result);
  EXPECT_FALSE((*result)->frozen);
  EXPECT_LT(now_ms, 1000 + agent_request{}.within_ms + 1000);
  EXPECT_TRUE(s->deadline()) << "the guest still has to be thawed";
  agent.answers = true;
  run(*s, &agent);
  EXPECT_FALSE(s->deadline());
  EXPECT_EQ(qemu.events.back(), "guest-fsfreeze-thaw");
}

TEST_F(snapshots, leave_nothing_behind_when_a_step_fails) {
  qemu.failing_command = "blockdev-backup";
  const auto s = make(2);
  start(*s);
  run(*s);
  ASSERT_TRUE(result && !*result);
  EXPECT_EQ(qemu.drives, (strings{"scratch", "attached2"}));
  EXPECT_FALSE(qemu.paused);
  EXPECT_TRUE(std::filesystem::is_empty(dir.path()));
}

TEST_F(snapshots, are_aborted_when_there_is_no_space) {
  qemu.copied = false;
  const auto s = make(1);
  start(*s);
  should_continue = false;
  run(*s);
  ASSERT_TRUE(result && !*result);
  EXPECT_EQ(qemu.drives[0], "scratch");
  EXPECT_TRUE(std::filesystem::is_empty(dir.path()));
}

TEST_F(snapshots, left_over_from_an_earlier_node_process_are_removed) {
  const auto nothing = make(1);
  nothing->clear();
  EXPECT_FALSE(nothing->deadline());
  EXPECT_EQ(qemu.events, strings{}) << "no snapshot was left over";
  qemu.nodes = R"([{"node-name":"snapshot-filter-0"}])";
  const auto s = make(1);
  qemu.drives[0] = "snapshot-filter-0";
  s->clear();
  run(*s);
  EXPECT_EQ(qemu.drives[0], "scratch");
  qemu.nodes = R"([{"node-name":"snapshot-saved-0"}])";  // interrupted during setup
  qemu.removed = 0;
  s->clear();
  EXPECT_GT(qemu.removed, 0);
}

}  // namespace
}  // namespace blixard::vm
