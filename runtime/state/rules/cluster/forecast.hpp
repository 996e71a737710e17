// Predicts what would happen to VMs if nodes were added, drained or lost. It changes nothing.
//
//   add nodes ─► place pending VMs ─► drain nodes ─► fail nodes (simultaneously)
//
// Alternatively, it predicts the return of the VMs that a node had before it was drained.
//
// VMs are placed in priority order and each one uses up capacity, exactly as on the leader
// (simulated_nodes.hpp). A forecast works on copies of the tables, one placement per step, so any
// thread can interleave it with other work. Disks that are not attached to a VM are evaluated last,
// independently of each other.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/state/rules/cluster/simulated_nodes.hpp"

namespace blixard::state {

/// The maximum total number of nodes that one query adds, drains and fails.
inline constexpr int what_if_max_nodes = 1000;

/// Returns true if the outcome is that the VM starts on a node or migrates to one.
[[nodiscard]] bool gets_a_node(const pb::Fate& outcome) noexcept;

class forecast {
 public:
  /// `vms` holds every VM for which concerns() is true or that should return. Precondition: all
  /// nodes named in the query exist. If given, `shared` must start from `nodes` and outlive the
  /// forecast.
  forecast(const inventory& nodes, pb::WhatIf question, std::vector<vm_ptr> vms,
           shared_rankings* shared = nullptr);

  /// Returns true if the scenario can affect the VM. The query's node lists must be sorted.
  [[nodiscard]] static bool concerns(const pb::WhatIf& question, const pb::Vm& vm);

  /// Performs at most one placement. Returns false when the forecast is complete.
  [[nodiscard]] bool proceed();

  struct prediction {
    pb::Fate outcome;
    vm_ptr vm;  // as stored in the state
  };
  /// Returns the results: first the VMs that get no node, then the others, each group by priority.
  /// Call it once, when the forecast is complete.
  [[nodiscard]] std::vector<prediction> take();
  /// Returns the outcome for a disk that is not attached to a VM, or nothing if a remaining node
  /// has or can get a replica. Call it when the forecast is complete.
  [[nodiscard]] std::optional<pb::Fate> outcome_of_disk(const pb::NamedDisk& disk) const;
  [[nodiscard]] std::span<const std::uint64_t> added() const noexcept { return added_; }
  /// See pb::Forecast.degraded.
  [[nodiscard]] const std::vector<pb::Fate>& degraded() const noexcept { return degraded_; }

 private:
  enum class stage : std::uint8_t { back, add, wait, cordon, move, copy, fail, lose, start, done };
  struct subject {
    vm_ptr was;
    std::optional<pb::Vm> changed;
    std::optional<pb::Fate> outcome;
    bool lost_node = false;

    [[nodiscard]] const pb::Vm& now() const { return changed ? *changed : *was; }
    [[nodiscard]] pb::Vm& to_change() { return changed ? *changed : changed.emplace(*was); }
  };

  [[nodiscard]] std::size_t steps_of(stage s) const;
  void step(stage s, std::size_t n);
  void add(const pb::WhatIf::NewNode& node);
  void start(subject& vm);
  void move(subject& vm);
  void migrate_back(subject& vm);
  void migrate_to_node(subject& vm, node_id to);
  void relocate_replicas(subject& vm);
  void check_redundancy(const subject& vm);
  void lose(subject& vm);
  [[nodiscard]] pb::Fate without_node(const subject& vm, const pb::Decision& verdict) const;

  simulated_nodes simulation_;
  shared_rankings* const shared_;
  const pb::WhatIf query_;
  std::vector<subject> vms_;                // by priority
  std::vector<prediction> stuck_replicas_;  // replicas that cannot leave their node
  std::vector<pb::Fate> degraded_;
  std::vector<std::uint64_t> added_;
  stage stage_ = stage::back;
  std::size_t next_ = 0;  // next step within the stage
};

}  // namespace blixard::state
