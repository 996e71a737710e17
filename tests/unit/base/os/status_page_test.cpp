// Tests the shared-memory status page. Readers in the same or another process must see what was
// written and never a torn value, even while the writer is blocked and across a restart.
#include "runtime/base/os/status_page.hpp"

#include <fcntl.h>
#include <gtest/gtest.h>
#include <poll.h>
#include <sys/wait.h>
#include <unistd.h>

#include <atomic>
#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <string>
#include <thread>
#include <vector>

namespace blixard {
namespace {

// Enough writes that a reader without the sequence check fails every time (found by experiment;
// 300,000 were too few). ThreadSanitizer looks for races rather than torn reads, so it needs fewer.
#if defined(__SANITIZE_THREAD__)
constexpr std::uint64_t writes = 50'000;
#elif defined(__has_feature)
#if __has_feature(thread_sanitizer)
constexpr std::uint64_t writes = 50'000;
#else
constexpr std::uint64_t writes = 5'000'000;
#endif
#else
constexpr std::uint64_t writes = 5'000'000;
#endif

/// Returns a value with every field derived from `n`, so that torn reads can be detected.
raft_status raft_of(std::uint64_t n) {
  raft_status out;
  out.term = term{n};
  out.leader = node_id{n};
  out.commit = log_index{n};
  out.last = log_index{n};
  out.role = static_cast<status_role>(n % 4);
  out.cluster_size = n;
  out.leader_contact_ns = n;
  return out;
}
state_status state_of(std::uint64_t n) {
  state_status out;
  out.applied = log_index{n};
  out.keys = n;
  out.vms.fill(static_cast<std::uint32_t>(n));
  out.initialized = n > 0 ? 1 : 0;
  return out;
}
bool is_consistent(const raft_status& v) { return v == raft_of(v.commit.value()); }
bool is_consistent(const state_status& v) { return v == state_of(v.applied.value()); }

/// Runs `child` in a new process, which exits with its return value. Returns the PID. Call this
/// only while the test process is single-threaded.
template <class F>
pid_t fork_running(F&& child) {
  const pid_t pid = ::fork();
  if (pid == 0) ::_exit(child());
  return pid;
}
int exit_code_of(pid_t pid) {
  int status = 0;
  while (::waitpid(pid, &status, 0) < 0 && errno == EINTR) {
  }
  return WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
}

struct published_file : ::testing::Test {
  std::string directory = [] {
    const char* base = std::getenv("TMPDIR");
    std::string pattern = std::string(base != nullptr ? base : "/tmp") + "/published.XXXXXX";
    EXPECT_NE(::mkdtemp(pattern.data()), nullptr);
    return pattern;
  }();
  std::string path = directory + "/status";
  ~published_file() override { std::filesystem::remove_all(directory); }
};

TEST(status_page, starts_with_default_values) {
  const status_page page;
  EXPECT_EQ(page.raft(), raft_status{});
  EXPECT_EQ(page.state(), state_status{});
  EXPECT_FALSE(page.is_leader());
  EXPECT_FALSE(page.initialized());
  EXPECT_EQ(page.leader(), node_id{0});
}

TEST(status_page, groups_are_read_as_written) {
  status_page page;
  page.set_raft(raft_of(7));
  page.set_state(state_of(6));
  const auto all = page.read();
  EXPECT_EQ(all.raft, raft_of(7));
  EXPECT_EQ(all.state, state_of(6));
}

TEST(status_page, counts_the_groups_it_wrote) {
  status_page page;
  EXPECT_EQ(page.writes(), 0U);
  page.set_raft(raft_of(7));
  page.set_state(state_of(6));
  page.set_raft(raft_of(8));
  EXPECT_EQ(page.writes(), 3U);
  EXPECT_EQ(page.rereads(), 0U) << "no read overlapped a write";
}

TEST(status_page, flags_follow_the_groups) {
  status_page page;
  raft_status raft;
  raft.role = status_role::leader;
  raft.leader = node_id{3};
  raft.term = term{9};
  raft.cluster_size = 5;
  page.set_raft(raft);
  EXPECT_TRUE(page.is_leader());
  EXPECT_EQ(page.leader(), node_id{3});
  EXPECT_EQ(page.term(), term{9});
  EXPECT_EQ(page.cluster_size(), 5U);
  EXPECT_FALSE(page.initialized());
  page.set_state(state_of(1));
  EXPECT_TRUE(page.initialized());
  raft.role = status_role::follower;
  page.set_raft(raft);
  EXPECT_FALSE(page.is_leader());
}

TEST(status_page, no_reader_ever_sees_a_torn_group_or_applied_beyond_commit) {
  status_page page;
  std::atomic<bool> done{false};
  std::atomic<std::uint64_t> committed{0};
  std::thread raft([&] {
    for (std::uint64_t n = 1; n <= writes; ++n) {
      page.set_raft(raft_of(n));
      committed.store(n, std::memory_order_release);
    }
    done = true;
  });
  std::thread state([&] {  // applies committed entries, like the node-state actor
    while (!done) page.set_state(state_of(committed.load(std::memory_order_acquire)));
  });
  std::vector<std::thread> readers;
  readers.reserve(2);
  for (int r = 0; r < 2; ++r) {
    readers.emplace_back([&] {
      std::uint64_t last_commit = 0;
      std::uint64_t last_applied = 0;
      while (!done) {
        const auto all = page.read();
        ASSERT_TRUE(is_consistent(all.raft));
        ASSERT_TRUE(is_consistent(all.state));
        ASSERT_LE(all.state.applied, all.raft.commit);
        ASSERT_GE(all.raft.commit.value(), last_commit) << "read an older value";
        ASSERT_GE(all.state.applied.value(), last_applied) << "read an older value";
        last_commit = all.raft.commit.value();
        last_applied = all.state.applied.value();
      }
    });
  }
  raft.join();
  state.join();
  for (auto& r : readers) r.join();
  EXPECT_EQ(page.raft(), raft_of(writes));
}

TEST(status_page, a_group_is_consistent_again_after_a_writer_died_during_a_write) {
  // Simulate a writer killed during a write: an odd sequence number and half-written data.
  detail::status_page_layout page;
  auto* words = reinterpret_cast<std::atomic<std::uint64_t>*>(&page.raft);
  words[0] = 41;
  words[3] = 999;
  EXPECT_FALSE(detail::read_status(page, 1'000));
  page.raft.write(raft_of(5));
  const auto read = detail::read_status(page, 1);
  ASSERT_TRUE(read);
  EXPECT_EQ(read->raft, raft_of(5));
}

TEST_F(published_file, another_process_reads_while_the_writers_only_thread_is_blocked) {
  const auto page = status_page::create(path, node_id{3}, cluster_id{77});
  ASSERT_TRUE(page) << page.error().message;
  raft_status raft = raft_of(12);
  raft.role = status_role::leader;
  (*page)->set_raft(raft);
  (*page)->set_state(state_of(11));
  const auto writer = static_cast<std::uint32_t>(::getpid());
  const pid_t monitor = fork_running([&] {
    const auto reader = status_page_reader::open(path);
    if (!reader) return 1;
    auto all = reader->read();
    for (int i = 0; i < 60'000 && (!all || all->state != state_of(11)); ++i) {
      ::poll(nullptr, 0, 1);
      all = reader->read();
    }
    if (!all || all->raft != raft || all->state != state_of(11)) return 2;
    if (!reader->is_leader() || !reader->initialized()) return 3;
    if (reader->pid() != writer || reader->node() != node_id{3}) return 4;
    if (reader->cluster() != cluster_id{77} || !reader->is_writer_alive()) return 5;
    return 0;
  });
  EXPECT_EQ(exit_code_of(monitor), 0);
}

TEST_F(published_file, another_process_never_sees_a_torn_group) {
  const auto page = status_page::create(path, node_id{1}, cluster_id{1});
  ASSERT_TRUE(page);
  (*page)->set_raft(raft_of(1));
  (*page)->set_state(state_of(1));
  const pid_t monitor = fork_running([&] {
    const auto reader = status_page_reader::open(path);
    if (!reader) return 1;
    std::uint64_t last = 0;
    while (last < writes) {
      const auto all = reader->read();
      if (!all) continue;  // the writer was preempted in the middle of a write
      if (all->state == state_status{}) continue;  // the first values are not yet in the file
      if (!is_consistent(all->raft) || !is_consistent(all->state)) return 2;
      if (all->raft.commit.value() < last) return 3;
      last = all->raft.commit.value();
    }
    return 0;
  });
  std::atomic<bool> done{false};
  std::thread writer([&] {
    std::uint64_t n = 1;
    while (!done) {
      if (n < writes) ++n;
      (*page)->set_raft(raft_of(n));
      (*page)->set_state(state_of(n));
    }
  });
  EXPECT_EQ(exit_code_of(monitor), 0);
  done = true;
  writer.join();
}

TEST_F(published_file, a_reader_stays_mapped_across_a_node_restart) {
  auto page = status_page::create(path, node_id{1}, cluster_id{1});
  ASSERT_TRUE(page);
  (*page)->set_raft(raft_of(50));
  EXPECT_EQ((*page)->writes(), 1U);
  const auto reader = status_page_reader::open(path);
  ASSERT_TRUE(reader);
  page->reset();
  EXPECT_EQ(reader->read()->raft, raft_of(50)) << "the stopped node's last value stays readable";
  auto again = status_page::create(path, node_id{1}, cluster_id{1});
  ASSERT_TRUE(again);
  EXPECT_EQ(reader->read()->raft, raft_status{}) << "a restart clears the page";
  EXPECT_FALSE(reader->is_leader());
  (*again)->set_raft(raft_of(51));
  EXPECT_EQ((*again)->writes(), 1U) << "only writes since the restart count";
  again->reset();
  EXPECT_EQ(reader->read()->raft, raft_of(51));
}

TEST_F(published_file, a_reader_detects_that_the_writer_has_exited) {
  const pid_t node = fork_running([&] {
    const auto page = status_page::create(path, node_id{1}, cluster_id{1});
    if (!page) return 1;
    (*page)->set_raft(raft_of(4));
    return 0;
  });
  ASSERT_EQ(exit_code_of(node), 0);
  const auto reader = status_page_reader::open(path);
  ASSERT_TRUE(reader);
  EXPECT_EQ(reader->pid(), static_cast<std::uint32_t>(node));
  EXPECT_FALSE(reader->is_writer_alive());
  EXPECT_EQ(reader->read()->raft, raft_of(4));
}

TEST_F(published_file, an_invalid_file_is_rejected) {
  EXPECT_EQ(status_page_reader::open(path).error().code, errc::not_found);
  { const std::ofstream empty(path); }
  EXPECT_EQ(status_page_reader::open(path).error().code, errc::invalid_argument);
  { std::ofstream(path) << std::string(4096, 'x'); }
  EXPECT_EQ(status_page_reader::open(path).error().code, errc::invalid_argument);
  EXPECT_EQ(status_page_reader::open(directory).error().code, errc::invalid_argument);
  // If the file does not hold a valid page, create() reinitialises it.
  ASSERT_TRUE(status_page::create(path, node_id{1}, cluster_id{1}));
  EXPECT_TRUE(status_page_reader::open(path));
  {
    std::fstream file(path, std::ios::in | std::ios::out | std::ios::binary);
    file.seekp(8);
    file.put(99);  // the version
  }
  EXPECT_EQ(status_page_reader::open(path).error().code, errc::unsupported);
}

TEST_F(published_file, the_error_for_a_missing_directory_includes_the_path) {
  const auto page = status_page::create(directory + "/no/status", node_id{1}, cluster_id{1});
  ASSERT_FALSE(page);
  EXPECT_NE(page.error().message.find(directory + "/no/status"), std::string::npos);
}

}  // namespace
}  // namespace blixard
