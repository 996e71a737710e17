// --accept-loss from rescue_level on: it replaces only what is lost, and keeps what it gives up.
//
// A file is lost if its node is down, its pool answers with I/O errors, or its node has found it
// missing. A pool that is merely unmounted is not lost, and neither is the disk of a VM that fails
// for another reason. Replica state is per VM, so all surviving disks come from one node:
//
//   1. a node that has all disks: in sync, or else the one that was in sync last
//   2. a node that has some: the system disk, then the most, then as above; the others become new
//   3. none: all disks become new
//
// A new disk has a new id, so nothing overwrites the files of the lost one. The other files of a
// surviving disk are renamed by their nodes (survey.hpp), which get no replica of it before. Both
// are reported as problems when they turn up.
#pragma once

#include <cstdint>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

struct rescue_plan {
  node_id node = {};           // has the surviving disks; 0 if there are none
  std::vector<int> lost = {};  // the positions of the other disks
  bool is_older = false;
  bool is_shortened = false;
  bool skips_unseen = false;            // the newest replica is unknown, and one cannot be reached
  const pb::Pool* unmounted = nullptr;  // a pool of `node` that must be mounted first

  [[nodiscard]] bool loses_data() const noexcept {
    return !lost.empty() || is_older || is_shortened || skips_unseen;
  }
};

/// Returns false and sets the error in `answer` if the plan needs a pool that is not mounted.
[[nodiscard]] bool check_is_mounted(const rescue_plan& plan, const pb::Vm& vm, pb::Answer& answer);

/// A backup also replaces the disks that exist only out of date or shortened.
enum class rescue_for : bool { start, backup };

/// Returns true if these rules apply. A process or a --disk-image has no files that nodes report.
[[nodiscard]] bool can_be_rescued(const pb::Vm& vm, std::uint32_t level);
/// The plan points into `in`.
[[nodiscard]] rescue_plan plan_rescue(const inventory& in, const pb::Vm& vm,
                                      rescue_for purpose = rescue_for::start);
/// Changes only `vm`, which loses its node if data is lost. Returns false and sets the error in
/// `answer` if a pool must be mounted first.
[[nodiscard]] bool rescue_disks(const command_context& w, const rescue_plan& plan, pb::Vm& vm,
                                pb::Answer& answer);
/// Call this once the command cannot fail. Has the nodes keep the files that `after` has given up,
/// and says in its events and in the result what has become of each disk.
[[nodiscard]] pb::Rescue conclude_rescue(const command_context& w, const pb::Vm& before,
                                         pb::Vm& after, rescue_for purpose = rescue_for::start);
/// Describes `answer.rescue` in the warnings, which released clients show too.
void explain_rescue(const inventory& in, pb::Answer& answer);
/// Has the nodes keep the files of a disk whose id is no longer used.
void keep_lost_disk(const command_context& w, const pb::Vm& vm, const pb::Disk& disk);

/// Where snapshots and backups are recorded.
struct restore_points {
  const image_table& images;
  const policy_table& policies;
  const coverage_table::copy& covers;
};
/// Sets the VM's newest usable snapshot and backup in `out`, if they are from after `since_ms`.
void find_restore_points(const inventory& in, const restore_points& all, const pb::Vm& vm,
                         std::int64_t since_ms, pb::Rescue& out);

/// Returns what a rescue has made of the disk with that index.
[[nodiscard]] pb::Rescue::Item rescued_disk(const pb::Vm& before, const pb::Vm& after, int index,
                                            rescue_for purpose);

}  // namespace blixard::state
