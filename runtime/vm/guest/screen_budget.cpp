#include "runtime/vm/guest/screen_budget.hpp"

#include <algorithm>
#include <string>

namespace blixard::vm {
namespace {

std::size_t places_taken(const screen_budget::place& of) {
  return static_cast<std::size_t>(of.use_count() - 1);
}

}  // namespace

tl::expected<screen_budget::place, error> screen_budget::admit_viewer() const {
  if (places_taken(viewers_) < viewers_max) return viewers_;
  return tl::unexpected(error{.code = errc::overloaded,
                              .message = "the screens on this VM's node have " +
                                         std::to_string(viewers_max) +
                                         " viewers, the most that a node takes",
                              .hint = "close one of them; pictures still work",
                              .retry_after_ms = 2'000});
}

tl::expected<screen_budget::place, error> screen_budget::admit_picture(std::uint64_t now_ms) {
  forget_old(now_ms);
  if (places_taken(waiting_) + under_way_.size() < callers_max) return waiting_;
  return tl::unexpected(error{.code = errc::overloaded,
                              .message = "too many ask this VM's node for pictures of screens",
                              .hint = "try again",
                              .retry_after_ms = under_way_ms});
}

std::size_t screen_budget::take(std::uint64_t id, std::uint64_t offset, std::size_t wanted,
                                std::uint64_t now_ms) {
  if (wanted == 0) return 0;
  forget_old(now_ms);
  std::size_t left = bytes_max;
  for (const auto& p : under_way_) left -= std::min(left, p.bytes);
  const auto bytes = std::min(wanted, std::max(left / 2, chunk_min_bytes));
  under_way_.push_back({.id = id, .end = offset + bytes, .bytes = bytes, .sent_ms = now_ms});
  return bytes;
}

void screen_budget::has_arrived(std::uint64_t id, std::uint64_t offset) {
  const auto one = std::ranges::find_if(
      under_way_, [&](const piece& p) { return p.id == id && p.end == offset; });
  if (one != under_way_.end()) under_way_.erase(one);
}

void screen_budget::forget_old(std::uint64_t now_ms) {
  std::erase_if(under_way_,
                [now_ms](const piece& p) { return p.sent_ms + under_way_ms <= now_ms; });
}

}  // namespace blixard::vm
