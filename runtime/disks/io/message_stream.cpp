#include "runtime/disks/io/message_stream.hpp"

#include <poll.h>

#include <algorithm>
#include <array>
#include <cstring>
#include <utility>

#include "messages/check.hpp"
#include "runtime/base/os/system.hpp"

namespace blixard::disks {
namespace {

// A read requests the rest of a large body and only this much more, because the excess has to be
// moved to the front of the buffer.
constexpr std::size_t read_ahead_bytes = net::byte_stream::read_min_bytes;
constexpr std::size_t initial_buffer_bytes = 2 * read_ahead_bytes;

}  // namespace

message_stream::message_stream(std::unique_ptr<net::byte_stream> stream,
                               std::shared_ptr<const net::tls_outcome> tls)
    : stream_(std::move(stream)), tls_(std::move(tls)), in_(buffer::make(initial_buffer_bytes)) {}

short message_stream::events() const noexcept {
  return static_cast<short>(blocked_ ? POLLIN | POLLOUT : POLLIN);
}

tl::unexpected<error> message_stream::stream_error(const net::io_result& by) const {
  if (by.status == net::io_status::refused && tls_ && tls_->problem) {
    const auto& why = *tls_->problem;
    return tl::unexpected(make_error(errc::unauthenticated, why.message, why.hint));
  }
  if (by.status == net::io_status::failed)
    return tl::unexpected(make_error(errc::unavailable, system_text(by.error)));
  return tl::unexpected(make_error(errc::unavailable, "the connection was cut"));
}

// ---------------------------------------------------------------- sending

void message_stream::send(const message& m, slice body, std::optional<std::uint32_t> crc) {
  CHECK_LE(body.size(), body_max_bytes);
  chunk p;
  p.head = encode({m, static_cast<std::uint32_t>(body.size()), crc ? *crc : crc_of(body.bytes())});
  p.head_bytes = header_bytes;
  p.body = std::move(body);
  queued_ += p.size();
  const bool only = out_.empty();
  const auto at = out_.push_back(std::move(p));
  if (only) first_ = at;
}

void message_stream::send_bytes(slice bytes) {
  queued_ += bytes.size();
  const bool only = out_.empty();
  chunk p;
  p.body = std::move(bytes);
  const auto at = out_.push_back(std::move(p));
  if (only) first_ = at;
}

tl::expected<void, error> message_stream::flush(std::size_t max_bytes) {
  std::array<iovec, 2 * chunks_per_write> regions;
  needs_read_ = false;
  while ((!out_.empty() && max_bytes > 0) || blocked_) {
    std::size_t n = 0;
    std::size_t skip = sent_;
    std::size_t asked = 0;
    const auto add = [&](const std::byte* at, std::size_t size) {
      const auto before = std::min(skip, size);
      skip -= before;
      const auto taken = std::min(size - before, max_bytes - asked);
      if (taken == 0) return;
      regions[n++] = {const_cast<std::byte*>(at) + before, taken};
      asked += taken;
    };
    const auto count = std::min(out_.size(), chunks_per_write);
    for (std::size_t i = 0; i < count; ++i) {
      const auto& p = out_.at(first_ + i);
      add(p.head.data(), p.head_bytes);
      add(p.body.data(), p.body.size());
    }
    const auto done = stream_->write(std::span{regions}.first(n));
    switch (done.status) {
      case net::io_status::ok:
      case net::io_status::would_block:
        break;
      case net::io_status::needs_read:
        needs_read_ = true;
        blocked_ = false;
        return {};
      case net::io_status::end:
      case net::io_status::cut:
      case net::io_status::failed:
      case net::io_status::refused:
        return stream_error(done);
    }
    account_sent(done.bytes);
    max_bytes -= done.bytes;
    blocked_ = done.held > 0 || done.bytes < asked;
    if (blocked_) return {};
  }
  return {};
}

void message_stream::account_sent(std::size_t bytes) {
  queued_ -= bytes;
  sent_ += bytes;
  while (!out_.empty() && sent_ >= out_.at(first_).size()) {
    sent_ -= out_.pop_front().size();
    ++first_;
  }
}

// ---------------------------------------------------------------- receiving

// Makes space in the input buffer for the rest of the current message plus read_ahead_bytes.
void message_stream::make_space() {
  if (begin_ == end_) begin_ = end_ = 0;
  const auto have = end_ - begin_;
  const auto needed = std::max(partial_message_bytes_, have) + read_ahead_bytes;
  if (in_->capacity() - begin_ >= needed) return;
  ref<buffer> to = in_;
  if (in_->capacity() < needed) to = buffer::make(header_bytes + body_max_bytes + read_ahead_bytes);
  std::memmove(to->data(), in_->data() + begin_, have);
  in_ = std::move(to);
  begin_ = 0;
  end_ = have;
}

tl::expected<bool, error> message_stream::read() {
  make_space();
  const auto missing =
      partial_message_bytes_ > end_ - begin_ ? partial_message_bytes_ - (end_ - begin_) : 0;
  auto space = in_->capacity() - end_;
  if (missing > 0) space = std::min(space, missing + read_ahead_bytes);
  const iovec region{in_->data() + end_, space};
  const auto got = stream_->read({&region, 1});
  switch (got.status) {
    case net::io_status::ok:
      end_ += got.bytes;
      break;
    case net::io_status::would_block:
    case net::io_status::needs_read:
      break;
    case net::io_status::end:
      return tl::unexpected(make_error(errc::unavailable, "the other side closed the connection"));
    case net::io_status::cut:
    case net::io_status::failed:
    case net::io_status::refused:
      return stream_error(got);
  }
  if (got.held > 0) blocked_ = true;  // TLS has its own output to send
  if (needs_read_)
    if (auto ok = flush(read_ahead_bytes); !ok) return tl::unexpected(ok.error());
  return got.status == net::io_status::ok;
}

tl::expected<std::optional<message_stream::received>, error> message_stream::next() {
  const auto bytes = unread();
  if (bytes.size() < header_bytes) return std::nullopt;
  const auto e = decode(bytes);
  if (!e)
    return tl::unexpected(
        make_error(errc::unavailable, "the received data is damaged or is not a message"));
  partial_message_bytes_ = header_bytes + e->body_bytes;
  if (bytes.size() < partial_message_bytes_) return std::nullopt;
  const auto body = bytes.subspan(header_bytes, e->body_bytes);
  if (crc_of(body) != e->body_crc)
    return tl::unexpected(make_error(errc::unavailable, "the received data is damaged"));
  begin_ += std::exchange(partial_message_bytes_, 0);
  return received{e->head, body};
}

}  // namespace blixard::disks
