// The reports of the hosts that are not sound. Only a leader receives them.
// A report that is not repeated expires, because its node may have died.
#pragma once

#include <algorithm>
#include <cstdint>
#include <map>
#include <utility>
#include <vector>

#include "messages/host_report.hpp"
#include "messages/ids.hpp"

namespace blixard::consensus {

class host_reports {
 public:
  static constexpr std::uint64_t expiry_ns = 5'000'000'000;

  void add(node_id from, const host_report& report, std::uint64_t now_ns) {
    if (report.is_sound())
      reports_.erase(from);
    else
      reports_[from] = {report, now_ns};
  }
  void expire(std::uint64_t now_ns) {
    std::erase_if(reports_, [&](const auto& one) { return now_ns - one.second.at_ns > expiry_ns; });
  }
  [[nodiscard]] host_report of(node_id node) const {
    const auto found = reports_.find(node);
    return found == reports_.end() ? host_report{} : found->second.report;
  }

  /// Sets the nodes whose VMs should fail over (state::nodes_to_fail_over).
  void withhold_leases(std::vector<node_id> nodes) { withheld_ = std::move(nodes); }
  /// The lease is renewed again as soon as the drive responds.
  [[nodiscard]] bool withholds_lease_of(node_id node) const {
    return std::ranges::count(withheld_, node) != 0 && of(node).drive.is_hung();
  }

 private:
  struct received {
    host_report report;
    std::uint64_t at_ns = 0;
  };

  std::map<node_id, received> reports_;
  std::vector<node_id> withheld_;
};

}  // namespace blixard::consensus
