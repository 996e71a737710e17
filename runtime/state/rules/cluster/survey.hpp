// The failover survey: a simulation that checks whether the cluster has the spare capacity to
// tolerate the failure of any one node. For each node that has VMs, it computes the forecast
// (forecast.hpp) for the failure of that node alone. `cluster status` shows the result.
//
// Each VM is on one node and is therefore placed once. The forecasts share their rankings of the
// nodes (shared_rankings.hpp), so most placements score only a few nodes. A survey is computed in
// steps from copies of the tables, and its result is shown until a newer one is available.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/state/core/permissions.hpp"
#include "runtime/state/rules/cluster/forecast.hpp"
#include "runtime/state/tables/host_view.hpp"

namespace blixard::state {

class survey {
 public:
  /// Limits on the VMs that would be left pending: how many are stored, and how many one response
  /// names per node and in total.
  static constexpr std::size_t stored_max = 10'000;
  static constexpr int named_max_per_node = 20;
  static constexpr int named_max = 200;

  /// `index` is the log index of the state.
  survey(const host_view& of, log_index index);

  /// Performs at most one placement. Returns false when the survey is complete.
  [[nodiscard]] bool proceed();

  /// Returns true if a survey of `state` would have the same result. O(1).
  [[nodiscard]] bool is_current_for(const host_view& state) const noexcept;
  /// Returns the number of VMs that would be left waiting if their node failed, although they are
  /// not pinned and are either diskless or configured with several replicas.
  [[nodiscard]] std::uint64_t vms_without_reserve() const noexcept { return without_reserve_; }
  /// Returns how many of those would wait for lack of capacity.
  [[nodiscard]] std::uint64_t vms_without_room() const noexcept { return without_room_; }
  /// Returns the result for each node that is up in `now`, with the current reachability of the
  /// voters. The survey must be complete.
  [[nodiscard]] pb::Reserve shown(const host_view& now, const node_observer& observer,
                                  const permissions& caller) const;

 private:
  struct node_result {
    std::vector<vm_ptr> vms;  // handed to the node's forecast when it starts
    std::array<std::uint64_t, pb::Fate::What_ARRAYSIZE> counts{};
    std::vector<pb::Fate> waiting;
    bool truncated = false;
  };

  void group_vms_by_node();
  void store_forecast(node_result& to);

  const vm_tree vms_;
  const std::shared_ptr<const inventory> nodes_;
  const log_index index_;
  std::optional<vm_id> next_vm_ =
      vm_id{};  // where group_vms_by_node() resumes; empty once it is done
  std::map<node_id, node_result> by_node_;
  std::shared_ptr<shared_rankings> rankings_;  // null once the survey is complete
  node_id failing_;                            // the node of the current forecast
  std::optional<forecast> forecast_;
  std::size_t stored_count_ = 0;
  std::uint64_t without_reserve_ = 0;
  std::uint64_t without_room_ = 0;
};

}  // namespace blixard::state
