#include "runtime/vm/guest/screen_budget.hpp"

#include <algorithm>
#include <string>

namespace blixard::vm {
namespace {

std::size_t slots_taken(const screen_budget::slot& of) {
  return static_cast<std::size_t>(of.use_count() - 1);
}

}  // namespace

tl::expected<screen_budget::slot, error> screen_budget::reserve_viewer_slot() const {
  if (slots_taken(viewers_) < viewers_max) return viewers_;
  return tl::unexpected(error{.code = errc::overloaded,
                              .message = "the screens on this VM's node have " +
                                         std::to_string(viewers_max) +
                                         " viewers, which is the limit per node",
                              .hint = "close one of them; screenshots still work",
                              .retry_after_ms = 2'000});
}

tl::expected<screen_budget::slot, error> screen_budget::reserve_screenshot_slot(
    std::uint64_t now_ms) {
  drop_expired_chunks(now_ms);
  if (slots_taken(waiting_) + in_flight_.size() < callers_max) return waiting_;
  return tl::unexpected(error{.code = errc::overloaded,
                              .message = "this VM's node has too many screenshot requests",
                              .hint = "try again",
                              .retry_after_ms = in_flight_ms});
}

std::size_t screen_budget::reserve(std::uint64_t id, std::uint64_t offset, std::size_t wanted,
                                   std::uint64_t now_ms) {
  if (wanted == 0) return 0;
  drop_expired_chunks(now_ms);
  std::size_t left = bytes_max;
  for (const auto& p : in_flight_) left -= std::min(left, p.bytes);
  const auto bytes = std::min(wanted, std::max(left / 2, chunk_min_bytes));
  in_flight_.push_back({.id = id, .end = offset + bytes, .bytes = bytes, .sent_ms = now_ms});
  return bytes;
}

void screen_budget::acknowledge(std::uint64_t id, std::uint64_t offset) {
  const auto one = std::ranges::find_if(
      in_flight_, [&](const chunk& p) { return p.id == id && p.end == offset; });
  if (one != in_flight_.end()) in_flight_.erase(one);
}

void screen_budget::drop_expired_chunks(std::uint64_t now_ms) {
  std::erase_if(in_flight_,
                [now_ms](const chunk& p) { return p.sent_ms + in_flight_ms <= now_ms; });
}

}  // namespace blixard::vm
