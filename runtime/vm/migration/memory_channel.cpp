#include "runtime/vm/migration/memory_channel.hpp"

#include <poll.h>
#include <sys/eventfd.h>
#include <sys/socket.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <future>
#include <string_view>
#include <utility>
#include <vector>

#include "runtime/base/os/clocks.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/guard/shared/files.hpp"
#include "runtime/net/io/socket.hpp"
#include "runtime/net/transport/peer_dial.hpp"

namespace blixard::vm {
namespace {

using net::io_status;
using outcome = tl::expected<void, error>;

constexpr std::size_t block_bytes = 256 * limits::KiB;
constexpr std::size_t text_head_bytes = 4;  // message header: 3 length bytes and an errc

tl::unexpected<error> lost(std::string why) {
  return tl::unexpected(make_error(errc::connection_lost, std::move(why)));
}

/// One connection, with blocking operations for its thread.
class wire {
 public:
  /// `stop_fd` becomes readable when the connection must be closed.
  explicit wire(int stop_fd) : stop_fd_(stop_fd), in_(block_bytes) {}

  [[nodiscard]] outcome dial(const memory_channel::settings& as,
                             const memory_channel::outgoing_request& what);
  void attach(std::unique_ptr<net::byte_stream> stream, bool is_tls) {
    stream_ = std::move(stream);
    is_tls_ = is_tls;
    if (is_tls) scratch_.make();
    stream_->move_to(scratch_);
    set_timeout(memory_channel::request_timeout_ms);
  }
  /// Sets the deadline for all following waits.
  void set_timeout(std::uint64_t ms) { until_ms_ = monotonic_ms() + ms; }
  [[nodiscard]] outcome wait(short events, int other = -1, short other_events = 0) const;

  [[nodiscard]] outcome send_message(const memory_response& what);
  [[nodiscard]] memory_response receive_message();
  /// Forwards the memory stream until either side closes.
  void forward_stream(const stream_receiver& receiver);

 private:
  [[nodiscard]] outcome read_more();
  [[nodiscard]] outcome write(std::string_view bytes);
  [[nodiscard]] tl::expected<std::string, error> read(std::size_t count);
  [[nodiscard]] tl::expected<bool, error> put(std::string_view& bytes);
  [[nodiscard]] tl::expected<std::string_view, error> get();
  [[nodiscard]] tl::unexpected<error> broken(const net::io_result& by) const;
  void pump(const unique_fd& qemu);

  const int stop_fd_;
  net::tls_scratch scratch_;
  std::shared_ptr<net::tls_outcome> tls_;  // set on the connecting side
  std::unique_ptr<net::byte_stream> stream_;
  bool is_tls_ = false;
  bool is_held_ = false;     // TLS has buffered bytes that the socket has not accepted
  bool needs_read_ = false;  // TLS must read before it can write
  std::uint64_t until_ms_ = 0;
  std::vector<char> in_;
  std::string unread_;
};

outcome wire::wait(short events, int other, short other_events) const {
  // A closed descriptor is always ready, so poll only the descriptors that are being waited for.
  std::array<pollfd, 3> fds{{{stop_fd_, POLLIN, 0},
                             {events == 0 ? -1 : stream_->fd(), events, 0},
                             {other_events == 0 ? -1 : other, other_events, 0}}};
  const auto left_ms = until_ms_ - std::min(until_ms_, monotonic_ms());
  const thread_watch::idle waiting;
  if (left_ms == 0 || ::poll(fds.data(), fds.size(), static_cast<int>(left_ms)) == 0)
    return lost("it does not respond");
  if (fds[0].revents != 0) return lost("the connection was cancelled");
  return {};
}

tl::unexpected<error> wire::broken(const net::io_result& by) const {
  if (tls_ && tls_->problem) return lost(tls_->problem->message);
  return lost(by.status == io_status::failed ? system_text(by.error) : "the connection was closed");
}

/// Writes as much as possible without blocking. Returns true if any bytes were written.
tl::expected<bool, error> wire::put(std::string_view& bytes) {
  if (bytes.empty() && !is_held_) return false;
  const iovec region{const_cast<char*>(bytes.data()), bytes.size()};
  const auto done = stream_->write({&region, bytes.empty() ? 0U : 1U});
  needs_read_ = done.status == io_status::needs_read;
  if (done.status != io_status::ok && done.status != io_status::would_block && !needs_read_)
    return broken(done);
  is_held_ = done.held > 0;
  bytes.remove_prefix(done.bytes);
  return done.bytes > 0;
}

/// Returns the bytes that are available now. They are valid until the next call.
tl::expected<std::string_view, error> wire::get() {
  const iovec region{in_.data(), in_.size()};
  const auto done = stream_->read({&region, 1});
  if (done.status != io_status::ok && done.status != io_status::would_block &&
      done.status != io_status::needs_read)
    return broken(done);
  is_held_ = is_held_ || done.held > 0;
  return std::string_view{in_.data(), done.bytes};
}

outcome wire::write(std::string_view bytes) {
  for (;;) {
    if (const auto done = put(bytes); !done) return tl::unexpected(done.error());
    if (bytes.empty() && !is_held_) return {};
    if (auto ready = wait(needs_read_ && !is_held_ ? POLLIN : POLLOUT); !ready) return ready;
    if (!needs_read_) continue;
    const auto received_bytes = get();
    if (!received_bytes) return tl::unexpected(received_bytes.error());
    unread_ += *received_bytes;
  }
}

outcome wire::read_more() {
  return write({})
      .and_then([this] { return wait(POLLIN); })
      .and_then([this] { return get(); })
      .map([this](std::string_view received) { unread_ += received; });
}

tl::expected<std::string, error> wire::read(std::size_t count) {
  while (unread_.size() < count)
    if (auto received = read_more(); !received) return tl::unexpected(received.error());
  auto out = unread_.substr(0, count);
  unread_.erase(0, count);
  return out;
}

outcome wire::send_message(const memory_response& what) {
  const auto text = std::string_view{what ? *what : what.error().message}.substr(
      0, memory_channel::text_max_bytes);
  std::string bytes;
  for (const unsigned shift : {0U, 8U, 16U}) bytes += static_cast<char>(text.size() >> shift);
  bytes += static_cast<char>(what ? errc::ok : what.error().code);
  return write(bytes.append(text));
}

memory_response wire::receive_message() {
  const auto head = read(text_head_bytes);
  if (!head) return head;
  const auto at = [&head](std::size_t i) -> std::size_t {
    return static_cast<unsigned char>((*head)[i]);
  };
  const auto length = at(0) | at(1) << 8U | at(2) << 16U;
  if (length > memory_channel::text_max_bytes || at(3) >= errc_count)
    return lost("it does not use Blixard's protocol");
  auto text = read(length);
  if (!text || static_cast<errc>(at(3)) == errc::ok) return text;
  return tl::unexpected(make_error(static_cast<errc>(at(3)), std::move(*text)));
}

outcome wire::dial(const memory_channel::settings& as,
                   const memory_channel::outgoing_request& what) {
  net::peer_dial dial{{what.cluster, as.self, what.to, net::channel::memory}};
  is_tls_ = as.tls != nullptr;
  if (is_tls_) scratch_.make();
  auto stream = dial.connect(what.address, as.tls.get(), scratch_);
  if (!stream) return lost(stream.error().message);
  stream_ = std::move(*stream);
  tls_ = dial.tls();
  set_timeout(memory_channel::request_timeout_ms);
  if (auto ready = wait(POLLOUT); !ready) return ready;
  if (const int code = net::connect_result(stream_->fd()); code != 0)
    return lost(what.address + ": " + system_text(code));
  if (auto sent = write(dial.hello_bytes()); !sent) return sent;
  for (;;) {
    const auto length = dial.verify(std::as_bytes(std::span{unread_}));
    if (!length) return lost(length.error().message);
    unread_.erase(0, *length);
    if (*length != 0) return {};
    if (auto received = read_more(); !received) return received;
  }
}

void wire::forward_stream(const stream_receiver& receiver) {
  if (!is_tls_) return receiver(duplicate(stream_->fd()));
  std::array<int, 2> pair{};
  if (::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair.data()) != 0) return receiver({});
  const unique_fd ours{pair[0]};
  const int buffer_bytes = 4 * block_bytes;
  for (const int end : pair)
    ::setsockopt(end, SOL_SOCKET, SO_SNDBUF, &buffer_bytes, sizeof buffer_bytes);
  receiver(unique_fd{pair[1]});
  pump(ours);
}

/// Copies data in both directions. Data that one side sent before closing is still delivered,
/// because it may be the final status.
void wire::pump(const unique_fd& qemu) {
  std::vector<char> block(block_bytes);
  std::string_view out;  // from QEMU
  std::string_view in;   // to QEMU
  for (set_timeout(memory_channel::idle_timeout_ms);;) {
    if (out.empty() && !is_held_) {
      const ssize_t n = ::recv(qemu.get(), block.data(), block.size(), MSG_DONTWAIT);
      if (n == 0 || (n < 0 && errno != EAGAIN && errno != EINTR)) return;
      if (n > 0) out = {block.data(), static_cast<std::size_t>(n)};
    }
    const auto has_put = put(out);
    if (!has_put) return;
    if (in.empty()) {
      const auto received_bytes = get();
      if (!received_bytes) return;
      in = *received_bytes;
    }
    const ssize_t given =
        in.empty() ? 0 : ::send(qemu.get(), in.data(), in.size(), MSG_DONTWAIT | MSG_NOSIGNAL);
    if (given < 0 && errno != EAGAIN && errno != EINTR) return;
    if (given > 0) in.remove_prefix(static_cast<std::size_t>(given));
    if (*has_put || given > 0) set_timeout(memory_channel::idle_timeout_ms);
    const bool has_out = !out.empty() || is_held_;
    if (!wait(static_cast<short>((has_out ? POLLOUT : 0) | (in.empty() ? POLLIN : 0)), qemu.get(),
              static_cast<short>((has_out ? 0 : POLLIN) | (in.empty() ? 0 : POLLOUT))))
      return;
  }
}

}  // namespace

struct memory_channel::call {
  node_id peer;
  unique_fd stop_fd{::eventfd(0, EFD_CLOEXEC)};

  void end() const { (void)::eventfd_write(stop_fd.get(), 1); }
};

worker::outcome memory_channel::start(node_id peer, std::function<void(call&)> work) {
  auto fresh = std::make_shared<call>();
  if (!fresh->stop_fd) return tl::unexpected(system_error("cannot create an eventfd"));
  fresh->peer = peer;
  const std::scoped_lock hold{mutex_};
  std::erase_if(calls_, [](const auto& one) { return one.expired(); });
  calls_.push_back(fresh);
  return worker_.start([own = std::move(fresh), run = std::move(work)] { run(*own); });
}

void memory_channel::submit(outgoing_request what,
                            std::function<void(memory_response, unique_fd)> done) {
  const auto to = what.to;
  const auto started =
      start(to, [this, asked = std::move(what), done](call& own) { dial(own, asked, done); });
  if (started) return;
  const auto& why = started.error();
  done(lost(why.code == errc::overloaded ? "this node is migrating too many VMs in parallel"
                                         : why.message),
       {});
}

void memory_channel::dial(call& own, const outgoing_request& what,
                          const std::function<void(memory_response, unique_fd)>& done) {
  wire connection{own.stop_fd.get()};
  const auto asked =
      connection.dial(settings_, what).and_then([&] { return connection.send_message(what.text); });
  if (!asked) return done(tl::unexpected(asked.error()), {});
  connection.set_timeout(idle_timeout_ms);
  auto response = connection.receive_message();
  if (!response || !what.streams) return done(std::move(response), {});
  connection.forward_stream([&](unique_fd qemu) {
    if (!qemu) response = lost(system_error("no descriptor for the memory").message);
    done(std::move(response), std::move(qemu));
  });
}

void memory_channel::serve(node_id from, std::unique_ptr<net::byte_stream> stream) {
  auto held = std::make_shared<std::unique_ptr<net::byte_stream>>(std::move(stream));
  (void)start(from, [this, held](call& own) { answer(own, std::move(*held)); });
}

void memory_channel::answer(call& own, std::unique_ptr<net::byte_stream> stream) {
  wire connection{own.stop_fd.get()};
  connection.attach(std::move(stream), settings_.tls != nullptr);
  auto text = connection.receive_message();
  if (!text) return;
  struct reply {
    unique_fd is_present{::eventfd(0, EFD_CLOEXEC)};
    std::promise<std::pair<memory_response, stream_receiver>> what;
  };
  const auto slot = std::make_shared<reply>();
  auto answered = slot->what.get_future();
  settings_.on_request(
      {own.peer, std::move(*text), [slot](memory_response a, stream_receiver receiver) {
         slot->what.set_value({std::move(a), std::move(receiver)});
         (void)::eventfd_write(slot->is_present.get(), 1);
       }});
  connection.set_timeout(idle_timeout_ms);
  while (answered.wait_for(std::chrono::seconds{0}) != std::future_status::ready)
    if (!connection.wait(0, slot->is_present.get(), POLLIN)) return;
  const auto [response, receiver] = answered.get();
  const auto sent = connection.send_message(response);
  if (response && receiver) sent ? connection.forward_stream(receiver) : receiver({});
}

void memory_channel::close_connections_of(node_id peer) {
  const std::scoped_lock hold{mutex_};
  for (const auto& known : calls_)
    if (const auto one = known.lock(); one && one->peer == peer) one->end();
}

void memory_channel::stop() {
  worker_.request_stop();
  {
    const std::scoped_lock hold{mutex_};
    for (const auto& known : calls_)
      if (const auto one = known.lock()) one->end();
  }
  worker_.stop();
}

}  // namespace blixard::vm
