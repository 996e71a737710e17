// Converts decisions and proposals from and to the cluster's Protobuf messages.
#pragma once

#include <map>
#include <string>

#include "messages/ids.hpp"
#include "runtime/disks/replication/decision.hpp"
#include "runtime/disks/replication/migration.hpp"

namespace blixard::pb {
class CopiesChange;
class Difference;
class Disk;
class Disk_Copy;
class Verifying;
class Vm;
class Why;
}  // namespace blixard::pb

namespace blixard::replication {

/// The host:port of each node.
using node_addresses = std::map<node_id, std::string>;

[[nodiscard]] turn_state turn_of(const pb::Disk_Copy& c, node_id source);

[[nodiscard]] decision decision_of(const pb::Vm& vm, const node_addresses& where = {});
/// Returns what a task on an idle disk needs. `index` is the disk's among those of its VM.
[[nodiscard]] decision decision_of(const pb::Disk& disk, std::uint32_t index,
                                   const pb::Verifying& wanted);

void write_difference(const difference& from, pb::Difference& to);
/// Returns the command to propose for `w`.
[[nodiscard]] pb::CopiesChange change_of(const proposal& w, vm_id vm, node_id self);
/// Returns the value for pb::MoveProgress.failed.
[[nodiscard]] pb::Why why_of(const migration_failure& f);

/// Returns true for a progress report. Send those only once, because no decision confirms them.
[[nodiscard]] inline bool is_progress(const proposal& w) noexcept {
  return (w.what == change::progress && w.failure.empty() && w.rewritten == 0 &&
          w.turn.bytes == 0) ||
         (w.what == change::verify && !w.has_result());
}

}  // namespace blixard::replication
