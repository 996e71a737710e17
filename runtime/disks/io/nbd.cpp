#include "runtime/disks/io/nbd.hpp"

#include <endian.h>
#include <poll.h>
#include <sys/socket.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstring>
#include <span>
#include <string_view>

#include "messages/check.hpp"
#include "runtime/base/os/system.hpp"

namespace blixard::disks {
namespace {

constexpr std::size_t in_bytes = 64 * limits::KiB;
constexpr int socket_buffer_bytes = 2 * static_cast<int>(limits::MiB);
constexpr std::uint32_t block_preferred_bytes = 4096;

constexpr std::uint64_t greeting_magic = 0x4E42444D41474943;  // "NBDMAGIC"
constexpr std::uint64_t option_magic = 0x49484156454F5054;    // "IHAVEOPT"
constexpr std::uint64_t option_reply_magic = 0x0003E889045565A9;
constexpr std::uint32_t request_magic = 0x25609513;
constexpr std::uint32_t reply_magic = 0x67446698;
constexpr std::uint32_t chunk_magic = 0x668E33EF;
constexpr std::size_t option_header_bytes = 16;
constexpr std::size_t request_bytes = 28;
constexpr std::size_t option_max_bytes = 8 * limits::KiB;

namespace handshake {
constexpr std::uint16_t fixed_newstyle = 1;
constexpr std::uint16_t no_zeroes = 2;
}  // namespace handshake

namespace option {
constexpr std::uint32_t export_name = 1, abort = 2, info = 6, go = 7;
constexpr std::uint32_t structured_replies = 8, set_contexts = 10;
constexpr std::uint32_t ack = 1, is_info = 3, is_context = 4, unsupported = 0x80000001;
constexpr std::uint16_t info_export = 0, info_block_size = 3;
}  // namespace option

namespace command {
constexpr std::uint16_t read = 0, write = 1, disconnect = 2, flush = 3, trim = 4, zeroes = 6;
constexpr std::uint16_t block_status = 7;
constexpr std::uint16_t flag_fua = 1;
}  // namespace command

namespace chunk {
constexpr std::uint16_t flag_done = 1;
constexpr std::uint16_t data = 1, block_status = 5, failure = 32'769;
constexpr std::uint32_t allocation_context = 1, hole_of_zeroes = 3;
}  // namespace chunk

// HAS_FLAGS, SEND_FLUSH, SEND_FUA, SEND_TRIM, SEND_WRITE_ZEROES
constexpr std::uint16_t export_flags = 1 | 4 | 8 | 32 | 64;

template <class T>
T big(T value) noexcept {
  if constexpr (sizeof(T) == 8) return htobe64(value);
  if constexpr (sizeof(T) == 4) return htobe32(value);
  if constexpr (sizeof(T) == 2) return htobe16(value);
}

template <class T>
T read_big_endian(std::span<const std::byte> from, std::size_t at) noexcept {
  T value;
  std::memcpy(&value, from.data() + at, sizeof value);
  return big(value);
}

/// Concatenates integers in network byte order.
template <class... T>
auto pack(T... values) noexcept {
  std::array<std::byte, (sizeof(T) + ...)> out;
  std::size_t at = 0;
  const auto add = [&](auto value) {
    value = big(value);
    std::memcpy(out.data() + at, &value, sizeof value);
    at += sizeof value;
  };
  (add(values), ...);
  return out;
}

std::optional<nbd_request::kind> kind_of_command(std::uint16_t what) noexcept {
  switch (what) {
    case command::read:
      return nbd_request::kind::read;
    case command::write:
      return nbd_request::kind::write;
    case command::flush:
      return nbd_request::kind::flush;
    case command::trim:
      return nbd_request::kind::trim;
    case command::zeroes:
      return nbd_request::kind::zeroes;
    case command::block_status:
      return nbd_request::kind::block_status;
    default:
      return std::nullopt;
  }
}

}  // namespace

tl::expected<std::pair<unique_fd, unique_fd>, error> make_nbd_pair() {
  std::array<int, 2> ends{};
  if (::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends.data()) != 0)
    return tl::unexpected(system_error("cannot create a socket pair"));
  for (const int end : ends)  // only root may exceed the system's buffer limit
    if (::setsockopt(end, SOL_SOCKET, SO_SNDBUFFORCE, &socket_buffer_bytes, sizeof(int)) != 0)
      (void)::setsockopt(end, SOL_SOCKET, SO_SNDBUF, &socket_buffer_bytes, sizeof(int));
  return std::pair{unique_fd{ends[0]}, unique_fd{ends[1]}};
}

nbd_server::nbd_server(unique_fd socket, std::uint64_t bytes, std::uint32_t alignment,
                       routing::buffer_pool& pool)
    : socket_(std::move(socket)), bytes_(bytes), alignment_(alignment), pool_(pool), in_(in_bytes) {
  out_.reserve(unsent_max);
  put(pack(greeting_magic, option_magic,
           std::uint16_t{handshake::fixed_newstyle | handshake::no_zeroes}));
}

short nbd_server::events() const noexcept {
  const bool has_space = partial_write_ || end_ - begin_ < in_.size();
  return static_cast<short>((has_space ? POLLIN : 0) | (out_.empty() ? 0 : POLLOUT));
}

void nbd_server::put(std::span<const std::byte> head, slice data) {
  if (out_.size() == unsent_max) disconnect();
  if (!socket_) return;
  auto& next = out_.emplace_back();
  CHECK_LE(head.size(), next.head.size());
  std::ranges::copy(head, next.head.begin());
  next.head_bytes = head.size();
  next.data = std::move(data);
}

void nbd_server::flush() {
  while (socket_ && !out_.empty()) {
    std::array<iovec, 2 * unsent_max> regions;
    msghdr message{};
    message.msg_iov = regions.data();
    auto skip = sent_;
    for (const auto& one : out_)
      for (const auto part : {std::span{one.head}.first(one.head_bytes), one.data.bytes()}) {
        if (part.size() > skip)
          regions[message.msg_iovlen++] = {const_cast<std::byte*>(part.data()) + skip,
                                           part.size() - skip};
        skip -= std::min(skip, part.size());
      }
    const auto n = ::sendmsg(socket_.get(), &message, MSG_NOSIGNAL | MSG_DONTWAIT);
    if (n < 0 && errno == EINTR) continue;
    if (n < 0 && errno == EAGAIN) return;
    if (n < 0) return disconnect();
    sent_ += static_cast<std::size_t>(n);
    auto next = out_.begin();
    for (; next != out_.end() && sent_ >= next->head_bytes + next->data.size(); ++next)
      sent_ -= next->head_bytes + next->data.size();
    out_.erase(out_.begin(), next);
  }
}

tl::expected<bool, error> nbd_server::read() {
  const auto left = end_ - begin_;
  if (begin_ > 0 && left > 0) std::memmove(in_.data(), in_.data() + begin_, left);
  begin_ = 0;
  end_ = left;
  std::array<iovec, 2> regions;
  std::size_t count = 0;
  const std::size_t missing = partial_write_ ? partial_write_->length - write_received_bytes_ : 0;
  if (missing > 0) regions[count++] = {partial_write_->data.bytes().last(missing).data(), missing};
  if (end_ < in_.size()) regions[count++] = {in_.data() + end_, in_.size() - end_};
  if (count == 0) return false;
  msghdr message{};
  message.msg_iov = regions.data();
  message.msg_iovlen = count;
  ssize_t n = 0;
  do n = ::recvmsg(socket_.get(), &message, MSG_DONTWAIT);
  while (n < 0 && errno == EINTR);
  if (n < 0 && errno == EAGAIN) return false;
  if (n <= 0) {
    disconnect();
    return false;
  }
  const auto taken = std::min(static_cast<std::size_t>(n), missing);
  write_received_bytes_ += taken;
  end_ += static_cast<std::size_t>(n) - taken;
  if (phase_ != phase::requests)
    if (auto ok = run_handshake(); !ok) return tl::unexpected(ok.error());
  return true;
}

// ---------------------------------------------------------------- handshake

tl::expected<void, error> nbd_server::run_handshake() {
  if (phase_ == phase::flags && !parse_client_flags()) return {};
  while (phase_ == phase::options) {
    const auto more = parse_option();
    if (!more) return tl::unexpected(more.error());
    if (!*more) break;
  }
  flush();
  return {};
}

bool nbd_server::parse_client_flags() {
  if (unread().size() < 4) return false;
  begin_ += 4;
  phase_ = phase::options;
  return true;
}

/// Handles one option. Returns false if no complete option is buffered, or the client aborted.
tl::expected<bool, error> nbd_server::parse_option() {
  const auto bytes = unread();
  if (bytes.size() < option_header_bytes) return false;
  const auto what = read_big_endian<std::uint32_t>(bytes, 8);
  const auto size = read_big_endian<std::uint32_t>(bytes, 12);
  if (read_big_endian<std::uint64_t>(bytes, 0) != option_magic || size > option_max_bytes)
    return tl::unexpected(make_error(errc::invalid_argument, "QEMU sent an invalid NBD handshake"));
  if (bytes.size() < option_header_bytes + size) return false;
  begin_ += option_header_bytes + size;
  switch (what) {
    case option::export_name:
      put(pack(bytes_, export_flags));
      phase_ = phase::requests;
      break;
    case option::structured_replies:
      is_structured_ = true;
      answer_option(what, option::ack, {});
      break;
    case option::set_contexts:
      answer_contexts(bytes.subspan(option_header_bytes, size));
      break;
    case option::abort:
      answer_option(what, option::ack, {});
      flush();
      disconnect();
      return false;
    case option::info:
    case option::go:
      answer_export(what);
      if (what == option::go) phase_ = phase::requests;
      break;
    default:
      answer_option(what, option::unsupported, {});
  }
  return true;
}

void nbd_server::answer_option(std::uint32_t option, std::uint32_t what,
                               std::span<const std::byte> data) {
  put(pack(option_reply_magic, option, what, static_cast<std::uint32_t>(data.size())),
      slice::copy_of(data));
}

void nbd_server::answer_contexts(std::span<const std::byte> query) {
  const auto name = std::as_bytes(std::span{std::string_view{"base:allocation"}});
  if (std::search(query.begin(), query.end(), name.begin(), name.end()) != query.end()) {
    const auto id = pack(chunk::allocation_context);
    std::vector<std::byte> context(id.size() + name.size());
    std::ranges::copy(name, std::ranges::copy(id, context.begin()).out);
    answer_option(option::set_contexts, option::is_context, context);
  }
  answer_option(option::set_contexts, option::ack, {});
}

void nbd_server::answer_export(std::uint32_t what) {
  answer_option(what, option::is_info, pack(option::info_export, bytes_, export_flags));
  answer_option(
      what, option::is_info,
      pack(option::info_block_size, alignment_, block_preferred_bytes, request_max_bytes));
  answer_option(what, option::ack, {});
}

// ---------------------------------------------------------------- requests

bool nbd_server::has_next() const noexcept {
  if (phase_ != phase::requests || disconnected_) return false;
  return partial_write_ ? write_received_bytes_ == partial_write_->length
                        : end_ - begin_ >= request_bytes;
}

bool nbd_server::is_valid(const nbd_request& r) const noexcept {
  const bool has_data = r.what == nbd_request::kind::read || r.what == nbd_request::kind::write;
  return r.length != 0 && r.length <= bytes_ && r.offset <= bytes_ - r.length &&
         (r.offset | r.length) % alignment_ == 0 && (!has_data || r.length <= request_max_bytes);
}

/// QEMU does not align a TRIM, which is only advice. Returns false if no whole block is left.
bool nbd_server::round_inwards(nbd_request& trim) const noexcept {
  if (trim.length == 0 || trim.offset > bytes_ || trim.length > bytes_ - trim.offset) return true;
  const auto begin = (trim.offset + alignment_ - 1) / alignment_ * alignment_;
  const auto end = (trim.offset + trim.length) / alignment_ * alignment_;
  if (begin >= end) return false;
  trim.offset = begin;
  trim.length = static_cast<std::uint32_t>(end - begin);
  return true;
}

void nbd_server::begin_write(nbd_request r) {
  r.data = {pool_.acquire(r.length + page_bytes), r.length};
  write_received_bytes_ = std::min<std::size_t>(end_ - begin_, r.length);
  std::memcpy(r.data.bytes().data(), in_.data() + begin_, write_received_bytes_);
  begin_ += write_received_bytes_;
  partial_write_ = std::move(r);
}

std::optional<nbd_request> nbd_server::next() {
  while (has_next()) {
    if (partial_write_) return std::exchange(partial_write_, std::nullopt);
    const auto bytes = unread();
    const auto what = read_big_endian<std::uint16_t>(bytes, 6);
    const auto known = kind_of_command(what);
    nbd_request r{.what = known.value_or(nbd_request::kind::flush),
                  .durable = (read_big_endian<std::uint16_t>(bytes, 4) & command::flag_fua) != 0,
                  .handle = read_big_endian<std::uint64_t>(bytes, 8),
                  .offset = read_big_endian<std::uint64_t>(bytes, 16),
                  .length = read_big_endian<std::uint32_t>(bytes, 24),
                  .data = {}};
    begin_ += request_bytes;
    if (read_big_endian<std::uint32_t>(bytes, 0) != request_magic ||
        (what == command::write && !is_valid(r))) {
      disconnect();  // the start of the next request cannot be found
      begin_ = end_;
    } else if (what == command::disconnect) {
      disconnected_ = true;
    } else if (what == command::write) {
      begin_write(std::move(r));
    } else if (known == nbd_request::kind::trim && !round_inwards(r)) {
      reply(r, 0);
    } else if (what == command::flush || (known && is_valid(r))) {
      return r;
    } else {
      reply(r, EINVAL);
    }
  }
  return std::nullopt;
}

void nbd_server::reply(const nbd_request& to, int code) {
  // The protocol has few error codes. QEMU pauses the guest on ENOSPC, and reports others to it.
  const auto reported = static_cast<std::uint32_t>(
      code == 0 || code == EINVAL ? code : (code == ENOSPC || code == EDQUOT ? ENOSPC : EIO));
  const bool is_read = to.what == nbd_request::kind::read;
  if (!is_structured_ || !(is_read || to.what == nbd_request::kind::block_status))
    put(pack(reply_magic, reported, to.handle), is_read && code == 0 ? to.data.share() : slice{});
  else if (code == 0)
    put(pack(chunk_magic, chunk::flag_done, chunk::data, to.handle, to.length + 8, to.offset),
        to.data.share());
  else
    put(pack(chunk_magic, chunk::flag_done, chunk::failure, to.handle, 6U, reported,
             std::uint16_t{0}));
}

void nbd_server::reply_status(const nbd_request& to, std::uint32_t length, bool is_hole) {
  put(pack(chunk_magic, chunk::flag_done, chunk::block_status, to.handle, 12U,
           chunk::allocation_context, length, is_hole ? chunk::hole_of_zeroes : 0U));
}

}  // namespace blixard::disks
