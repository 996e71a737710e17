#include "runtime/vm/guest/screen_viewers.hpp"

#include <sys/socket.h>

#include <algorithm>
#include <cerrno>
#include <string_view>

#include "messages/domain/vm_screen.hpp"

namespace blixard::vm {
namespace {

tl::unexpected<error> viewer_is_gone() {
  return tl::unexpected(make_error(errc::conflict,
                                   "the screen was closed: the VM has stopped or moved, or its "
                                   "node was restarted",
                                   "open it again"));
}

tl::unexpected<error> out_of_step() {
  return tl::unexpected(
      make_error(errc::invalid_argument, "that offset does not follow the one before"));
}

bool would_block() { return errno == EAGAIN || errno == EINTR; }

}  // namespace

void screen_viewers::take(const pb::ScreenCall& call, screen_answer done, std::uint64_t now_ms) {
  const auto one = std::ranges::find(viewers_, call.id(), &viewer::id);
  const bool is_known = one != viewers_.end();
  if (call.step() == pb::ScreenCall::OPEN)
    return is_known ? done(pb::ScreenPiece{}) : done(open(call.id(), now_ms));
  if (call.step() == pb::ScreenCall::CLOSE) {
    if (is_known) {
      dismiss(*one);
      viewers_.erase(one);
    }
    return done(pb::ScreenPiece{});
  }
  if (!is_known) return done(viewer_is_gone());
  one->heard_ms = now_ms;
  if (call.step() == pb::ScreenCall::WRITE) return done(write(*one, call));
  if (call.step() != pb::ScreenCall::READ)
    return done(tl::unexpected(make_error(errc::unsupported, "this node does not know that step")));
  read(*one, call, std::move(done), now_ms);
  if (!serve(*one, now_ms)) viewers_.erase(one);
}

tl::expected<pb::ScreenPiece, error> screen_viewers::open(std::uint64_t id, std::uint64_t now_ms) {
  if (viewers_.size() >= viewers_max) {
    const auto idle = std::ranges::find_if(viewers_, [now_ms](const viewer& v) {
      return !v.waits && now_ms >= v.heard_ms + yields_after_ms;
    });
    if (idle == viewers_.end())
      return tl::unexpected(error{.code = errc::overloaded,
                                  .message = "the screen has " + std::to_string(viewers_max) +
                                             " viewers, the most it takes",
                                  .hint = "close one of them; pictures still work",
                                  .retry_after_ms = yields_after_ms});
    viewers_.erase(idle);
  }
  auto place = budget_.admit_viewer();
  if (!place) return tl::unexpected(std::move(place.error()));
  auto socket = connect_();
  if (!socket) return tl::unexpected(std::move(socket.error()));
  auto& added = viewers_.emplace_back();
  added.id = id;
  added.place = std::move(*place);
  added.socket = std::move(*socket);
  added.heard_ms = now_ms;
  return pb::ScreenPiece{};
}

tl::expected<pb::ScreenPiece, error> screen_viewers::write(viewer& v, const pb::ScreenCall& call) {
  if (call.offset() > v.written_bytes) return out_of_step();
  std::string_view fresh = call.data();
  fresh.remove_prefix(std::min<std::uint64_t>(fresh.size(), v.written_bytes - call.offset()));
  const auto n = ::send(v.socket.get(), fresh.data(), fresh.size(), MSG_NOSIGNAL | MSG_DONTWAIT);
  if (n < 0 && !would_block()) return viewer_is_gone();
  if (n > 0) v.written_bytes += static_cast<std::uint64_t>(n);
  pb::ScreenPiece taken;
  taken.set_bytes(v.written_bytes);
  return taken;
}

void screen_viewers::read(viewer& v, const pb::ScreenCall& call, screen_answer done,
                          std::uint64_t now_ms) {
  if (call.offset() < v.held_offset || call.offset() > v.sent_offset) return done(out_of_step());
  budget_.has_arrived(v.id, call.offset());
  v.held.erase(0, call.offset() - v.held_offset);
  v.held_offset = call.offset();
  // Who has waited until now has lost the connection, or patience.
  if (const auto before = std::exchange(v.waits, std::move(done))) before(pb::ScreenPiece{});
  v.waits_until_ms = now_ms + std::min<std::uint64_t>(call.wait_ms(), wait_max_ms);
}

bool screen_viewers::serve(viewer& v, std::uint64_t now_ms) {
  if (!v.waits) return now_ms < v.heard_ms + gone_after_ms;
  if (v.held.empty()) {
    v.held.resize(screen_chunk_bytes);
    const auto n = ::recv(v.socket.get(), v.held.data(), v.held.size(), MSG_DONTWAIT);
    if (n == 0 || (n < 0 && !would_block())) {
      dismiss(v);
      return false;
    }
    v.held.resize(n < 0 ? 0 : static_cast<std::size_t>(n));
  }
  if (v.held.empty() && now_ms < v.waits_until_ms) return true;
  pb::ScreenPiece next;
  next.set_data(v.held.substr(0, budget_.take(v.id, v.held_offset, v.held.size(), now_ms)));
  v.sent_offset = std::max(v.sent_offset, v.held_offset + next.data().size());
  v.heard_ms = now_ms;
  std::exchange(v.waits, {})(std::move(next));
  return true;
}

void screen_viewers::dismiss(viewer& v) {
  if (v.waits) std::exchange(v.waits, {})(viewer_is_gone());
}

void screen_viewers::work(std::uint64_t now_ms) {
  for (auto one = viewers_.begin(); one != viewers_.end();)
    one = serve(*one, now_ms) ? std::next(one) : viewers_.erase(one);
}

void screen_viewers::end_all() {
  for (auto& one : viewers_) dismiss(one);
  viewers_.clear();
}

std::optional<std::uint64_t> screen_viewers::deadline() const {
  std::optional<std::uint64_t> first;
  for (const auto& v : viewers_)
    first = std::min(first.value_or(UINT64_MAX),
                     v.waits ? v.waits_until_ms : v.heard_ms + gone_after_ms);
  return first;
}

}  // namespace blixard::vm
