#include "runtime/disks/io/send_thread.hpp"

#include <poll.h>
#include <sys/eventfd.h>

#include <array>
#include <utility>

namespace blixard::disks {
namespace {

void reset_event(int fd) {
  eventfd_t count = 0;
  (void)::eventfd_read(fd, &count);
}

}  // namespace

send_thread::send_thread(message_stream& stream, net::tls_scratch& scratch,
                         const std::atomic<bool>& is_frozen)
    : stream_(stream),
      owners_scratch_(scratch),
      is_frozen_(is_frozen),
      collectable_(::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)) {
  scratch_.make();
}

send_thread::~send_thread() { thread_.stop(); }

// ---------------------------------------------------------------- the owner's thread

bool send_thread::lend() {
  has_stream_ = collectable_ && thread_.wake_fd() >= 0 && thread_.post([this] { run(); });
  return has_stream_;
}

void send_thread::send(const message& m, slice body, std::optional<std::uint32_t> crc) {
  wants_wake_ = true;
  const std::scoped_lock lock{mutex_};
  requests_.push_back({m, std::move(body), crc});
}

void send_thread::wake() {
  wants_wake_ = false;
  thread_.wake();
}

void send_thread::recall() {
  {
    const std::scoped_lock lock{mutex_};
    is_recalled_ = true;
  }
  wake();
  (void)thread_.drain(worker::forever);
}

tl::expected<void, error> send_thread::collect() {
  reset_event(collectable_.get());
  collected_.clear();
  next_ = 0;
  const std::scoped_lock lock{mutex_};
  collected_.swap(replies_);
  reply_bytes_ = 0;
  if (!outcome_) return {};
  has_stream_ = wants_wake_ = is_recalled_ = false;
  pass_requests_on();
  return *std::exchange(outcome_, std::nullopt);
}

std::optional<message_stream::received> send_thread::next() noexcept {
  if (next_ == collected_.size()) return std::nullopt;
  const auto& reply = collected_[next_++];
  return message_stream::received{reply.head, reply.body.bytes()};
}

/// Precondition: the caller has the stream, and holds mutex_.
void send_thread::pass_requests_on() {
  for (auto& r : requests_) stream_.send(r.head, std::move(r.body), r.crc);
  requests_.clear();
}

// ---------------------------------------------------------------- this thread

void send_thread::run() {
  stream_.move_to(scratch_);
  auto goes_on = step();
  while (goes_on == true) goes_on = step();
  stream_.move_to(owners_scratch_);
  {
    const std::scoped_lock lock{mutex_};
    outcome_ = goes_on.map([](bool) {});
  }
  (void)::eventfd_write(collectable_.get(), 1);
}

/// Returns false when the stream should go back. With nothing left to send, that waits for a reply,
/// so that the owner is woken only once.
tl::expected<bool, error> send_thread::step() {
  {
    const std::scoped_lock lock{mutex_};
    if (is_recalled_) return false;
    pass_requests_on();
  }
  if (is_frozen_ || thread_.is_stopping()) return false;
  if (auto ok = stream_.flush(step_bytes); !ok) return tl::unexpected(ok.error());
  const bool is_blocked = (stream_.events() & POLLOUT) != 0;
  const bool has_more = stream_.queued_bytes() > 0;
  std::array<pollfd, 2> fds{{{stream_.fd(), stream_.events(), 0}, {thread_.wake_fd(), POLLIN, 0}}};
  {
    const thread_watch::idle waiting;
    (void)::poll(fds.data(), fds.size(), has_more && !is_blocked ? 0 : -1);
  }
  if (fds[1].revents != 0) reset_event(fds[1].fd);
  // A read may send too, namely what TLS has encrypted and the socket has not accepted yet.
  if ((fds[0].revents & ~POLLOUT) == 0 || is_frozen_) return true;
  if (auto has_room = read_replies(); has_room != true) return has_room;
  if (!has_more && !is_blocked) return false;
  (void)::eventfd_write(collectable_.get(), 1);
  return true;
}

/// Returns false if too many replies wait for collect().
tl::expected<bool, error> send_thread::read_replies() {
  if (auto ok = stream_.read(); !ok) return tl::unexpected(ok.error());
  const std::scoped_lock lock{mutex_};
  for (;;) {
    const auto reply = stream_.next();
    if (!reply) return tl::unexpected(reply.error());
    if (!*reply) return reply_bytes_ < uncollected_max_bytes;
    reply_bytes_ += header_bytes + (*reply)->body.size();
    replies_.push_back({(*reply)->head, slice::copy_of((*reply)->body), {}});
  }
}

}  // namespace blixard::disks
