// Tests the replica server, which stores the replicas that other nodes write to. It serves one
// writer per disk at a time and enforces its limits.
#include "runtime/disks/io/replica_server.hpp"

#include <gtest/gtest.h>
#include <sys/stat.h>

#include <optional>

#include "runtime/disks/files/checksums.hpp"
#include "runtime/disks/files/stamp.hpp"
#include "runtime/disks/pools/found_disks.hpp"
#include "runtime/net/transport/handshake.hpp"
#include "tests/unit/disks/caller.hpp"

namespace blixard::disks {
namespace {

using namespace test;
using namespace std::chrono_literals;

/// Returns true if the peer closes the socket. Discards any data received before that.
bool is_closed(const unique_fd& socket) {
  for (std::array<char, 4096> buffer{};;) {
    pollfd p{socket.get(), POLLIN, 0};
    if (::poll(&p, 1, 20'000) != 1) return false;
    if (::recv(socket.get(), buffer.data(), buffer.size(), 0) <= 0) return true;
  }
}

/// Returns a connection that has completed the handshake and sent nothing else.
unique_fd connect_with_handshake(const remote_node& to) {
  auto socket = net::start_connect(net::address::loopback(to.port()));
  CHECK(socket.has_value());
  net::hello h;
  h.role = net::peer_role::peer;
  h.chan = net::channel::disk;
  h.node = node_id{1};
  const auto frame = net::encode_hello(h);
  const auto header = encode(frame->header());
  std::string bytes(reinterpret_cast<const char*>(header.data()), header.size());
  bytes += frame->body().text();
  pollfd p{socket->get(), POLLOUT, 0};
  CHECK_EQ(::poll(&p, 1, 20'000), 1);
  CHECK_EQ(::send(socket->get(), bytes.data(), bytes.size(), MSG_NOSIGNAL),
           static_cast<ssize_t>(bytes.size()));
  p.events = POLLIN;
  CHECK_EQ(::poll(&p, 1, 20'000), 1);
  return std::move(*socket);
}

TEST(replica_server, creates_a_sparse_file_and_records_its_owner) {
  const directory data;
  remote_node node{node_id{2}, data.path()};
  caller a{node};
  ASSERT_FALSE(a.failure()) << a.failure()->message;
  EXPECT_EQ(a.server_stamp(), replication::stamp{}) << "a new file has no stamp";
  struct stat info {};
  ASSERT_EQ(::stat(data_in(data).c_str(), &info), 0);
  EXPECT_EQ(info.st_size, static_cast<off_t>(kept_disk_bytes));
  EXPECT_EQ(info.st_blocks, 0);
  EXPECT_EQ(content(directory_of(data.path(), disk_uuid) + "/vm.json"), R"({"vm":5})");
}

TEST(replica_server, keeps_what_was_filled_in_time_and_fills_only_a_new_replica) {
  const directory data;
  receiver::settings s{.data_dir = data.path()};
  s.each.fill_within = 1ms;
  s.fill = [](const auto&, const std::string& path, const auto& keep_going) {
    std::ofstream{path} << "image";
    while (keep_going()) std::this_thread::yield();
  };
  remote_node node{node_id{2}, s};
  const auto first_bytes = [](caller& c) {
    return c.request({.what = verb::read, .length = 5}).body;
  };
  caller a{node};
  EXPECT_EQ(a.server_stamp(), replication::stamp{}) << "the content proves nothing";
  EXPECT_EQ(first_bytes(a), "image");
  EXPECT_EQ(std::filesystem::file_size(data_in(data)), kept_disk_bytes);
  EXPECT_EQ(a.request(write_at(0), "guest").head.result, errc::ok);
  caller b{node};
  EXPECT_EQ(first_bytes(b), "guest");
  ASSERT_TRUE(write_stamp(directory_of(data.path(), disk_uuid),
                          {3, replication::stamp::condition::complete}));
  std::filesystem::remove(data_in(data));
  caller c{node};
  EXPECT_EQ(first_bytes(c), std::string(5, '\0')) << "the stamp is that of the lost file";
}

TEST(replica_server, does_not_log_each_attempt_of_a_writer_that_it_refuses) {
  const directory data;
  std::atomic<int> lines{0};
  std::atomic<bool> has_pool{false};
  receiver::settings s{.data_dir = data.path()};
  s.log = logger{[&](log_level level, const auto&) { lines += level >= log_level::info ? 1 : 0; }};
  s.place = [&](const auto&) -> tl::expected<void, error> {
    if (has_pool) return {};
    return tl::unexpected(make_error(errc::unavailable, "the pool is unavailable"));
  };
  {
    const remote_node node{node_id{2}, s};
    for (int i = 0; i < 3; ++i) EXPECT_TRUE(caller{node}.failure());
    has_pool = true;
    EXPECT_FALSE(caller{node}.failure());
  }
  EXPECT_EQ(lines, 1);
}

TEST(replica_server, a_recovery_does_not_take_a_copy_of_the_image_for_the_disk) {
  const directory data;
  receiver::settings s{.data_dir = data.path()};
  s.fill = [](const auto&, const std::string& path, const auto&) {
    std::ofstream{path} << "image";
  };
  remote_node node{node_id{2}, s};
  const auto is_listed_with_data = [&] {
    return list_disks(data.path(), {}, {}).held().at(0).has_data();
  };
  caller a{node};
  ASSERT_EQ(a.server_stamp(), replication::stamp{});
  EXPECT_FALSE(is_listed_with_data());
  const auto replica = directory_of(data.path(), disk_uuid);
  ASSERT_TRUE(write_stamp(replica, {3, replication::stamp::condition::complete}));
  std::filesystem::remove(replica + "/stamp");
  EXPECT_TRUE(is_listed_with_data()) << "a replica that has lost its stamp still counts";
}

TEST(replica_server, refuses_a_disk_that_is_too_large_and_keeps_running) {
  const directory data;
  remote_node node{node_id{2}, data.path()};
  const caller huge{node, 1, disk_uuid, UINT64_MAX};
  ASSERT_TRUE(huge.failure());
  EXPECT_EQ(huge.failure()->code, errc::invalid_argument) << huge.failure()->message;
  EXPECT_FALSE(caller{node}.failure());
}

TEST(replica_server, saves_the_intents_of_writes_that_arrive_together_once) {
  constexpr std::uint64_t writes = 16;
  constexpr std::uint64_t size = 4'000 * limits::GiB;
  const directory data;
  remote_node node{node_id{2}, data.path()};
  caller a{node, 1, disk_uuid, size};
  ASSERT_EQ(a.request({.what = verb::mark, .offset = 7}).head.result, errc::ok);
  const auto disk = directory_of(data.path(), disk_uuid);
  const auto before = io_count("wchar:");
  for (std::uint64_t i = 0; i < writes; ++i) a.queue(write_at(i * limits::GiB), "x");
  for (std::uint64_t i = 0; i < writes; ++i) ASSERT_EQ(a.listen().head.result, errc::ok);
  EXPECT_EQ((io_count("wchar:") - before) / std::filesystem::file_size(disk + "/intents"), 1U);
  EXPECT_EQ(change_file(disk, size).changes_since(7).value().size(), writes) << "as after a crash";
}

TEST(replica_server, writes_reads_and_compares) {
  const directory data;
  remote_node node{node_id{2}, data.path()};
  caller a{node};
  const std::string text(range_bytes, 'x');
  EXPECT_EQ(a.request(write_at(range_bytes), text).head.result, errc::ok);
  EXPECT_EQ(a.request({.what = verb::flush}).head.result, errc::ok);
  EXPECT_TRUE(a.request({.what = verb::read, .offset = range_bytes, .length = range_bytes}).body ==
              text);
  const auto sums = a.request({.what = verb::checksums, .length = 4 * range_bytes}).body;
  ASSERT_EQ(sums.size(), 4 * checksum_bytes);
  const auto sum = [&](std::size_t i) { return sums.substr(i * checksum_bytes, checksum_bytes); };
  EXPECT_NE(sum(1), sum(0));
  EXPECT_EQ(sum(2), sum(0));
  EXPECT_EQ(a.request(write_at(0), std::string(range_bytes, '\0')).head.result, errc::ok);
  EXPECT_EQ(a.request({.what = verb::checksums, .length = range_bytes}).body, sum(2))
      << "zeroes have the same checksum as a hole";
}

TEST(replica_server, a_stamp_is_valid_only_for_the_file_that_it_was_written_for) {
  const directory data;
  {  // a running server may keep the old file open
    remote_node node{node_id{2}, data.path()};
    EXPECT_EQ(caller{node}.request({.what = verb::stamp, .offset = 7, .length = 1}).head.result,
              errc::ok);
    EXPECT_EQ(caller{node}.server_stamp(),
              (replication::stamp{7, replication::stamp::condition::complete}));
  }
  replace_with_copy(data_in(data));
  remote_node node{node_id{2}, data.path()};
  EXPECT_EQ(caller{node}.server_stamp(),
            (replication::stamp{7, replication::stamp::condition::restored}));
}

TEST(replica_server, a_newer_connection_closes_the_older_one) {
  const directory data;
  remote_node node{node_id{2}, data.path()};
  caller older{node, 3};
  caller newer{node, 3};
  ASSERT_FALSE(newer.failure()) << newer.failure()->message;
  EXPECT_EQ(older.request(write_at(0), "x").failure.code, errc::unavailable);
  EXPECT_EQ(newer.request(write_at(0), "y").head.result, errc::ok);
  const caller too_old{node, 2};
  ASSERT_TRUE(too_old.failure());
  EXPECT_EQ(too_old.failure()->code, errc::conflict);
  EXPECT_EQ(newer.request(write_at(0), "z").head.result, errc::ok);
}

TEST(replica_server, a_released_replica_accepts_no_writer_until_its_lock_is_dropped) {
  const directory data;
  remote_node node{node_id{2}, data.path()};
  caller writer{node};
  auto lock = node.server().release(disk_uuid);
  ASSERT_TRUE(lock) << lock.error().message;
  EXPECT_EQ(writer.request(write_at(0), "x").failure.code, errc::unavailable);
  const caller refused{node, 99};
  ASSERT_TRUE(refused.failure());
  EXPECT_EQ(refused.failure()->code, errc::conflict);
  EXPECT_FALSE(node.server().release(disk_uuid)) << "the replica is already locked";
  lock->reset();
  EXPECT_FALSE(caller{node}.failure());
}

TEST(replica_server, the_connections_from_one_node_can_be_closed) {
  const directory data;
  remote_node node{node_id{2}, data.path()};
  caller writer{node};
  node.server().close_connections_of(node_id{3});
  EXPECT_EQ(writer.request(write_at(0), "x").failure.code, errc::ok);
  node.server().close_connections_of(node_id{1});
  EXPECT_EQ(writer.listen().failure.code, errc::unavailable);
}

TEST(replica_server, invalid_requests_are_rejected_and_the_connection_stays_usable) {
  const directory data;
  remote_node node{node_id{2}, data.path()};
  caller a{node};
  const auto code = [&](const message& m, std::string_view body = {}) {
    return a.request(m, body).head.result;
  };
  EXPECT_EQ(code(write_at(kept_disk_bytes - 1), "xy"), errc::invalid_argument);
  EXPECT_EQ(code(write_at(UINT64_MAX), "xy"), errc::invalid_argument);
  EXPECT_EQ(code({.what = verb::write, .disk = 1}, "x"), errc::invalid_argument);
  EXPECT_EQ(code({.what = verb::write, .disk = 255}, "x"), errc::invalid_argument);
  EXPECT_EQ(code({.what = verb::read, .length = kept_disk_bytes}), errc::invalid_argument);
  EXPECT_EQ(code({.what = verb::checksums, .offset = 1, .length = 5}), errc::invalid_argument);
  EXPECT_EQ(code({.what = verb::zeroes, .offset = 1, .length = kept_disk_bytes}),
            errc::invalid_argument);
  EXPECT_EQ(code({.what = verb::stamp, .offset = 1, .length = 9}), errc::invalid_argument);
  EXPECT_EQ(code(write_at(kept_disk_bytes - 2), "xy"), errc::ok);
}

TEST(replica_server, a_file_can_grow_but_never_shrinks) {
  const directory data;
  remote_node node{node_id{2}, data.path()};
  EXPECT_FALSE(caller(node, 1, disk_uuid, 2 * kept_disk_bytes).failure());
  EXPECT_FALSE(caller(node, 1, disk_uuid, kept_disk_bytes).failure());
  EXPECT_EQ(std::filesystem::file_size(data_in(data)), 2 * kept_disk_bytes);
}

TEST(replica_server, reports_an_error_if_the_disk_does_not_fit) {
  const directory data;
  remote_node node{node_id{2}, data.path()};
  const caller a{node, 1, disk_uuid, std::uint64_t{1} << 50};
  ASSERT_TRUE(a.failure());
  EXPECT_NE(a.failure()->message.find("cannot resize"), std::string::npos) << a.failure()->message;
}

TEST(receiver, connections_are_limited_and_further_clients_get_an_error) {
  const directory data;
  const receiver::settings one_only{.data_dir = data.path(), .connections_max = 1};
  remote_node node{node_id{2}, one_only};
  caller first{node};
  ASSERT_FALSE(first.failure());
  const caller second{node, 1, "00112233-4455-6677-8899-aabbccddeef0"};
  ASSERT_TRUE(second.failure());
  EXPECT_EQ(second.failure()->code, errc::overloaded) << second.failure()->message;
  EXPECT_EQ(first.request(write_at(0), "x").head.result, errc::ok);
}

TEST(receiver, closes_a_connection_that_sends_a_partial_or_invalid_message) {
  const directory data;
  const receiver::settings short_timeout{.data_dir = data.path(),
                                         .each = {.open_within = 60s, .message_within = 50ms}};
  remote_node node{node_id{2}, short_timeout};
  for (const auto size : {header_bytes - 1, header_bytes}) {
    const auto socket = connect_with_handshake(node);
    ASSERT_EQ(::send(socket.get(), std::string(size, 'x').data(), size, MSG_NOSIGNAL),
              static_cast<ssize_t>(size));
    EXPECT_TRUE(is_closed(socket)) << size;
  }
  EXPECT_FALSE(caller{node}.failure()) << "other clients are still served";
}

TEST(receiver, closes_a_connection_that_opens_no_disk) {
  const directory data;
  const receiver::settings short_timeout{.data_dir = data.path(), .each = {.open_within = 50ms}};
  remote_node node{node_id{2}, short_timeout};
  EXPECT_TRUE(is_closed(connect_with_handshake(node)));
}

}  // namespace
}  // namespace blixard::disks
