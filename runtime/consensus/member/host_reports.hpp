// The reports that come with the nodes' lease requests, and what a leader concludes from them. A
// report that is not repeated expires, because its node may have died.
//
// A node whose own link fails takes its peers for silent, and asks to drop their replicas. If it
// then loses its lease, its VMs can start nowhere. So the leader delays the drop of the last other
// replica until the proposer's contact is steady, unless that replica's node is silent here too.
#pragma once

#include <cstdint>
#include <map>
#include <vector>

#include "messages/buffer.hpp"
#include "messages/host_report.hpp"
#include "messages/ids.hpp"
#include "runtime/consensus/member/envelopes.hpp"
#include "runtime/consensus/member/leader_contact.hpp"

namespace blixard::consensus {

class host_reports {
 public:
  static constexpr std::uint64_t expiry_ns = 5'000'000'000;
  /// The longest delay of a drop, in renewal intervals.
  static constexpr std::uint64_t delay_max = 15;

  host_reports() = default;
  explicit host_reports(std::uint64_t renew_ns) : times_{renew_ns} {}

  /// Starts over, when this node becomes the leader.
  void lead(std::uint64_t now_ns);
  void add(const lease_request& from, std::uint64_t now_ns);
  void expire(std::uint64_t now_ns);
  [[nodiscard]] const host_report& of(node_id node) const;

  /// On a node that does not lead, a report means that its sender gets no answers from the leader.
  void add_stranded(node_id node, std::uint64_t now_ns) { stranded_[node] = now_ns; }
  [[nodiscard]] std::vector<node_id> stranded() const;

  /// Returns true if the leader must refuse this command of a node for now. The node repeats it.
  [[nodiscard]] bool delays(node_id proposer, const slice& command, std::uint64_t now_ns);

  /// Sets the nodes whose VMs should fail over (state::nodes_to_fail_over).
  void withhold_leases(std::vector<node_id> nodes) { withheld_ = std::move(nodes); }
  /// The lease is renewed again as soon as the drive responds, or the contact is steady.
  [[nodiscard]] bool withholds_lease_of(node_id node) const;

 private:
  struct host {
    host_report report;
    std::uint64_t reported_ns = 0;
    std::uint64_t renewed_ns = 0;
    std::uint64_t steady_from_ns = 0;
    std::uint64_t delayed_since_ns = 0;  // 0 if no drop is being delayed
    std::uint64_t asked_ns = 0;          // for that drop, most recently
    std::uint64_t registers_from_ns = 0;
  };

  [[nodiscard]] bool is_renewing(const host& h, std::uint64_t now_ns) const noexcept;
  [[nodiscard]] bool is_steady(const host& h, std::uint64_t now_ns) const noexcept;

  contact_times times_;
  std::uint64_t leading_since_ns_ = 0;
  std::map<node_id, host> hosts_;
  std::map<node_id, std::uint64_t> stranded_;
  std::vector<node_id> withheld_;
};

}  // namespace blixard::consensus
