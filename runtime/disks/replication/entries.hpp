// Decisions and wishes as the cluster has them.
#pragma once

#include <map>
#include <string>

#include "messages/ids.hpp"
#include "runtime/disks/replication/decision.hpp"
#include "runtime/disks/replication/migration.hpp"

namespace blixard::pb {
class CopiesChange;
class Vm;
class Why;
}  // namespace blixard::pb

namespace blixard::replication {

/// Where nodes listen, host:port.
using node_addresses = std::map<node_id, std::string>;

[[nodiscard]] decision decision_of(const pb::Vm& vm, const node_addresses& where = {});
/// What is to be proposed for it.
[[nodiscard]] pb::CopiesChange change_of(const wish& w, vm_id vm, node_id self);
/// For pb::MoveProgress.failed.
[[nodiscard]] pb::Why why_of(const move_failure& f);

/// It says how far something is: that is worth one try, since nothing confirms it.
[[nodiscard]] inline bool is_progress(const wish& w) noexcept {
  return w.what == change::progress || (w.what == change::verify && w.found.empty());
}

}  // namespace blixard::replication
