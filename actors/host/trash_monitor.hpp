// This node's part in the trash (runtime/state/rules/data/trash.hpp), and what its metrics say of
// comparisons of copies and of live moves.
//
// The node never deletes a file of the trash by itself. It says what it finds, and when its file
// system is nearly full it asks the cluster to give up the oldest VM.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <set>

#include "actors/links.hpp"
#include "messages/schema/cluster.pb.h"
#include "metrics/registry.hpp"
#include "runtime/vm/supervisor.hpp"

namespace blixard::actors {

class trash_monitor {
 public:
  trash_monitor(const shared_info& info, vm::supervisor& supervisor);

  /// This node, as the cluster knows it by now.
  void node_is(const pb::Node& node);
  /// A VM is assigned to this node; null: not any more.
  void vm_is(vm_id id, const pb::Vm* vm);
  /// Those that are come next.
  void forget_vms();

  /// Adds what was found of the trash, where `node` says something else.
  static void add_updates(const vm::kept_files& found, const pb::Node& node, pb::NodeFiles& to);
  /// What is to be proposed for room.
  [[nodiscard]] static std::optional<pb::Command> room_wanted(const vm::kept_files& found,
                                                              const pb::Node& node);

 private:
  void count_move(vm_id id, const pb::Vm* vm);

  const shared_info& info_;
  vm::supervisor& supervisor_;
  std::map<vm_id, std::uint64_t> verifying_;  // pb::Verifying.id
  std::set<vm_id> differing_;
  std::map<vm_id, std::uint64_t> moving_;  // pb::Begun.index
  metrics::counter verifications_;
  metrics::gauge copies_differing_;
  metrics::gauge trash_bytes_;
  metrics::counter moves_arrived_;
  metrics::counter moves_failed_;
  metrics::histogram pause_;
};

}  // namespace blixard::actors
