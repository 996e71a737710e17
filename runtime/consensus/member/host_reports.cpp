#include "runtime/consensus/member/host_reports.hpp"

#include <algorithm>
#include <utility>

#include "messages/proto.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard::consensus {
namespace {

// In renewal intervals:
constexpr std::uint64_t failover_decision = 2;  // for the controllers, before the delay ends
constexpr std::uint64_t drop_forgotten = 12;    // a frozen guard no longer asks
constexpr std::uint64_t placement_time = 3;

/// `stamped` lists the replicas that stay in sync.
bool drops_last_other_replica(const pb::CopiesChange& c) {
  return c.what() == pb::CopiesChange::OUT && c.copy() != c.node() && c.stamped_size() == 1 &&
         c.stamped(0) == c.node();
}

}  // namespace

void host_reports::lead(std::uint64_t now_ns) {
  leading_since_ns_ = now_ns;
  hosts_.clear();
}

void host_reports::add(const lease_request& from, std::uint64_t now_ns) {
  auto& h = hosts_[from.node];
  h.report.is_drop_overdue = std::exchange(h.report, from.host).is_drop_overdue;
  h.reported_ns = now_ns;
  if (from.incarnation == 0) return;
  if (now_ns - std::max(h.renewed_ns, leading_since_ns_) > times_.gap_ns())
    h.steady_from_ns = now_ns + times_.steady_ns();
  h.renewed_ns = now_ns;
}

void host_reports::expire(std::uint64_t now_ns) {
  const auto renew_ns = times_.renew_ns;
  std::erase_if(stranded_, [&](const auto& one) { return now_ns - one.second > renew_ns; });
  for (auto& [id, h] : hosts_) {
    if (now_ns - h.reported_ns > expiry_ns) h.report = {};
    if (is_steady(h, now_ns) || now_ns - h.asked_ns > drop_forgotten * renew_ns)
      h.delayed_since_ns = 0;
    h.report.is_drop_overdue =
        h.delayed_since_ns != 0 &&
        now_ns - h.delayed_since_ns >= (delay_max - failover_decision) * renew_ns;
    // If it came back at once, it would get its VMs back before they are placed elsewhere.
    if (h.report.is_drop_overdue && withholds_lease_of(id))
      h.registers_from_ns = now_ns + placement_time * renew_ns;
  }
  std::erase_if(hosts_, [&](const auto& one) {
    return now_ns - one.second.reported_ns > expiry_ns && one.second.delayed_since_ns == 0;
  });
}

const host_report& host_reports::of(node_id node) const {
  static const host_report none;
  const auto found = hosts_.find(node);
  return found == hosts_.end() ? none : found->second.report;
}

std::vector<node_id> host_reports::stranded() const {
  std::vector<node_id> out;
  out.reserve(stranded_.size());
  for (const auto& [id, at_ns] : stranded_) out.push_back(id);
  return out;
}

bool host_reports::is_renewing(const host& h, std::uint64_t now_ns) const noexcept {
  return h.renewed_ns != 0 && now_ns - h.renewed_ns <= times_.gap_ns();
}

bool host_reports::is_steady(const host& h, std::uint64_t now_ns) const noexcept {
  return is_renewing(h, now_ns) && now_ns >= h.steady_from_ns && !h.report.paths.is_unsteady;
}

bool host_reports::delays(node_id proposer, const slice& command, std::uint64_t now_ns) {
  constexpr std::size_t parsed_max_bytes = 16 * limits::KiB;
  auto& h = hosts_[proposer];
  if (is_steady(h, now_ns) || command.size() > parsed_max_bytes) return false;
  pb::Command c;
  if (!parse(c, command)) return false;
  if (c.has_node_register()) return now_ns < h.registers_from_ns;
  if (!drops_last_other_replica(c.copies_change()) ||
      !is_renewing(hosts_[node_id{c.copies_change().copy()}], now_ns))
    return false;
  if (h.delayed_since_ns == 0) h.delayed_since_ns = now_ns;
  h.asked_ns = now_ns;
  return now_ns - h.delayed_since_ns < delay_max * times_.renew_ns || withholds_lease_of(proposer);
}

bool host_reports::withholds_lease_of(node_id node) const {
  return std::ranges::count(withheld_, node) != 0 &&
         (of(node).drive.is_hung() || of(node).is_drop_overdue);
}

}  // namespace blixard::consensus
