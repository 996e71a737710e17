#include "runtime/consensus/member/local_lease.hpp"

#include <algorithm>

#include "runtime/base/faults/injected_bugs.hpp"

namespace blixard::consensus {

void local_lease::begin(std::uint64_t incarnation, bool old_lease_is_valid) noexcept {
  incarnation_ = incarnation;
  has_stale_vms_ = !old_lease_is_valid;
  renewed_ns_ = 0;
}

bool local_lease::should_request(node_id leader, std::uint64_t now_ns) {
  const bool waits = has_stale_vms_ && !injected(bug::lease_despite_unknown_vms);
  if (incarnation_ == 0 || waits || !leader) return false;
  const auto age_ns = now_ns - answered_ns_;
  const bool is_overdue = age_ns >= pace_.renew_ns && age_ns < pace_.usual_ns && answered_ns_ != 0;
  const bool is_new_leader = !requests_.empty() && requests_.back().leader != leader;
  if (!is_new_leader && now_ns - renewed_ns_ < pace_.renew_ns / (is_overdue ? 5 : 1)) return false;
  renewed_ns_ = now_ns;
  while (!requests_.empty() && now_ns - requests_.front().sent_ns >= pace_.usual_ns)
    requests_.pop_front();
  requests_.push_back({leader, now_ns});
  return true;
}

bool local_lease::should_report(node_id leader, std::uint64_t now_ns) noexcept {
  if (!leader || now_ns - std::max(renewed_ns_, reported_ns_) < pace_.renew_ns) return false;
  reported_ns_ = now_ns;
  return true;
}

std::optional<std::uint64_t> local_lease::granted(const grant& g, std::uint64_t now_ns) {
  const bool waits = has_stale_vms_ && !injected(bug::lease_despite_unknown_vms);
  if (g.incarnation != incarnation_ || waits) return std::nullopt;
  const bool was_asked = std::ranges::any_of(requests_, [&](const sent_request& q) {
    return q.leader == g.from && q.sent_ns == g.sent_ns;
  });
  if (!was_asked) return std::nullopt;
  answered_ns_ = std::max(answered_ns_, g.sent_ns);
  // The lease counts from the request, not from the arrival of the response (lease_table.hpp).
  const auto since = injected(bug::lease_from_arrival) ? now_ns : g.sent_ns;
  // A running node accepts at most the normal duration, so that a longer lease from before its
  // restart expires.
  return since + (stopping_ ? g.lease_ns : std::min(g.lease_ns, pace_.usual_ns));
}

void local_lease::accept_longer_lease() noexcept {
  stopping_ = true;
  renewed_ns_ = 0;
}

}  // namespace blixard::consensus
