// Tests the thread that sends a link's large writes. The test is the owner of the stream, and the
// replica at the other end of a socket pair.
#include "runtime/disks/io/send_thread.hpp"

#include <gtest/gtest.h>
#include <poll.h>
#include <sys/socket.h>

#include "runtime/disks/io/wire.hpp"

namespace blixard::disks {
namespace {

class sending : public ::testing::Test {
 protected:
  static constexpr std::size_t mebibyte_message_bytes = header_bytes + limits::MiB;

  sending() {
    std::array<int, 2> fds{};
    CHECK_EQ(::socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0, fds.data()), 0);
    near.emplace(net::make_socket_stream(unique_fd{fds[0]}));
    far.emplace(net::make_socket_stream(unique_fd{fds[1]}));
    sender.emplace(*near, scratch, is_frozen);
  }

  static slice body_of(std::uint64_t op, std::size_t size = limits::MiB) {
    return slice::copy_of(std::string(size, static_cast<char>(op)));
  }
  /// Queues writes 1 to `count`, which are more than the socket holds, and lends the stream.
  void lend_with_writes(std::uint64_t count) {
    for (std::uint64_t op = 1; op <= count; ++op)
      near->send({.what = verb::write, .op = op}, body_of(op));
    ASSERT_TRUE(sender->lend());
  }
  static bool is_ready(int fd, short events = POLLIN) {
    pollfd one{fd, events, 0};
    return ::poll(&one, 1, 20'000) == 1;
  }
  /// Returns the op of the next message at the far end, after checking its body.
  std::uint64_t receive() {
    for (;;) {
      if (const auto m = far->next().value()) {
        EXPECT_TRUE(std::ranges::equal(m->body, body_of(m->head.op, m->body.size()).bytes()));
        return m->head.op;
      }
      CHECK(is_ready(far->fd()) && far->read().has_value());
    }
  }
  void reply(std::uint64_t op, slice body = {}) {
    far->send({.what = verb::write, .op = op}, std::move(body));
    do CHECK(far->flush().has_value());
    while (far->queued_bytes() > 0 && is_ready(far->fd(), POLLOUT));
  }
  /// Collects until the stream is back, and returns the ops of the replies.
  std::vector<std::uint64_t> collect_all() {
    std::vector<std::uint64_t> ops;
    while (sender->has_stream()) {
      CHECK(is_ready(sender->fd()) && sender->collect().has_value());
      while (const auto m = sender->next()) ops.push_back(m->head.op);
    }
    return ops;
  }

  std::atomic<bool> is_frozen{false};
  net::tls_scratch scratch;
  std::optional<message_stream> near, far;
  std::optional<send_thread> sender;
};

TEST_F(sending, keeps_the_order_of_requests_and_replies_and_returns_the_stream) {
  lend_with_writes(2);
  sender->send({.what = verb::flush, .op = 3}, {}, {});
  sender->send({.what = verb::write, .op = 4}, body_of(4, 512), {});
  sender->wake();
  EXPECT_EQ(receive(), 1U);
  reply(1);
  for (const std::uint64_t op : {2U, 3U, 4U}) EXPECT_EQ(receive(), op);
  reply(2);
  EXPECT_EQ(collect_all(), (std::vector<std::uint64_t>{1, 2}));
}

TEST_F(sending, requests_that_the_thread_has_not_taken_stay_behind_the_others) {
  lend_with_writes(2);
  sender->recall();
  sender->send({.what = verb::flush, .op = 3}, {}, {});
  ASSERT_TRUE(sender->collect());
  ASSERT_FALSE(sender->has_stream());
  near->send({.what = verb::flush, .op = 4});
  ASSERT_TRUE(sender->lend());
  for (const std::uint64_t op : {1U, 2U, 3U, 4U}) EXPECT_EQ(receive(), op);
}

TEST_F(sending, sends_nothing_while_frozen) {
  is_frozen = true;
  lend_with_writes(1);
  collect_all();
  EXPECT_EQ(near->queued_bytes(), mebibyte_message_bytes);
  EXPECT_EQ(far->read(), false);
}

TEST_F(sending, stops_within_one_step_of_a_freeze_without_its_owners_help) {
  constexpr std::uint64_t writes = 8;
  lend_with_writes(writes);
  ASSERT_TRUE(is_ready(far->fd()));
  is_frozen = true;
  std::array<pollfd, 2> fds{{{sender->fd(), POLLIN, 0}, {far->fd(), POLLIN, 0}}};
  while (::poll(fds.data(), fds.size(), 20'000) > 0 && fds[0].revents == 0) {
    ASSERT_TRUE(far->read());
    far->skip(far->unread().size());
  }
  ASSERT_TRUE(sender->collect());
  ASSERT_FALSE(sender->has_stream());
  int socket_bytes = 0;
  socklen_t size = sizeof socket_bytes;
  ASSERT_EQ(::getsockopt(near->fd(), SOL_SOCKET, SO_SNDBUF, &socket_bytes, &size), 0);
  EXPECT_LE(writes * mebibyte_message_bytes - near->queued_bytes(),
            2 * static_cast<std::size_t>(socket_bytes) + send_thread::step_bytes);
}

TEST_F(sending, returns_the_stream_if_too_many_replies_wait) {
  lend_with_writes(8);
  reply(1, body_of(1, send_thread::uncollected_max_bytes));
  EXPECT_EQ(collect_all(), std::vector<std::uint64_t>{1});
  EXPECT_GT(near->queued_bytes(), 0U);
}

TEST_F(sending, reports_a_connection_that_has_ended) {
  lend_with_writes(8);
  far.reset();
  ASSERT_TRUE(is_ready(sender->fd()));
  const auto outcome = sender->collect();
  ASSERT_FALSE(outcome);
  EXPECT_EQ(outcome.error().code, errc::unavailable);
}

TEST_F(sending, can_be_destroyed_while_the_socket_is_full) {
  lend_with_writes(8);
  ASSERT_TRUE(is_ready(far->fd()));
  sender.reset();
  EXPECT_GT(near->queued_bytes(), 0U);
}

}  // namespace
}  // namespace blixard::disks
