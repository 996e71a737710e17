// Decides whether a snapshot or a backup can be trusted to hold one instant of its disks.
//
// Releases up to eb9338e read the disks of a running VM in a way that QEMU 7.2 answers wrongly
// (runtime/disks/files/disk_view.cpp), and recorded no versions. Their copies are *suspect*, unless
// they record that the VM was stopped. A backup of a stopped VM is sound even if it builds on a
// suspect one: only ranges that the guest wrote after that one's instant can be wrong, and the next
// backup reads those again.
//
// A copy is also suspect if the replicas were known to differ, because it may have the damaged
// one's blocks.
#pragma once

#include <string>

#include "messages/schema/provenance.pb.h"

namespace blixard {

[[nodiscard]] inline bool is_suspect(const pb::Provenance& made_by, bool was_stopped) noexcept {
  return (!was_stopped && made_by.blixard().empty()) || made_by.replicas_differed();
}

/// For a pb::SnapshotSource or a pb::StoredBackup.
template <class Copy>
[[nodiscard]] bool is_suspect(const Copy& copy) noexcept {
  return is_suspect(copy.provenance(), copy.stopped());
}

/// `what` names one suspect copy, such as "the backup".
[[nodiscard]] inline std::string suspect_warning(const std::string& what,
                                                 const pb::Provenance& made_by) {
  if (made_by.replicas_differed())
    return what +
           " is suspect: the replicas differed when it was taken, so it may include damaged blocks "
           "(see `help disk verify`)";
  return what +
         " is suspect: an earlier release made it, and it may be corrupt if the guest was writing "
         "(see \"Suspect snapshots and backups\" in the manual)";
}

}  // namespace blixard
