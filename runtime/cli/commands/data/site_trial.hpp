// Finds nodes for all VMs of `backup restore --all` before the first download, with dry runs of the
// whole list (internal to the CLI). Pure.
//
// The planner places one VM after another, so in a nearly full cluster the order decides whether
// all fit. It tries the largest disks first, then the most memory, then variations of the first
// order, and at last the order of the restores, which is by priority. If no order fits all VMs, the
// last one applies, so that the least important VMs are left out.
#pragma once

#include <cstddef>
#include <vector>

#include "runtime/cli/commands/data/site_plan.hpp"

namespace blixard::cli {

class site_trial {
 public:
  /// The plan's remaining settings are tried before its VMs. `plan` must outlive this object.
  explicit site_trial(site_plan& plan);

  [[nodiscard]] request next_request(const request_context& c);
  /// Returns true if another request should follow.
  [[nodiscard]] bool take(const pb::TrialResults& results);
  /// Gives each VM its nodes, or its result if it fails or this is the user's dry run.
  void conclude(bool is_dry_run);

 private:
  struct item {
    site_vm* vm;
    restore_trial trial;
    command_result best = {};
  };

  site_plan& plan_;
  std::vector<pb::Command> settings_;
  std::vector<item> items_;
  int attempt_ = 0;
  std::size_t best_shortfall_ = SIZE_MAX;  // missing replicas, in an order that fits all VMs
};

}  // namespace blixard::cli
