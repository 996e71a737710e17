// Tests how a guard freezes its VM when the node's lease expires, and thaws the VM when the lease
// is renewed.
#include <sched.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <csignal>
#include <filesystem>

#include "runtime/base/os/process.hpp"
#include "runtime/guard/process/freezer.hpp"
#include "runtime/guard/shared/lease.hpp"
#include "tests/unit/guard/lone_guard.hpp"

namespace blixard::vm {
namespace {

using namespace test;

constexpr std::uint64_t ms = 1'000'000;
constexpr std::uint64_t short_lease = 2'000 * ms;
constexpr std::uint64_t one_hour = 3'600'000 * ms;
/// A script with a child in a separate session, which a signal to the process group does not reach.
constexpr const char* script_with_detached_child =
    "setsid sleep 1000 & echo child $!; echo up; exec sleep 1000";

/// A child of this process that runs `script`.
class running_child {
 public:
  explicit running_child(const char* script) : pid_(::fork()) {
    if (pid_ != 0) return;
    ::execl("/bin/sh", "sh", "-c", script, nullptr);
    ::_exit(99);
  }
  ~running_child() {
    for (const auto& p : descendants_of(::getpid())) ::kill(p.pid, SIGKILL);
    ::waitpid(pid_, nullptr, 0);
  }
  running_child(const running_child&) = delete;
  running_child& operator=(const running_child&) = delete;

 private:
  pid_t pid_;
};

TEST(freezer, stops_all_descendants_even_without_a_cgroup) {
  const running_child child{"sleep 1000 & setsid sleep 1000 & sleep 0.1; kill -STOP $!; wait"};
  ASSERT_TRUE(eventually([] { return descendants_of(::getpid()).size() == 3; }));
  const auto stopped_count = [] {
    return std::ranges::count(descendants_of(::getpid()), true, &descendant::is_stopped_or_frozen);
  };
  ASSERT_TRUE(eventually([&] { return stopped_count() == 1; }));
  freezer f{::getpid(), {}};
  ASSERT_TRUE(f.freeze());
  EXPECT_EQ(stopped_count(), 3);
  f.thaw();
  EXPECT_TRUE(eventually([&] { return stopped_count() == 1; }))
      << "a process that was already stopped stays stopped";
}

TEST(freezer, a_process_blocked_in_the_kernel_counts_as_stopped_and_stops_when_it_returns) {
  const pid_t blocked = ::fork();
  if (blocked == 0) {
    // Block in the kernel until the child exits, as a process does while it waits for a disk.
    if (::syscall(SYS_clone, CLONE_VFORK | SIGCHLD, 0, 0, 0, 0) == 0) ::pause();
    for (;;) ::pause();
  }
  EXPECT_TRUE(eventually([&] {  // a sanitizer may have added a thread to the process
    return std::ranges::any_of(awake_threads_of(blocked), &awake_thread::is_in_kernel) &&
           children_of(blocked).size() == 1;
  }));
  freezer f{::getpid(), {}};
  EXPECT_TRUE(f.freeze());
  for (const pid_t child : children_of(blocked)) ::kill(child, SIGKILL);
  EXPECT_TRUE(eventually([&] { return awake_threads_of(blocked).empty(); }));
  f.thaw();
  EXPECT_TRUE(eventually([&] { return !awake_threads_of(blocked).empty(); }));
  ::kill(blocked, SIGKILL);
  ::waitpid(blocked, nullptr, 0);
}

class guard_with_lease : public ::testing::Test {
 protected:
  guard_with_lease() : page_(lease_page::open(lease())) {}

  [[nodiscard]] std::string lease() const { return dir_ / "lease"; }
  void extend(std::uint64_t for_ns) { page_->extend(1, boottime_ns() + for_ns); }
  /// Renews a short lease, as a node does, until `holds` returns true. The lease then runs out.
  [[nodiscard]] bool renew_until(const std::function<bool()>& holds) {
    return eventually([&] {
      extend(short_lease);
      return holds();
    });
  }
  [[nodiscard]] std::string directory() const {
    std::filesystem::create_directories(dir_ / "vm");
    return dir_ / "vm";
  }
  [[nodiscard]] launch_plan plan(const std::string& script) const {
    auto out = shell_plan(script);
    out.lease = lease();
    return out;
  }
  static std::uint64_t child_of(const std::string& directory) {
    for (const auto& line : read_tail(directory + "/" + name_of::console, 100))
      if (line.starts_with("child ")) return std::stoull(line.substr(6));
    return 0;
  }

  temp_dir dir_;
  tl::expected<lease_page, error> page_;
};

TEST_F(guard_with_lease, all_vm_processes_are_frozen_without_a_lease_and_resume_with_the_next) {
  extend(short_lease);
  const auto where = directory();
  lone_guard guard{where, plan(script_with_detached_child)};
  ASSERT_TRUE(renew_until([&] { return guard.has_printed("up") && !guard.state().frozen; }));
  const auto vm = guard.state().pid;
  const auto child = child_of(where);
  ASSERT_TRUE(eventually([&] { return is_paused(vm) && is_paused(child); }));
  EXPECT_TRUE(guard.state().frozen);
  EXPECT_TRUE(guard.prints("frozen: this host is cut off from the cluster"));
  extend(one_hour);
  ASSERT_TRUE(eventually([&] { return !is_paused(vm) && !is_paused(child); }));
  EXPECT_TRUE(eventually([&] { return !guard.state().frozen; }));
  guard.send_command("kill");
  EXPECT_EQ(guard.end().by, ended_by::command);
  EXPECT_FALSE(is_alive(child));
}

TEST_F(guard_with_lease, a_vm_paused_by_the_user_stays_paused_and_a_stop_waits_for_the_lease) {
  extend(short_lease);
  lone_guard guard{directory(), plan("trap 'echo bye; exit 0' TERM; echo up; "
                                     "while :; do sleep 0.05; done")};
  ASSERT_TRUE(renew_until([&] { return guard.has_printed("up"); }));
  const auto vm = guard.state().pid;
  guard.send_command("stop");
  ASSERT_TRUE(renew_until([&] { return guard.state().phase == guard_phase::paused; }));
  ASSERT_TRUE(eventually([&] { return guard.state().frozen; }));
  ASSERT_TRUE(renew_until([&] { return !guard.state().frozen; }));
  EXPECT_TRUE(is_paused(vm));
  ASSERT_TRUE(eventually([&] { return !page_->valid_at(boottime_ns()); }));
  guard.send_command("term");
  guard.send_command("cont");
  ASSERT_TRUE(eventually([&] { return guard.state().phase == guard_phase::running; }));
  EXPECT_TRUE(is_paused(vm)) << "no command resumes the VM without a lease";
  extend(one_hour);
  EXPECT_EQ(guard.end().exit_code, 0);
  EXPECT_TRUE(guard.prints("bye"));
}

TEST_F(guard_with_lease, a_frozen_vm_is_killed_if_it_can_never_resume) {
  const std::vector<std::pair<std::string, std::function<void(lone_guard&)>>> rows{
      {"the-host-shuts-down", [](lone_guard& g) { g.signal(SIGTERM); }},
      {"the-node-has-left-the-cluster", [this](lone_guard&) { page_->abandon(); }},
      {"its-files-are-deleted", [this](lone_guard&) {
         std::filesystem::remove((dir_ / "its-files-are-deleted") + "/" + name_of::spec);
       }}};
  for (const auto& [what, trigger] : rows) {
    page_ = lease_page::open(lease());
    extend(short_lease);
    std::filesystem::create_directories(dir_ / what);
    lone_guard guard{dir_ / what, plan("echo up; exec sleep 1000")};
    ASSERT_TRUE(renew_until([&] { return guard.has_printed("up"); })) << what;
    ASSERT_TRUE(guard.prints("frozen: ")) << what;
    trigger(guard);
    const auto end = guard.end();
    EXPECT_EQ(end.by, ended_by::lease) << what;
    EXPECT_EQ(end.signal, SIGKILL) << what;
    EXPECT_FALSE(end.frozen) << what;
  }
}

}  // namespace
}  // namespace blixard::vm
