#include "runtime/disks/io/link.hpp"

#include <poll.h>
#include <sys/socket.h>

#include <utility>

#include "messages/check.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/disks/files/stamp.hpp"
#include "runtime/net/io/socket.hpp"

namespace blixard::disks {

int link::fd() const noexcept {
  if (is_lent()) return sender_->fd();
  return stream_ ? stream_->fd() : -1;
}

short link::events() const noexcept {
  if (state_ == state::connecting) return POLLOUT;
  if (is_lent()) return POLLIN;
  return stream_ ? stream_->events() : short{0};
}

tl::expected<void, error> link::dial(node_id to, const std::string& where,
                                     std::uint64_t generation) {
  close();
  dial_.emplace(net::peer_dial::endpoints{writer_.cluster, writer_.self, to, net::channel::disk});
  auto stream = dial_->connect(where, writer_.tls.get(), scratch_);
  if (!stream) return tl::unexpected(stream.error());
  stream_ = std::make_unique<message_stream>(std::move(*stream), dial_->tls());
  generation_ = generation;
  state_ = state::connecting;
  return {};
}

void link::close() noexcept {
  sender_.reset();
  is_recalled_ = false;
  stream_.reset();
  dial_.reset();
  state_ = state::closed;
  opened_ = 0;
  remote_stamp_.reset();
}

void link::reset() noexcept {
  const linger reset_on_close{1, 0};
  if (stream_)
    ::setsockopt(stream_->fd(), SOL_SOCKET, SO_LINGER, &reset_on_close, sizeof reset_on_close);
  close();
}

void link::send(const message& m, slice body, std::optional<std::uint32_t> crc) {
  is_lent() ? sender_->send(m, std::move(body), crc) : stream_->send(m, std::move(body), crc);
}

bool link::wants_flush() const noexcept {
  if (is_lent()) return sender_->wants_wake();
  return stream_ && stream_->queued_bytes() > 0 && state_ != state::connecting;
}

bool link::is_worth_lending() const noexcept {
  return is_frozen_ != nullptr && is_ready() && stream_->queued_bytes() >= send_thread::step_bytes;
}

tl::expected<void, error> link::flush() {
  if (is_lent()) {
    sender_->wake();
    return {};
  }
  if (!is_worth_lending()) return stream_->flush();
  if (!sender_) sender_ = std::make_unique<send_thread>(*stream_, scratch_, *is_frozen_);
  return sender_->lend() ? tl::expected<void, error>{} : stream_->flush();
}

bool link::recall() {
  is_recalled_ = is_lent();
  if (is_recalled_) sender_->recall();
  return is_recalled_;
}

tl::expected<void, error> link::turn() {
  CHECK(state_ != state::closed);
  if (is_lent())
    if (auto ok = sender_->collect(); !ok || !std::exchange(is_recalled_, false)) return ok;
  if (state_ == state::connecting) {
    if (const int code = net::connect_result(stream_->fd()); code != 0)
      return tl::unexpected(make_error(errc::unavailable, system_text(code)));
    stream_->send_bytes(slice::copy_of(dial_->hello_bytes()));
    state_ = state::greeting;
    return stream_->flush();
  }
  if (const auto ok = stream_->read(); !ok) return tl::unexpected(ok.error());
  if (state_ == state::greeting)
    if (auto ok = read_hello(); !ok) return ok;
  if (state_ == state::opening)
    if (auto ok = read_open_replies(); !ok) return ok;
  if (is_worth_lending()) return {};  // flush() does that, after the replies have been taken
  return stream_->flush();
}

tl::expected<void, error> link::read_hello() {
  const auto length = dial_->verify(stream_->unread());
  if (!length) return tl::unexpected(length.error());
  if (*length == 0) return {};
  stream_->skip(*length);
  open_disks();
  return {};
}

void link::open_disks() {
  for (std::size_t i = 0; i < writer_.disks.size(); ++i) {
    const auto& disk = writer_.disks[i];
    const message m{.what = verb::open,
                    .disk = static_cast<std::uint8_t>(i),
                    .offset = generation_,
                    .length = disk.bytes};
    stream_->send(m, slice::copy_of(disk.id + writer_.owner));
  }
  state_ = writer_.disks.empty() ? state::ready : state::opening;
}

tl::expected<void, error> link::read_open_replies() {
  while (state_ == state::opening) {
    const auto next = stream_->next();
    if (!next) return tl::unexpected(next.error());
    if (!*next) return {};
    const auto& [head, body] = **next;
    if (head.result != errc::ok)
      return tl::unexpected(make_error(
          head.result, std::string{reinterpret_cast<const char*>(body.data()), body.size()}));
    if (head.what != verb::open) continue;
    if (!writer_.disks[opened_].unstamped) {
      const auto reported = stamp_of(head.offset, head.length);
      remote_stamp_ = remote_stamp_ ? common(*remote_stamp_, reported) : reported;
    }
    if (++opened_ == writer_.disks.size()) state_ = state::ready;
  }
  return {};
}

tl::expected<std::optional<message_stream::received>, error> link::next() {
  if (state_ != state::ready) return std::nullopt;
  if (auto reply = sender_ ? sender_->next() : std::nullopt; reply || is_lent()) return reply;
  return stream_->next();
}

}  // namespace blixard::disks
