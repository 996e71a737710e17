// The leader's side of node leases: which nodes may still be running VMs, and when a node has
// provably stopped running them.
//
// The VMs of a failed node may be started elsewhere only when that node can no longer be running
// them. A node runs VMs only while it holds a lease, which it asks the leader to renew
// periodically. When the lease expires, the guards freeze the VMs (see runtime/vm/README.md).
//
//   node    requests at s ─────────► its lease ends at s + duration, on its own boot-time clock
//   leader      grants at g ─────────────────► counts it as held until g + duration + margin
//
// Since g >= s, the lease never ends earlier for the leader than for the node, provided that the
// clocks drift by less than margin/duration (Gray & Cheriton 1989). Four rules cover the remaining
// cases:
//   1. The leader grants a lease only after a quorum has confirmed its term, after the request
//      arrived, and the state machine has caught up to that point. A deposed leader grants nothing.
//   2. A new leader has no record of earlier grants, so it assumes that every node has just
//      received one. The maximum lease lengths are in the replicated state, so it declares no node
//      down until it has applied everything that was committed when it was elected.
//   3. Once a leader has proposed to declare a node down, it grants that incarnation nothing more.
//   4. A recovered cluster has no record of where the former cluster's VMs last ran. Its state has
//      a node 0, which represents all nodes that may still run them and never requests a lease.
//      No lease is granted until node 0 is declared down.
//
// Before a short planned stop, a node requests longer leases (pb::NodeLease), so that its VMs keep
// running during the restart. `lease_ns` is an upper bound on any lease that the node may still
// hold. Only the node may lower it, by reporting how much of the old lease is left
// (pb::Node.updated_index).
//
// The class is pure: time is passed in as nanoseconds of the leader's monotonic clock.
#pragma once

#include <algorithm>
#include <cstdint>
#include <vector>

#include "messages/ids.hpp"
#include "runtime/base/faults/injected_bugs.hpp"

namespace blixard::state {

/// A node in the replicated state that can hold a lease.
struct leaseholder {
  node_id id;
  std::uint64_t incarnation = 0;
  bool down = false;
  std::uint64_t lease_ns = 0;  // the length of its leases, if longer than the default
};

class lease_table {
 public:
  /// `duration_ns` is the default length of a lease. `margin_ns` is how much longer the leader
  /// waits.
  lease_table(std::uint64_t duration_ns, std::uint64_t margin_ns) noexcept
      : duration_(duration_ns), margin_(margin_ns) {}

  /// Called when this node becomes leader; applies rule 2. `last` is its last log index.
  void lead(std::uint64_t now_ns, log_index last) {
    leading_ = true;
    last_index_at_election_ = last;
    for (auto& n : nodes_) {
      n.until_ns = injected(bug::leases_forgotten) ? 0 : now_ns + expiry_delay_ns(n);
      n.condemned = 0;
    }
  }
  void stop_leading() noexcept { leading_ = false; }
  [[nodiscard]] bool leading() const noexcept { return leading_; }

  /// Replaces the set of nodes. `nodes` comes from the replicated state, in ascending order of id.
  void set_nodes(const std::vector<leaseholder>& nodes, std::uint64_t now_ns) {
    std::vector<holder> next;
    next.reserve(nodes.size());
    auto old = nodes_.begin();
    for (const auto& n : nodes) {
      while (old != nodes_.end() && old->id < n.id) ++old;
      const bool known = old != nodes_.end() && old->id == n.id;
      holder h{n, known ? old->until_ns : 0, known ? old->condemned : 0};
      // A new incarnation gets a full lease period for its first renewal. Grants to the previous
      // incarnation remain in force.
      if (!known || old->incarnation != n.incarnation || old->lease_ns != n.lease_ns)
        h.until_ns = std::max(h.until_ns, now_ns + expiry_delay_ns(n));
      next.push_back(h);
    }
    nodes_ = std::move(next);
  }

  /// Returns true if the node is in the replicated state and has not left.
  [[nodiscard]] bool knows(node_id node) const noexcept { return find(node) != nullptr; }

  /// Grants a lease to that incarnation of the node, starting at `now_ns`. Returns its length in
  /// nanoseconds, or 0 if the lease is refused. Precondition: rule 1 holds.
  [[nodiscard]] std::uint64_t grant(node_id node, std::uint64_t incarnation, std::uint64_t now_ns) {
    auto* n = find(node);
    if (!leading_ || n == nullptr || n->down || n->incarnation != incarnation) return 0;
    if (n->condemned == incarnation && !injected(bug::condemned_gets_lease)) return 0;
    // An earlier, longer lease may end later than this one.
    n->until_ns = std::max(n->until_ns, now_ns + expiry_delay_ns(*n));
    const bool former_nodes_may_run = !nodes_.front().id;  // rule 4
    return former_nodes_may_run ? 0 : lease_of(*n);
  }

  /// Returns the nodes whose lease has provably expired and that are not yet marked down. `applied`
  /// is the state's applied index. These nodes get no more grants (rule 3). Each is returned once
  /// per incarnation and leader term, unless `retry` is called.
  [[nodiscard]] std::vector<leaseholder> take_expired(std::uint64_t now_ns, log_index applied) {
    std::vector<leaseholder> out;
    if (!leading_ || applied < last_index_at_election_) return out;
    for (auto& n : nodes_) {
      if (n.down || n.incarnation == 0 || now_ns < n.until_ns || n.condemned == n.incarnation)
        continue;
      n.condemned = n.incarnation;
      out.push_back(n);
    }
    return out;
  }

  /// Makes `take_expired` return the node again, after the proposal to declare it down was rejected
  /// before it reached the log.
  void retry(node_id node) {
    if (auto* n = find(node)) n->condemned = 0;
  }

 private:
  struct holder : leaseholder {
    std::uint64_t until_ns = 0;   // its lease has expired by then, on the leader's clock
    std::uint64_t condemned = 0;  // the incarnation that take_expired() has returned
  };

  [[nodiscard]] std::uint64_t lease_of(const leaseholder& n) const noexcept {
    return std::max(duration_, n.lease_ns);
  }

  /// Returns the time from a grant until the lease counts as expired. The margin is proportional to
  /// the lease, because clock drift accumulates.
  [[nodiscard]] std::uint64_t expiry_delay_ns(const leaseholder& n) const noexcept {
    const auto lease = injected(bug::long_lease_forgotten) ? duration_ : lease_of(n);
    const auto margin = injected(bug::lease_without_margin) ? 0 : margin_;
    return lease + lease / duration_ * margin +
           (lease % duration_ * margin + duration_ - 1) / duration_;
  }

  [[nodiscard]] holder* find(node_id node) noexcept {
    const auto it = std::ranges::lower_bound(nodes_, node, {}, &holder::id);
    return it != nodes_.end() && it->id == node ? &*it : nullptr;
  }
  [[nodiscard]] const holder* find(node_id node) const noexcept {
    return const_cast<lease_table*>(this)->find(node);
  }

  std::uint64_t duration_;
  std::uint64_t margin_;
  bool leading_ = false;
  /// At this applied index, the state has the lengths of all leases that earlier leaders granted.
  log_index last_index_at_election_;
  std::vector<holder> nodes_;  // ascending by id
};

}  // namespace blixard::state
