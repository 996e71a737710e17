// Rankings that many simulations share, if they all start from the same inventory and each changes
// only a few nodes. The nodes are scanned once for each shape of VM (shape_of()). A placement then
// rescores only the nodes that its own simulation has changed, in a copy of that ranking.
//
// A placement still scans all nodes if a ranking cannot be updated (ranking.hpp).
#pragma once

#include <cstddef>
#include <map>
#include <memory>
#include <string>
#include <utility>

#include "runtime/state/placement/ranking.hpp"

namespace blixard::state {

class shared_rankings {
 public:
  /// A ranking takes up to 16 KiB. VMs of further shapes are placed by a scan.
  static constexpr std::size_t shapes_max = 1024;

  explicit shared_rankings(std::shared_ptr<const inventory> start) : start_(std::move(start)) {}

  /// Returns the result of state::plan(). `simulated` must have recorded all its differences from
  /// the starting inventory under a later version, and no VM may fit on `options.leaves`.
  [[nodiscard]] pb::Decision plan(const inventory& simulated, const pb::VmSpec& spec,
                                  const plan_options& options);

 private:
  /// Returns null if the request should be placed by a scan.
  [[nodiscard]] const ranking* ranking_for(const pb::VmSpec& spec, plan_options options);

  std::shared_ptr<const inventory> start_;
  std::map<std::string, ranking> by_shape_;
};

}  // namespace blixard::state
