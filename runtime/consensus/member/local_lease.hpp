// This node's side of its lease, which determines until when it may run VMs.
// runtime/state/core/lease_table.hpp has the leader's side and explains why no VM can run twice.
// The VM actor (actors/host/vm.hpp) and the simulator both use this class. All times use the clock
// of the lease page.
//
// The node renews the lease with the leader periodically, and its VMs may run until the latest
// grant expires. A node that was declared down must stop its stale VMs before it requests a new
// grant, because another node may be running them by then.
#pragma once

#include <algorithm>
#include <cstdint>
#include <deque>
#include <optional>

#include "messages/ids.hpp"

namespace blixard::consensus {

class local_lease {
 public:
  struct pace {
    std::uint64_t usual_ns = 0;  // normal lease duration
    std::uint64_t renew_ns = 0;
  };
  /// The leader's response to a lease request.
  struct grant {
    node_id from;
    std::uint64_t incarnation = 0;
    std::uint64_t sent_ns = 0;  // echoed from the request
    std::uint64_t lease_ns = 0;
  };

  explicit local_lease(pace p) noexcept : pace_(p), min_duration_ns_(p.usual_ns) {}

  /// Sets the lease duration that the administrator configured. It never drops below the initial
  /// duration, so 0 selects that one.
  void set_usual_duration(std::uint64_t ns) noexcept {
    pace_.usual_ns = std::max(ns, min_duration_ns_);
  }

  /// Call when the cluster has registered this incarnation of the node. If the previous lease is
  /// still valid (`old_lease_is_valid`), none of the node's VMs can have been placed elsewhere.
  /// Otherwise they may have been.
  void begin(std::uint64_t incarnation, bool old_lease_is_valid) noexcept;
  /// Returns 0 before begin() is called.
  [[nodiscard]] std::uint64_t incarnation() const noexcept { return incarnation_; }
  /// Returns true if VMs may still be running here that are now assigned to another node.
  [[nodiscard]] bool has_stale_vms() const noexcept { return has_stale_vms_; }
  void stale_vms_stopped() noexcept { has_stale_vms_ = false; }

  /// Returns true if a lease request should be sent to `leader` now, and records that request. A
  /// new leader is asked at once. While the lease lasts, an unanswered request is repeated five
  /// times per renewal interval.
  [[nodiscard]] bool should_request(node_id leader, std::uint64_t now_ns);
  /// Returns true if a node that cannot ask for a lease, such as a witness, should send its report
  /// now.
  [[nodiscard]] bool should_report(node_id leader, std::uint64_t now_ns) noexcept;
  /// Returns the time until which VMs may run. Returns nothing if the grant is for another
  /// incarnation or matches no request.
  [[nodiscard]] std::optional<std::uint64_t> granted(const grant& g, std::uint64_t now_ns);
  /// Call before a short stop of the node. From then on, it accepts the full duration of each
  /// grant.
  void accept_longer_lease() noexcept;
  [[nodiscard]] bool accepts_longer_lease() const noexcept { return stopping_; }

 private:
  /// A lease request that was sent. A grant is valid only from the leader that was asked, and
  /// counts from the time of the request. Requests are kept for one lease duration, because a grant
  /// for an older one would already have expired.
  struct sent_request {
    node_id leader;
    std::uint64_t sent_ns = 0;
  };

  pace pace_;
  std::uint64_t min_duration_ns_;
  std::uint64_t incarnation_ = 0;
  bool has_stale_vms_ = true;
  bool stopping_ = false;
  std::uint64_t renewed_ns_ = 0;
  std::uint64_t reported_ns_ = 0;
  std::uint64_t answered_ns_ = 0;  // when the newest request that was granted was sent
  std::deque<sent_request> requests_;
};

}  // namespace blixard::consensus
