// Tests the large writes of a replica server, which bypass the page cache and end in any order. To
// make that order the worst one, most cases run them on threads and delay the first.
#include "runtime/disks/io/direct_writes.hpp"

#include <gtest/gtest.h>
#include <linux/magic.h>
#include <sys/mman.h>
#include <sys/vfs.h>

#include <random>

#include "runtime/base/faults/fault.hpp"
#include "tests/unit/disks/caller.hpp"

namespace blixard::disks {
namespace {

using namespace test;
using namespace std::chrono_literals;

constexpr std::size_t large_bytes = direct_writes::size_min_bytes;

bool has_direct_io(const directory& data) {
  std::ofstream{data.path() + "/probe"} << "";
  struct statfs system {};
  return ::statfs(data.path().c_str(), &system) == 0 && system.f_type != TMPFS_MAGIC &&
         open_for_direct_writes(data.path() + "/probe", 0);
}

std::size_t cached_pages_of(const std::string& path) {
  const unique_fd file{::open(path.c_str(), O_RDONLY | O_CLOEXEC)};
  void* const mapped = ::mmap(nullptr, kept_disk_bytes, PROT_READ, MAP_SHARED, file.get(), 0);
  std::vector<unsigned char> pages(kept_disk_bytes / page_bytes);
  CHECK_EQ(::mincore(mapped, kept_disk_bytes, pages.data()), 0);
  ::munmap(mapped, kept_disk_bytes);
  return static_cast<std::size_t>(
      std::ranges::count_if(pages, [](auto p) { return (p & 1) != 0; }));
}

/// A server without io_uring, whose first direct write meets a fault.
class delayed_write : public ::testing::Test {
 protected:
  void SetUp() override {
    if (!fault::compiled_in) GTEST_SKIP() << "this build has no fault points";
    if (!has_direct_io(data)) GTEST_SKIP() << "the temporary directory has no direct I/O";
  }
  void TearDown() override {
    node.reset();
    (void)fault::arm("", 0);
  }
  caller& connect(const std::string& action = "sleep:100@1") {
    CHECK(fault::arm("file.in_thread=" + action, 0).has_value());
    node.emplace(node_id{2},
                 receiver::settings{.data_dir = data.path(), .each = {.may_use_uring = false}});
    return writer.emplace(*node);
  }

  const directory data;
  std::optional<remote_node> node;
  std::optional<caller> writer;
  const std::string first = std::string(large_bytes, 'a');
};

struct later_request {
  const char* name;
  message head;
  std::size_t body_bytes = 0;
};
class request_after_delayed_write : public delayed_write,
                                    public ::testing::WithParamInterface<later_request> {};

TEST_P(request_after_delayed_write, waits_for_it) {
  const auto& [name, head, body_bytes] = GetParam();
  auto& c = connect();
  const std::string body(body_bytes, 'b');
  c.queue(write_at(0), first);
  c.queue(head, body);
  for (const std::uint64_t op : {1U, 2U}) {
    const auto reply = c.listen();
    EXPECT_EQ(reply.head.op, op);
    EXPECT_EQ(reply.head.result, errc::ok) << reply.body;
    EXPECT_TRUE(reply.head.what != verb::read || reply.body == first);
  }
  auto expected = first + std::string(kept_disk_bytes - large_bytes, '\0');
  if (head.what == verb::zeroes) expected.replace(head.offset, head.length, head.length, '\0');
  expected.replace(head.offset, body.size(), body);
  EXPECT_TRUE(content(data_in(data)) == expected);
}

INSTANTIATE_TEST_SUITE_P(
    direct_writes, request_after_delayed_write,
    ::testing::Values(
        later_request{"large_overlapping_write", write_at(large_bytes - page_bytes), large_bytes},
        later_request{"small_overlapping_write", write_at(page_bytes), page_bytes},
        later_request{"small_write_elsewhere", write_at(large_bytes), page_bytes},
        later_request{"large_unaligned_write", write_at(512), large_bytes},
        later_request{"zeroes", {.what = verb::zeroes, .length = page_bytes}},
        later_request{"flush", {.what = verb::flush}},
        later_request{"stamp", {.what = verb::stamp, .offset = 7, .length = 1}},
        later_request{"mark", {.what = verb::mark, .offset = 7}},
        later_request{"kept_mark", {.what = verb::keep, .offset = 7}},
        later_request{
            "repair", {.what = verb::repair, .length = replication::any_content}, range_bytes},
        later_request{"read", {.what = verb::read, .length = large_bytes}},
        later_request{"checksums", {.what = verb::checksums, .length = large_bytes}}),
    [](const auto& one) { return one.param.name; });

TEST_F(delayed_write, more_writes_than_buffers_all_arrive) {
  auto& c = connect("sleep:20");
  std::string expected;
  for (char letter = 'a'; expected.size() < kept_disk_bytes; ++letter) {
    c.queue(write_at(expected.size()), std::string(large_bytes, letter));
    expected.append(large_bytes, letter);
  }
  static_assert(kept_disk_bytes / large_bytes > direct_writes::in_flight_max);
  for (std::size_t i = 0; i < kept_disk_bytes / large_bytes; ++i)
    EXPECT_EQ(c.listen().head.result, errc::ok);
  EXPECT_TRUE(content(data_in(data)) == expected);
}

TEST_F(delayed_write, the_next_writer_waits_for_it) {
  auto& c = connect();
  c.queue(write_at(0), first);
  c.queue(write_at(large_bytes), first);
  ASSERT_EQ(c.listen().head.result, errc::ok) << "one of the two is still in flight";
  caller next{*node};
  ASSERT_FALSE(next.failure()) << next.failure()->message;
  EXPECT_TRUE(next.request({.what = verb::read, .length = 2 * large_bytes}).body == first + first);
}

TEST_F(delayed_write, the_server_sends_keepalives_meanwhile) {
  auto& c = connect("sleep:1200@1");
  EXPECT_EQ(c.request(write_at(0), first).head.result, errc::ok);
  EXPECT_GT(c.keepalives(), 0);
}

TEST_F(delayed_write, a_failure_is_reported_and_the_change_map_takes_no_more_marks) {
  auto& c = connect("error:EIO@1");
  const auto reply = c.request(write_at(0), first);
  EXPECT_NE(reply.head.result, errc::ok);
  EXPECT_EQ(reply.body, "cannot write to the replica: Input/output error");
  EXPECT_EQ(c.request({.what = verb::changes}).body, "a write or sync has failed");
}

TEST(direct_writes, bypass_the_page_cache_and_have_an_intent) {
  const directory data;
  if (!has_direct_io(data)) GTEST_SKIP() << "the temporary directory has no direct I/O";
  remote_node node{node_id{2}, data.path()};
  caller c{node};
  ASSERT_EQ(c.request({.what = verb::mark, .offset = 7}).head.result, errc::ok);
  ASSERT_EQ(c.request(write_at(0), std::string(large_bytes, 'a')).head.result, errc::ok);
  EXPECT_EQ(cached_pages_of(data_in(data)), 0U);
  change_file after_crash{directory_of(data.path(), disk_uuid), kept_disk_bytes};
  EXPECT_FALSE(after_crash.changes_since(7).value().empty());
}

TEST(direct_writes, the_data_file_is_locked_against_the_next_writer_while_they_are_possible) {
  const directory data;
  if (!has_direct_io(data)) GTEST_SKIP() << "the temporary directory has no direct I/O";
  auto file = replica_file::open(data.path(), disk_uuid, kept_disk_bytes, "{}").value();
  file.allow_direct_writes();
  const unique_fd held_by_kernel{::dup(file.direct_fd())};
  file = {};
  const auto refused = lock_replica(directory_of(data.path(), disk_uuid));
  ASSERT_FALSE(refused);
  EXPECT_EQ(refused.error().code, errc::conflict);
}

TEST(direct_writes, are_not_used_on_zfs) {
  if (!fault::compiled_in) GTEST_SKIP() << "this build has no fault points";
  const directory data;
  auto file = replica_file::open(data.path(), disk_uuid, kept_disk_bytes, "{}").value();
  ASSERT_TRUE(fault::arm("file.is_on_zfs=error:EIO", 0));
  file.allow_direct_writes();
  (void)fault::arm("", 0);
  EXPECT_EQ(file.direct_fd(), -1);
}

/// The parameter says whether the server may use io_uring.
class mixed_requests : public ::testing::TestWithParam<bool> {};

TEST_P(mixed_requests, leave_the_file_as_if_they_ran_in_order) {
  const directory data;
  remote_node node{node_id{2},
                   receiver::settings{.data_dir = data.path(),
                                      .each = {.keep_buffers = 0ms, .may_use_uring = GetParam()}}};
  caller c{node};
  std::string expected(kept_disk_bytes, '\0');
  std::mt19937 random{1};
  constexpr int batch = 16;
  for (int round = 0; round < 8; ++round) {
    for (int i = 0; i < batch; ++i) {
      const std::size_t size = random() % 4 == 0 ? page_bytes : large_bytes << random() % 3;
      const std::size_t at = random() % ((kept_disk_bytes - size) / page_bytes) * page_bytes;
      const auto letter = static_cast<char>(random() % 8 == 0 ? 0 : 1 + round * batch + i);
      expected.replace(at, size, size, letter);
      if (letter == 0)
        c.queue({.what = verb::zeroes, .offset = at, .length = size});
      else
        c.queue(write_at(at), std::string(size, letter));
    }
    for (int i = 0; i < batch; ++i) ASSERT_EQ(c.listen().head.result, errc::ok);
    ASSERT_TRUE(content(data_in(data)) == expected) << "round " << round;
  }
}

INSTANTIATE_TEST_SUITE_P(direct_writes, mixed_requests, ::testing::Bool());

}  // namespace
}  // namespace blixard::disks
