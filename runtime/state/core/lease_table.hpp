// Node leases, the leader's side: who may still be running VMs, and since when provably nobody is.
//
// A VM of a dead node may be started elsewhere only when the dead node can no longer be running it.
// A node runs VMs only while it holds a lease (its guards freeze them when the lease ends, see
// runtime/vm/README.md); it asks the leader for an extension again and again.
//
//   node     asks at s ───────────► its lease ends at s + duration, on its own boot-time clock
//   leader      grants at g ─────────────────► counts it as held until g + duration + margin
//
// Since g >= s, the leader's end is never before the node's, up to a clock drift of
// margin/duration. Three rules close the gaps (Gray & Cheriton 1989 for the idea):
//   1. A grant is given only after a quorum has confirmed the leader's term, later than the request
//      arrived, and the state machine has reached that point: a deposed leader grants nothing.
//   2. A new leader knows of no grants, so it assumes that every node got one the moment before.
//      How long that may be is in the replicated state: it declares nobody down before it has
//      applied all that was committed when it was elected.
//   3. Once a leader proposed to declare a node down, it grants that incarnation nothing more.
//   4. A cluster that was made of another one does not know where that one's VMs ran last. Its
//   state
//      has a node 0 for all who may run them, which never asks. Until that is declared down, nobody
//      is granted anything.
//
// A node that stops for a moment asks for longer leases (pb::NodeLease), so that its VMs outlive
// the restart. `lease_ns` is a bound for all that it may still hold: only a new life of the node
// may lower it, and says itself how much of its former lease is left.
//
// Pure: time comes in as nanoseconds of the leader's monotonic clock.
#pragma once

#include <algorithm>
#include <cstdint>
#include <vector>

#include "messages/ids.hpp"
#include "runtime/base/faults/injected_bugs.hpp"

namespace blixard::state {

/// A node of the replicated state that can hold a lease.
struct leaseholder {
  node_id id;
  std::uint64_t incarnation = 0;
  bool down = false;
  std::uint64_t lease_ns = 0;  // how long its leases may be, where that is longer than usual
};

class lease_table {
 public:
  /// Both in nanoseconds: how long a grant usually lasts, and how much longer the leader waits.
  lease_table(std::uint64_t duration_ns, std::uint64_t margin_ns) noexcept
      : duration_(duration_ns), margin_(margin_ns) {}

  /// This node became leader: rule 2. `last`: of its log at that moment.
  void lead(std::uint64_t now_ns, log_index last) {
    leading_ = true;
    known_from_ = last;
    for (auto& n : nodes_) {
      n.until_ns = injected(bug::leases_forgotten) ? 0 : now_ns + wait_for(n);
      n.condemned = 0;
    }
  }
  void stop_leading() noexcept { leading_ = false; }
  [[nodiscard]] bool leading() const noexcept { return leading_; }

  /// The nodes of the replicated state, ascending by id; replaces what was known.
  void set_nodes(const std::vector<leaseholder>& nodes, std::uint64_t now_ns) {
    std::vector<holder> next;
    next.reserve(nodes.size());
    auto old = nodes_.begin();
    for (const auto& n : nodes) {
      while (old != nodes_.end() && old->id < n.id) ++old;
      const bool known = old != nodes_.end() && old->id == n.id;
      holder h{n, known ? old->until_ns : 0, known ? old->condemned : 0};
      // A new life gets as long for its first renewal; the one before had its own grants.
      if (!known || old->incarnation != n.incarnation || old->lease_ns != n.lease_ns)
        h.until_ns = std::max(h.until_ns, now_ns + wait_for(n));
      next.push_back(h);
    }
    nodes_ = std::move(next);
  }

  /// Whether the replicated state has that node, and has not seen it leave.
  [[nodiscard]] bool knows(node_id node) const noexcept { return find(node) != nullptr; }

  /// For how long `incarnation` of `node` may have its lease extended now, in nanoseconds; 0: not
  /// at all. Counts the grant from `now_ns`. Precondition: rule 1 holds.
  [[nodiscard]] std::uint64_t grant(node_id node, std::uint64_t incarnation, std::uint64_t now_ns) {
    auto* n = find(node);
    if (!leading_ || n == nullptr || n->down || n->incarnation != incarnation) return 0;
    if (n->condemned == incarnation && !injected(bug::condemned_gets_lease)) return 0;
    // An earlier and longer one may end later.
    n->until_ns = std::max(n->until_ns, now_ns + wait_for(*n));
    const bool may_former_run = !nodes_.front().id;  // rule 4
    return may_former_run ? 0 : lease_of(*n);
  }

  /// Nodes whose lease has provably ended and which are not known to be down, where the state has
  /// been applied up to `applied`. From here on they are condemned (rule 3); a node is named once
  /// per incarnation and leadership, until `retry`.
  [[nodiscard]] std::vector<leaseholder> take_expired(std::uint64_t now_ns, log_index applied) {
    std::vector<leaseholder> out;
    if (!leading_ || applied < known_from_) return out;
    for (auto& n : nodes_) {
      if (n.down || n.incarnation == 0 || now_ns < n.until_ns || n.condemned == n.incarnation)
        continue;
      n.condemned = n.incarnation;
      out.push_back(n);
    }
    return out;
  }

  /// The declaration was refused before it reached the log: the node is named again.
  void retry(node_id node) {
    if (auto* n = find(node)) n->condemned = 0;
  }

 private:
  struct holder : leaseholder {
    std::uint64_t until_ns = 0;   // its lease ends before, on the leader's clock
    std::uint64_t condemned = 0;  // the incarnation that was declared down
  };

  [[nodiscard]] std::uint64_t lease_of(const leaseholder& n) const noexcept {
    return std::max(duration_, n.lease_ns);
  }

  /// From a grant to when it counts as over. A longer one gets more margin: clocks drift all the
  /// time.
  [[nodiscard]] std::uint64_t wait_for(const leaseholder& n) const noexcept {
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
  log_index known_from_;       // what was promised before is in the state from here on
  std::vector<holder> nodes_;  // ascending by id
};

}  // namespace blixard::state
