#include "runtime/vm/guest/screen_viewers.hpp"

#include <linux/sockios.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

#include <algorithm>
#include <cerrno>
#include <string_view>

#include "messages/domain/vm_screen.hpp"

namespace blixard::vm {
namespace {

tl::unexpected<error> viewer_is_gone() {
  return tl::unexpected(make_error(errc::conflict,
                                   "the screen was closed: the VM has stopped or migrated, or its "
                                   "node was restarted",
                                   "open it again"));
}

tl::unexpected<error> bad_offset() {
  return tl::unexpected(
      make_error(errc::invalid_argument, "the offset does not follow the previous one"));
}

bool would_block() { return errno == EAGAIN || errno == EINTR; }

}  // namespace

void screen_viewers::handle_request(const pb::ScreenCall& call, screen_handler done,
                                    std::uint64_t now_ms) {
  const auto one = std::ranges::find(viewers_, call.id(), &viewer::id);
  const bool is_known = one != viewers_.end();
  if (call.step() == pb::ScreenCall::OPEN)
    return is_known ? done(pb::ScreenPiece{}) : done(open(call.id(), now_ms));
  if (call.step() == pb::ScreenCall::CLOSE) {
    if (is_known) {
      close_viewer(*one);
      close_after_input(std::move(one->socket));
      viewers_.erase(one);
    }
    return done(pb::ScreenPiece{});
  }
  if (!is_known) return done(viewer_is_gone());
  one->last_active_ms = now_ms;
  if (call.step() == pb::ScreenCall::WRITE) return done(write(*one, call));
  if (call.step() != pb::ScreenCall::READ)
    return done(tl::unexpected(
        make_error(errc::unsupported, "this node does not support that screen request")));
  read(*one, call, std::move(done), now_ms);
  if (!serve(*one, now_ms)) viewers_.erase(one);
}

tl::expected<pb::ScreenPiece, error> screen_viewers::open(std::uint64_t id, std::uint64_t now_ms) {
  if (viewers_.size() >= viewers_max) {
    const auto idle = std::ranges::find_if(viewers_, [now_ms](const viewer& v) {
      return !v.pending_read && now_ms >= v.last_active_ms + replaceable_after_ms;
    });
    if (idle == viewers_.end())
      return tl::unexpected(error{.code = errc::overloaded,
                                  .message = "the screen has " + std::to_string(viewers_max) +
                                             " viewers, which is the limit",
                                  .hint = "close one of them; screenshots still work",
                                  .retry_after_ms = replaceable_after_ms});
    viewers_.erase(idle);
  }
  auto slot = budget_.reserve_viewer_slot();
  if (!slot) return tl::unexpected(std::move(slot.error()));
  auto socket = connect_();
  if (!socket) return tl::unexpected(std::move(socket.error()));
  auto& added = viewers_.emplace_back();
  added.id = id;
  added.slot = std::move(*slot);
  added.socket = std::move(*socket);
  added.last_active_ms = now_ms;
  return pb::ScreenPiece{};
}

tl::expected<pb::ScreenPiece, error> screen_viewers::write(viewer& v, const pb::ScreenCall& call) {
  if (call.offset() > v.written_bytes) return bad_offset();
  std::string_view fresh = call.data();
  fresh.remove_prefix(std::min<std::uint64_t>(fresh.size(), v.written_bytes - call.offset()));
  const auto n = ::send(v.socket.get(), fresh.data(), fresh.size(), MSG_NOSIGNAL | MSG_DONTWAIT);
  if (n < 0 && !would_block()) return viewer_is_gone();
  if (n > 0) v.written_bytes += static_cast<std::uint64_t>(n);
  pb::ScreenPiece taken;
  taken.set_bytes(v.written_bytes);
  return taken;
}

void screen_viewers::read(viewer& v, const pb::ScreenCall& call, screen_handler done,
                          std::uint64_t now_ms) {
  if (call.offset() < v.unacknowledged_offset || call.offset() > v.sent_offset)
    return done(bad_offset());
  budget_.acknowledge(v.id, call.offset());
  v.unacknowledged.erase(0, call.offset() - v.unacknowledged_offset);
  v.unacknowledged_offset = call.offset();
  // Complete any earlier READ: its client has lost the connection or timed out.
  if (const auto before = std::exchange(v.pending_read, std::move(done))) before(pb::ScreenPiece{});
  v.read_deadline_ms = now_ms + std::min<std::uint64_t>(call.wait_ms(), wait_max_ms);
}

bool screen_viewers::serve(viewer& v, std::uint64_t now_ms) {
  if (!v.pending_read) return now_ms < v.last_active_ms + idle_timeout_ms;
  if (v.unacknowledged.empty()) {
    v.unacknowledged.resize(screen_chunk_bytes);
    const auto n =
        ::recv(v.socket.get(), v.unacknowledged.data(), v.unacknowledged.size(), MSG_DONTWAIT);
    if (n == 0 || (n < 0 && !would_block())) {
      close_viewer(v);
      return false;
    }
    v.unacknowledged.resize(n < 0 ? 0 : static_cast<std::size_t>(n));
  }
  if (v.unacknowledged.empty() && now_ms < v.read_deadline_ms) return true;
  pb::ScreenPiece next;
  next.set_data(v.unacknowledged.substr(
      0, budget_.reserve(v.id, v.unacknowledged_offset, v.unacknowledged.size(), now_ms)));
  v.sent_offset = std::max(v.sent_offset, v.unacknowledged_offset + next.data().size());
  v.last_active_ms = now_ms;
  std::exchange(v.pending_read, {})(std::move(next));
  return true;
}

void screen_viewers::close_viewer(viewer& v) {
  if (v.pending_read) std::exchange(v.pending_read, {})(viewer_is_gone());
}

void screen_viewers::close_after_input(unique_fd socket) {
  ::shutdown(socket.get(), SHUT_WR);
  closing_.push_back(std::move(socket));
  closing_.remove_if([](const unique_fd& fd) {
    int unread_bytes = 0;
    return ::ioctl(fd.get(), SIOCOUTQ, &unread_bytes) != 0 || unread_bytes == 0;
  });
  if (closing_.size() > viewers_max) closing_.pop_front();
}

void screen_viewers::work(std::uint64_t now_ms) {
  for (auto one = viewers_.begin(); one != viewers_.end();)
    one = serve(*one, now_ms) ? std::next(one) : viewers_.erase(one);
}

void screen_viewers::close_all() {
  for (auto& one : viewers_) close_viewer(one);
  viewers_.clear();
  closing_.clear();
}

std::optional<std::uint64_t> screen_viewers::deadline() const {
  std::optional<std::uint64_t> first;
  for (const auto& v : viewers_)
    first = std::min(first.value_or(UINT64_MAX),
                     v.pending_read ? v.read_deadline_ms : v.last_active_ms + idle_timeout_ms);
  return first;
}

}  // namespace blixard::vm
