#include "runtime/net/routing/admission.hpp"

#include <algorithm>

#include "messages/check.hpp"
#include "runtime/base/os/durations.hpp"

namespace blixard::routing {
namespace {}  // namespace

admission::admission(const admission_config& config) : config_(config) {
  CHECK_LE(config.retry_after_min_ms, config.retry_after_max_ms);
}

admission_result admission::admit(connection_id from, priority cls, std::uint64_t now_ns,
                                  std::uint32_t count) {
  auto& c = state(cls);
  const auto class_max = config_.per_class_max[static_cast<std::size_t>(cls)];
  if (c.outstanding + count > class_max) return {false, retry_after(c, c.outstanding)};
  auto& a = accounts_[from];
  if (a.total + count > config_.per_connection_max) return {false, retry_after(c, a.total)};
  // Measure the rate only while requests are outstanding, so that idle time does not count as
  // slowness.
  if (c.outstanding == 0) c.last_release_ns = now_ns;
  a.total += count;
  a.by_class[static_cast<std::size_t>(cls)] += count;
  c.outstanding += count;
  return {true, 0};
}

void admission::release(connection_id from, priority cls, std::uint64_t now_ns,
                        std::uint32_t count) noexcept {
  const auto found = accounts_.find(from);
  if (found == accounts_.end()) return;
  auto& a = found->second;
  auto& held = a.by_class[static_cast<std::size_t>(cls)];
  if (held < count) return;
  held -= count;
  a.total -= count;
  release_credits(state(cls), count, now_ns);
}

void admission::drop(connection_id from, std::uint64_t now_ns) noexcept {
  const auto found = accounts_.find(from);
  if (found == accounts_.end()) return;
  for (std::size_t i = 0; i < priority_count; ++i)
    if (const auto n = found->second.by_class[i]; n > 0) release_credits(classes_[i], n, now_ns);
  accounts_.erase(found);
}

std::size_t admission::outstanding(connection_id from) const noexcept {
  const auto found = accounts_.find(from);
  return found == accounts_.end() ? 0 : found->second.total;
}

std::size_t admission::outstanding(priority cls) const noexcept {
  return classes_[static_cast<std::size_t>(cls)].outstanding;
}

// Returns half the time needed to drain the backlog at the current rate. By then there are free
// credits, and clients do not all retry at the moment the backlog is empty.
std::uint32_t admission::retry_after(const class_state& c, std::size_t backlog) const noexcept {
  const std::uint64_t drain_ms = c.release_gap_ns * backlog / (2 * ns_per_ms);
  return static_cast<std::uint32_t>(
      std::clamp<std::uint64_t>(drain_ms, config_.retry_after_min_ms, config_.retry_after_max_ms));
}

void admission::release_credits(class_state& c, std::size_t n, std::uint64_t now_ns) noexcept {
  CHECK_GE(c.outstanding, n);
  c.outstanding -= n;
  const std::uint64_t gap = now_ns > c.last_release_ns ? (now_ns - c.last_release_ns) / n : 0;
  c.last_release_ns = now_ns;
  // Smoothed over about eight releases.
  c.release_gap_ns = c.release_gap_ns == 0 ? gap : (c.release_gap_ns * 7 + gap) / 8;
}

}  // namespace blixard::routing
