// What has to become of the runs of policies, by the committed log and by what nodes really do. It
// shares no code with the state's rules.
//
//   one backup a night    no date is due twice, and none follows a good one of the same date
//   one run of a VM       in the log, and at the nodes: no step of a run behind one of a later run
//   runs as the log says  a run ends by its own word or with its node; another word is refused
//   backups go on         a run whose node was lost is still owed; only VMs with the label have one
//   a run has the disk    it begins where the VM is; only if that node is away, on a good copy
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <utility>

#include "messages/entry.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/tables/machine.hpp"

namespace blixard::sim {

/// The label of the VMs that the policies take.
inline constexpr const char* backed_up_label = "kept";
/// The one of them that has two copies of its disk, and moves.
inline constexpr const char* roamer_name = "roam";

class policy_model {
 public:
  /// Any node has applied that entry; the first one counts. Throws `failure`.
  void applied(const entry& e, const pb::Answer& answer, const state::machine& after);
  /// Its node does a step of it, and has its lease. Throws `failure`.
  void works(const pb::Run& run);
  /// A backup that has begun since then is good.
  [[nodiscard]] bool has_good_one_since(log_index then) const {
    return newest_good_ > then.value();
  }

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
  std::map<std::string, night> nights_;       // the last one of each policy
  std::map<std::uint64_t, pb::Run> running_;  // by node
  /// The id of the last good run, by policy and VM.
  std::map<std::pair<std::string, std::uint64_t>, std::uint64_t> good_;
  std::uint64_t newest_good_ = 0;
  std::map<std::uint64_t, std::uint64_t> worked_;  // by VM: the latest run that has done a step
};

}  // namespace blixard::sim
