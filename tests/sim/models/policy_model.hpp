// Invariants for the backup runs of policies, checked against the committed log and against what
// the nodes really do. The model shares no code with the state machine.
//
//   one backup a night     no date is due twice, and no run follows a successful run of its date
//   one run per VM         in the log and on the nodes: a run takes no step after a later run has
//   runs match the log     a run ends by its own report or when its node is lost; other reports
//                          are rejected
//   backups make progress  a run whose node was lost is still owed; only labelled VMs get runs
//   a run has the disk     it starts on the VM's node, or on an in-sync replica if that node is
//   down
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <utility>

#include "messages/entry.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/tables/machine.hpp"

namespace blixard::sim {

/// The label that selects VMs for the policies.
inline constexpr const char* backed_up_label = "kept";
/// The name of the backed-up VM that has two replicas and migrates.
inline constexpr const char* migrating_vm_name = "roam";

class policy_model {
 public:
  /// Called when any node has applied an entry; only the first call per index counts. Throws
  /// `failure` on a violation.
  void applied(const entry& e, const pb::Answer& answer, const state::machine& after);
  /// Called when a node that has its lease performs a step of a run. Throws `failure` on a
  /// violation.
  void works(const pb::Run& run);
  /// Returns true if a backup that began after `then` has succeeded.
  [[nodiscard]] bool has_success_since(log_index then) const { return newest_good_ > then.value(); }

 private:
  struct night {
    std::uint32_t date = 0;
    std::uint64_t index = 0;
  };

  void take_due(const pb::PolicyDue& due, log_index index);
  void take_begin(const pb::Run& run, const state::machine& after);
  void take_end(const pb::RunEnd& end, bool was_taken);
  void follow_nodes(const state::machine& after);

  log_index last_;
  std::map<std::string, night> nights_;       // by policy: the last due date
  std::map<std::uint64_t, pb::Run> running_;  // by node
  /// The id of the last successful run, by policy and VM.
  std::map<std::pair<std::string, std::uint64_t>, std::uint64_t> good_;
  std::uint64_t newest_good_ = 0;
  std::map<std::uint64_t, std::uint64_t> worked_;  // by VM: the latest run that has taken a step
};

}  // namespace blixard::sim
