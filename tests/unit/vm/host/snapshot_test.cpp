// Tests disk snapshots of running guests. The tests simulate QEMU and the guest agent.
#include <endian.h>
#include <fcntl.h>
#include <gtest/gtest.h>
#include <poll.h>
#include <sys/socket.h>
#include <sys/stat.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <cstring>
#include <nlohmann/json.hpp>
#include <string>
#include <thread>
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
  bool exports = false;  // the NBD server is running

  void execute(const std::string& command, const std::string& arguments,
               const qmp_client::answer_handler& done) {
    if (command == failing_command)
      return done(tl::unexpected(make_error(errc::invalid_argument, command + " is refused")));
    done(answer(command, json::parse(arguments, nullptr, false)));
  }
  std::string answer(const std::string& command, const json& a) {
    if (command == "query-version") return R"({"qemu":{"major":7,"minor":2,"micro":22}})";
    if (command == "query-named-block-nodes") return nodes;
    if (command == "query-chardev")
      return json::array({{{"label", "agent"}, {"frontend-open", has_agent}}}).dump();
    if (command == "query-status") return json{{"status", paused ? "paused" : "running"}}.dump();
    if (command.starts_with("nbd-server-")) exports = command == "nbd-server-start";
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

/// QEMU's NBD server. Every view consists of the letter v, so a copy shows what it has read. Like
/// QEMU 7.2, it answers a read of several clusters with other data, and reorders its replies.
class fake_views {
 public:
  explicit fake_views(const std::string& directory)
      : listener_(std::move(*listen_unix(directory, disk_snapshot::socket_name))),
        thread_([this](const std::stop_token& stop) {
          for (pollfd pending{listener_.get(), POLLIN, 0}; !stop.stop_requested();)
            if (::poll(&pending, 1, 10) == 1 && answers)
              serve(unique_fd{::accept(listener_.get(), nullptr, nullptr)});
        }) {}

  std::atomic<bool> answers{true};
  std::atomic<bool> is_broken{false};  // every read fails

 private:
  void serve(const unique_fd& client) const {
    const auto send = [&](const std::string& bytes) {
      ::send(client.get(), bytes.data(), bytes.size(), MSG_NOSIGNAL);
    };
    std::array<char, 64> in{};
    send(std::string(18, 'g'));
    if (::recv(client.get(), in.data(), in.size(), 0) <= 0) return;
    send(std::string(10, 's'));
    for (std::string replies; ::recv(client.get(), in.data(), 28, MSG_WAITALL) == 28;) {
      std::uint32_t length = 0;
      std::memcpy(&length, &in[24], sizeof length);
      length = be32toh(length);
      auto reply = "\x67\x44\x66\x98" + std::string(4, '\0') + std::string(&in[8], 8);
      reply[7] = is_broken ? 1 : 0;
      if (!is_broken) reply.append(length, length > 64 * limits::KiB ? 'n' : 'v');
      if (!is_broken) reply.back() = in[21];  // the number of the cluster
      replies.insert(0, reply);
      if (pollfd more{client.get(), POLLIN, 0}; ::poll(&more, 1, 0) == 0)
        send(std::exchange(replies, {}));
    }
  }
  unique_fd listener_;
  std::jthread thread_;
};

void write_byte(const std::string& path, std::uint64_t offset) {
  const unique_fd fd{::open(path.c_str(), O_WRONLY | O_CREAT | O_CLOEXEC, 0600)};
  ASSERT_EQ(::pwrite(fd.get(), "x", 1, static_cast<off_t>(offset)), 1);
}

char byte_at(const std::string& path, std::uint64_t offset) {
  const unique_fd fd{::open(path.c_str(), O_RDONLY | O_CLOEXEC)};
  char out = '?';
  EXPECT_EQ(::pread(fd.get(), &out, 1, static_cast<off_t>(offset)), 1);
  return out;
}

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
  test::temp_dir vm_dir;
  fake_views views{vm_dir.path()};
  std::uint64_t disk_bytes = 4096;
  scripted_qemu qemu;
  std::uint64_t now_ms = 1000;
  std::optional<tl::expected<snapshot_info, error>> result;
  bool should_continue = true;
  std::optional<mark_step> marking;  // what the relay answers; unset if the VM has none
  std::uint64_t resumes = 0;
  bool is_paused_by_user = false;
  bool is_pausing = false;
  std::string resumed_at;  // the command before which the guest is resumed
  guest_agent channel{dir.path(), [](int) {}};

  std::unique_ptr<disk_snapshot> make(std::size_t disks) {
    qemu.drives.resize(disks);
    std::vector<disk_snapshot::place> places;
    for (std::size_t i = 0; i < disks; ++i)
      places.push_back({qemu.drives[i], "/disk/" + std::to_string(i)});
    disk_snapshot::guest guest{
        [this](const file_command& what, const qmp_client::answer_handler& done) {
          if (resumed_at == what.command) ++resumes;
          qemu.execute(what.command, what.arguments, done);
        },
        [this](bool pause) {
          qemu.paused = pause;
          qemu.events.emplace_back(pause ? "stop" : "cont");
        },
        [this] { return now_ms; },
        &channel,
        {},
        vm_dir.path()};
    if (marking) {
      guest.keep_mark = [this] { qemu.events.emplace_back("mark"); };
      guest.marking = [this] { return marking; };
    }
    guest.resumes = [this] { return resumes; };
    guest.is_pausing = [this] { return is_pausing; };
    if (is_paused_by_user) guest.pause_guest = nullptr;
    return std::make_unique<disk_snapshot>(std::move(places), std::move(guest));
  }
  void start(disk_snapshot& s) {
    snapshot_info info{{.vm = 1}};
    write_byte(vm_dir / "data", 0);
    info.view.disks.resize(qemu.drives.size(), {.bytes = disk_bytes, .file = vm_dir / "data"});
    s.start({.tenant = "default",
             .vm = "web",
             .target = dir / "target",
             .saved = dir / "saved",
             .should_continue = [this] { return should_continue; },
             .done = [this](auto r) { result = std::move(r); },
             .mark = {.mark = 7},
             .freeze_ms = freeze_ms},
            std::move(info));
  }
  /// Runs the snapshot until `is_reached`, for at most two minutes of simulated time.
  void run_until(disk_snapshot& s, fake_agent* agent, const std::function<bool()>& is_reached) {
    for (const auto until = now_ms + 120'000; !is_reached() && now_ms < until; now_ms += 5) {
      s.tick(now_ms);
      channel.work(now_ms);
      if (agent != nullptr) agent->work();
    }
  }
  void run_until_result(disk_snapshot& s, fake_agent* agent = nullptr) {
    run_until(s, agent, [this] { return result.has_value(); });
  }
  /// Releases the view as soon as there is one, and runs the snapshot until it finishes.
  void run(disk_snapshot& s, fake_agent* agent = nullptr) {
    run_until(s, agent, [&] {
      if (result && *result) (*result)->view.lease.reset();
      return !s.deadline();
    });
  }
  tl::expected<bool, error> copy() {
    return disks::disk_view::open(
               (*result)->view.disks[0],
               [this] { return should_continue || !std::exchange(has_asked, true); })
        .and_then([&](disks::disk_view view) {
          return view.copy_to(vm_dir / "copy", [](auto, auto) {});
        });
  }

  static constexpr std::uint64_t freeze_ms = 20'000;
  bool has_asked = false;  // a copy is cancelled only after it has begun
};

using strings = std::vector<std::string>;

TEST_F(snapshots, of_one_disk_do_not_pause_the_guest) {
  const auto s = make(1);
  start(*s);
  run(*s);
  ASSERT_TRUE(result && *result);
  EXPECT_EQ(qemu.events, (strings{"connected to snapshot-filter-0", "connected to scratch"}));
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
  EXPECT_TRUE((*result)->view.is_frozen);
  // The thaw reaches the agent asynchronously, so its order relative to this event is not fixed.
  EXPECT_EQ(std::erase(qemu.events, "connected to scratch"), 1U);
  EXPECT_EQ(qemu.events, (strings{"guest-fsfreeze-freeze", "connected to snapshot-filter-0",
                                  "guest-fsfreeze-thaw"}));
}

TEST_F(snapshots, do_not_freeze_a_guest_that_is_about_to_be_paused) {
  qemu.has_agent = is_pausing = true;
  fake_agent agent{dir.path(), qemu.events};
  const auto s = make(1);
  start(*s);
  run(*s, &agent);
  ASSERT_TRUE(result && *result);
  EXPECT_FALSE((*result)->view.is_frozen);
  EXPECT_EQ(qemu.events, (strings{"connected to snapshot-filter-0", "connected to scratch"}));
}

TEST_F(snapshots, do_not_wait_for_an_unresponsive_agent_but_still_thaw_the_guest) {
  qemu.has_agent = true;
  fake_agent agent{dir.path(), qemu.events};
  agent.answers = false;
  const auto s = make(1);
  start(*s);
  run_until_result(*s, &agent);
  ASSERT_TRUE(result && *result);
  EXPECT_FALSE((*result)->view.is_frozen);
  EXPECT_GT(now_ms, 1000 + freeze_ms);
  EXPECT_LT(now_ms, 1000 + freeze_ms + 1000);
  (*result)->view.lease.reset();
  run_until(*s, &agent, [this] { return !qemu.exports; });
  EXPECT_TRUE(s->deadline()) << "the guest still has to be thawed";
  agent.answers = true;
  run(*s, &agent);
  EXPECT_FALSE(s->deadline());
  EXPECT_EQ(qemu.events.back(), "guest-fsfreeze-thaw");
}

TEST_F(snapshots, leave_nothing_behind_when_a_step_fails) {
  qemu.failing_command = "block-export-add";
  const auto s = make(2);
  start(*s);
  run(*s);
  ASSERT_TRUE(result && !*result);
  EXPECT_EQ(qemu.drives, (strings{"scratch", "attached2"}));
  EXPECT_FALSE(qemu.paused);
  EXPECT_TRUE(std::filesystem::is_empty(dir.path()));
}

TEST_F(snapshots, can_be_cancelled_while_the_guest_is_freezing) {
  qemu.has_agent = true;
  fake_agent agent{dir.path(), qemu.events};
  agent.answers = false;
  const auto s = make(1);
  start(*s);
  should_continue = false;
  run_until_result(*s, &agent);
  ASSERT_TRUE(result && !*result);
  EXPECT_EQ(result->error().code, errc::cancelled);
  EXPECT_LT(now_ms, 1000 + freeze_ms);
}

TEST_F(snapshots, set_their_mark_in_the_same_pause_as_the_filter) {
  marking = mark_step::saved;
  const auto s = make(1);
  start(*s);
  run(*s);
  ASSERT_TRUE(result && *result);
  EXPECT_EQ((*result)->view.disks[0].mark, 7U);
  EXPECT_EQ(qemu.events, (strings{"stop", "mark", "connected to snapshot-filter-0", "cont",
                                  "connected to scratch"}));
}

TEST_F(snapshots, have_no_mark_unless_the_relay_has_saved_it) {
  for (const auto step : {mark_step::refused, mark_step::set}) {
    marking = step;
    result.reset();
    const auto s = make(1);
    start(*s);
    run(*s);
    ASSERT_TRUE(result && *result);
    EXPECT_EQ((*result)->view.disks[0].mark, 0U);
  }
}

TEST_F(snapshots, fail_if_the_guest_has_run_between_the_mark_and_the_filter) {
  marking = mark_step::saved;
  const auto s = make(1);
  start(*s);
  ++resumes;
  run(*s);
  ASSERT_TRUE(result && !*result);
  EXPECT_FALSE(qemu.paused);
}

TEST_F(snapshots, of_several_disks_fail_if_their_paused_guest_is_resumed) {
  is_paused_by_user = true;
  resumed_at = "blockdev-add";
  for (const std::size_t disks : {1U, 2U}) {
    result.reset();
    const auto s = make(disks);
    start(*s);
    run(*s);
    ASSERT_TRUE(result);
    EXPECT_EQ(result->has_value(), disks == 1) << "one disk is taken in one instant";
  }
}

TEST_F(snapshots, last_as_long_as_their_lease_unless_it_may_be_revoked) {
  const auto s = make(1);
  start(*s);
  run_until(*s, nullptr, [] { return false; });
  s->revoke();
  EXPECT_TRUE(qemu.exports);
  const auto lease = (*result)->view.lease;
  lease->is_revocable = true;
  s->revoke();
  EXPECT_TRUE(lease->is_revoked);
  EXPECT_FALSE(qemu.exports);
  EXPECT_TRUE(std::filesystem::is_empty(dir.path()));
}

TEST_F(snapshots, a_copy_can_be_cancelled_while_qemu_does_not_answer) {
  views.answers = false;
  const auto s = make(1);
  start(*s);
  run_until_result(*s);
  should_continue = false;
  EXPECT_EQ(copy().error().code, errc::cancelled);
}

TEST_F(snapshots, read_only_the_extents_that_hold_data_or_that_the_guest_has_freed_since) {
  disk_bytes = 1024 * limits::GiB;
  write_byte(vm_dir / "data", 700 * limits::GiB);
  const auto s = make(1);
  start(*s);
  run_until_result(*s);
  write_byte(dir / "saved-0", 300 * limits::GiB);
  ASSERT_TRUE(copy());
  const auto file = vm_dir / "copy";
  for (const std::uint64_t gib : {0, 300, 700}) EXPECT_EQ(byte_at(file, gib * limits::GiB), 'v');
  EXPECT_EQ(byte_at(file, 500 * limits::GiB), '\0');
  struct stat info {};
  ASSERT_EQ(::stat(file.c_str(), &info), 0);
  EXPECT_EQ(static_cast<std::uint64_t>(info.st_size), disk_bytes);
  EXPECT_LT(info.st_blocks * 512, 1 << 20);
}

TEST_F(snapshots, read_each_cluster_separately_and_put_every_reply_in_its_place) {
  constexpr std::uint64_t cluster = 64 * limits::KiB;
  disk_bytes = 20 * cluster + 512;
  for (std::uint64_t at = 0; at < disk_bytes; at += cluster) write_byte(vm_dir / "data", at);
  const auto s = make(1);
  start(*s);
  run_until_result(*s);
  EXPECT_EQ((*result)->view.qemu_version, "7.2.22");
  ASSERT_TRUE(copy());
  for (std::uint64_t at = 0; at < disk_bytes; at += cluster) {
    EXPECT_EQ(byte_at(vm_dir / "copy", at), 'v');
    EXPECT_EQ(byte_at(vm_dir / "copy", std::min(at + cluster, disk_bytes) - 1),
              static_cast<char>(at / cluster));
  }
}

TEST_F(snapshots, a_copy_fails_if_qemu_cannot_read_the_old_data) {
  views.is_broken = true;
  const auto s = make(1);
  start(*s);
  run_until_result(*s);
  EXPECT_EQ(copy().error().code, errc::internal);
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
}

TEST_F(snapshots, left_over_nodes_are_removed_repeatedly_up_to_a_limit) {
  qemu.nodes = R"([{"node-name":"snapshot-saved-0"}])";  // and QEMU never lets go of it
  const auto s = make(1);
  s->clear();
  const auto per_attempt = qemu.removed;
  EXPECT_GT(per_attempt, 0);
  run(*s);
  EXPECT_FALSE(s->deadline());
  EXPECT_EQ(qemu.removed, per_attempt * disk_snapshot::clear_attempts_max);
}

}  // namespace
}  // namespace blixard::vm
