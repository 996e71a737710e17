// The cluster state as a log of entries. The product's rules (runtime/state/core/replicas.hpp)
// accept or reject each entry, and each node applies the log at its own pace. Consensus is left to
// tests/sim: here an entry is committed if its proposer reaches a node that reaches a majority.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/disks/replication/decision.hpp"
#include "runtime/state/core/inventory.hpp"

namespace blixard::sim::disks {

class host;
class world;
using us = std::uint64_t;

/// The state after an entry.
struct view {
  pb::Vm vm;
  bool leaving = false;  // the VM should shut down cleanly on its current host
  /// The host that was declared down while it ran the VM, and the VM's placement there
  /// (pb::Vm.placed_index). Valid until the VM starts again.
  std::uint64_t left_on = 0;
  std::uint64_t left_as = 0;
};

class cluster {
 public:
  explicit cluster(world& w) : world_(w) {}
  /// Creates the VM, with replicas on the first `copies` hosts.
  void begin(std::uint32_t copies);

  [[nodiscard]] const view& latest() const { return *views_.back(); }
  [[nodiscard]] std::size_t index() const { return views_.size() - 1; }
  [[nodiscard]] const view& at(std::size_t index) const { return *views_[index]; }

  /// Commits an entry. `change` modifies the view, or returns false to reject the entry.
  template <class Change>
  bool commit(const Change& change) {
    auto next = std::make_shared<view>(latest());
    if (!change(*next)) return false;
    follow(*next);
    views_.push_back(std::move(next));
    return true;
  }
  /// Proposes an entry through the leader. It may be committed late, twice or never.
  void propose(host& from, std::function<bool(view&)> change, std::uint64_t late_one_in = 40);
  /// Proposes a change on behalf of the relay on that host.
  void propose(host& from, const replication::proposal& proposal);

  /// Returns null if no host reaches a majority.
  [[nodiscard]] host* leader();
  [[nodiscard]] bool reaches_leader(const host& h);
  /// Models the entry with which a host registers again while it has the VM frozen from placement
  /// `stay`. Returns true if the host gets the VM back.
  [[nodiscard]] bool give_back(const host& h, std::uint64_t stay);
  /// Models the loss of the cluster: a new one starts from a random older state. Returns false and
  /// does nothing if that state lists none of the replicas that are in sync now.
  [[nodiscard]] bool restore_older_state();
  /// While `is_stopped` is true, the VM is not restarted after it has ended.
  void stop(bool is_stopped) noexcept { is_stopped_ = is_stopped; }

 private:
  /// Updates the derived fields, as the state machine does for each change of a VM.
  void follow(view& next) const;
  void run_leader_work();
  void renew_leases();
  void declare_down();
  void start_somewhere();
  void place_replicas();
  [[nodiscard]] pb::CopyPlace wanted_by_model();
  // drives.cpp
  static void use_pools(pb::Vm& vm);
  void update_inventory();
  [[nodiscard]] std::optional<pb::CopyPlace> wanted_by_product(us replaced_after);
  void cancel_migration_to_down_host();
  bool hand_over(view& v, const pb::CopiesChange& change);
  bool execute(view& v, const pb::CopiesChange& change);

  world& world_;
  std::uint32_t copies_ = 2;
  std::vector<std::shared_ptr<const view>> views_;
  host* leader_ = nullptr;
  std::vector<us> lease_ends_;        // by host, as the leader counts them
  std::vector<std::size_t> down_at_;  // by host: the entry that declared it down
  std::vector<us> away_since_;
  bool is_stopped_ = false;
  state::inventory nodes_;
};

}  // namespace blixard::sim::disks
