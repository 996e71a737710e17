// One attempt at a run of a policy, on the node that the state has named for it.
//
//   open the store ─► snapshot ─► qcow2 ─► restic backup ─► check ─► tag `good` ─► forget ─► prune
//
// It may be killed at any step: a backup without the tag counts for nothing, and the next good run
// forgets it. Nothing is forgotten before there is a new good backup.
//
// restic trusts what a store says it has, so new backups would share an old one's damage. A store
// that fails its check twice is therefore never written again: the run begins the next one,
// VM.ID-2.
#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <string>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard::backups {

using checked = tl::expected<void, error>;
/// Hears how far the work is, in bytes of its step. False: it is to stop.
using watcher = std::function<bool(pb::Task::Step step, std::uint64_t done, std::uint64_t total)>;

/// Of one VM on one target, the damaged ones included.
inline constexpr int stores_max = 8;
/// One of so many parts of a store is read in each run.
inline constexpr std::uint32_t parts_read = 30;

struct assignment {
  pb::Run run;
  pb::BackupTarget target;
  pb::Vm vm;
  /// Of a run without a VM: writes the file of `cluster backup`.
  std::function<checked(const std::string& path, const std::function<bool()>& goes_on)> save_state;
};

/// What a run needs of its node.
struct workplace {
  std::uint64_t cluster = 0;
  std::string directory;  // that it has for itself
  /// Does a job of runtime/images to its end. `goes_on`: as below.
  std::function<tl::expected<pb::Image, error>(const pb::JobStart&, const watcher& watch,
                                               const std::function<bool()>& goes_on)>
      do_job;
  /// Where a file of a snapshot without a name is.
  std::function<std::string(const pb::ImageFile&)> path_of;
  /// Whether there is room for a second copy of that file.
  std::function<checked(const std::string& path)> has_room_for;
  /// 0: it has none. Any thread.
  std::function<std::chrono::milliseconds()> lease_left;
};

/// What came of it, without id and node. `goes_on` is asked several times a second. Blocks.
[[nodiscard]] pb::RunEnd carry_out(const assignment& work, const workplace& here,
                                   const watcher& watch, const std::function<bool()>& goes_on);

}  // namespace blixard::backups
