// Executes the runs of a policy that follows (runtime/state/rules/standby/standby.hpp). Nothing
// here writes to the target or takes a lock there, and nothing that it delivers is trusted.
#pragma once

#include <functional>
#include <string>

#include "runtime/backups/archive/manifest.hpp"
#include "runtime/backups/targets/run.hpp"
#include "runtime/backups/targets/store.hpp"

namespace blixard::backups {

/// What a run needs. Results go into `result`, and some of them count even if the run fails.
struct follow_context {
  const assignment& work;
  const run_environment& here;
  const backup_target& target;
  const restic_options& options;
  pb::RunEnd& result;
};

/// Does a PLACE run (follow_placement.cpp).
[[nodiscard]] store::done place_followed_vms(const follow_context& c);
/// Does a REFRESH run (follow_refresh.cpp).
[[nodiscard]] store::done refresh_copy(const follow_context& c);

/// Returns the backup to follow, which has no id if the repository has none yet.
[[nodiscard]] tl::expected<pb::StoredBackup, failure> newest_good_backup(const store& from);
/// Returns the backup's manifest if a copy can be made from it.
[[nodiscard]] tl::expected<std::string, failure> read_followed_manifest(
    const store& from, const pb::StoredBackup& backup);
/// Parses a result of read_followed_manifest(), and gives it the names that apply here.
[[nodiscard]] archive::manifest mapped_manifest(const std::string& text, const pb::Policy& policy);

}  // namespace blixard::backups
