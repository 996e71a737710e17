#include "runtime/disks/io/link.hpp"

#include <poll.h>

#include <utility>

#include "messages/check.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/disks/files/stamp.hpp"
#include "runtime/net/io/socket.hpp"

namespace blixard::disks {

int link::fd() const noexcept { return stream_ ? stream_->fd() : -1; }

short link::events() const noexcept {
  if (state_ == state::connecting) return POLLOUT;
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
  stream_.reset();
  dial_.reset();
  state_ = state::closed;
  opened_ = 0;
  remote_stamp_.reset();
  has_activity_ = false;
}

tl::expected<void, error> link::turn() {
  CHECK(state_ != state::closed);
  if (state_ == state::connecting) {
    if (const int code = net::connect_result(stream_->fd()); code != 0)
      return tl::unexpected(make_error(errc::unavailable, system_text(code)));
    stream_->send_bytes(slice::copy_of(dial_->hello_bytes()));
    state_ = state::greeting;
    return stream_->flush();
  }
  const auto has_data = stream_->read();
  if (!has_data) return tl::unexpected(has_data.error());
  has_activity_ = has_activity_ || *has_data;
  if (state_ == state::greeting)
    if (auto ok = read_hello(); !ok) return ok;
  if (state_ == state::opening)
    if (auto ok = read_open_replies(); !ok) return ok;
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
  return stream_->next();
}

}  // namespace blixard::disks
