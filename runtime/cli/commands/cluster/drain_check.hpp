// Checks whether other nodes have capacity for the VMs and replicas that must leave a node
// (INTERNAL to the procedures).
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/procedure.hpp"

namespace blixard::cli {

class capacity_check {
 public:
  /// Only the first this many VMs and replicas are checked.
  static constexpr std::size_t queries_max = 100;

  void add_vm(const pb::VmSpec& vm) { add(vm, false); }
  /// Adds the replica of a VM that runs on another node.
  void add_replica(const pb::VmSpec& vm) { add(vm, true); }
  [[nodiscard]] bool empty() const noexcept { return queries_.empty(); }

  /// Sends the next query. @pre !empty(), and take() has not returned true yet.
  [[nodiscard]] task::step ask(std::uint32_t timeout_ms) const;
  /// Handles the reply. Returns true if that was the last query.
  [[nodiscard]] bool take(const reply& r);

  /// Lists the VMs and replicas that no node can take, with the reasons for the first VM. Returns
  /// an empty string if there are none.
  [[nodiscard]] std::string text() const;
  /// Returns true if none of the added VMs and replicas can leave.
  [[nodiscard]] bool is_stuck() const noexcept {
    return !queries_.empty() && stuck_count_ == queries_.size();
  }

 private:
  struct check_item {
    std::string tenant;
    std::string name;
    bool is_replica;
  };
  void add(const pb::VmSpec& vm, bool is_replica);

  std::vector<check_item> queries_;
  std::size_t answered_ = 0;
  std::size_t stuck_count_ = 0;
  name_list vms_;
  name_list replicas_;
  std::string first_vm_reasons_;
};

}  // namespace blixard::cli
