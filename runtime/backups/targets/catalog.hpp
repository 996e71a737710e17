// Which stores a target has. restic lists no folders, so one store with a fixed name says it: a
// snapshot for each store that got its first backup, or lost its last one.
//
// Clusters that share a target share its catalog. It is only added to, so nobody waits for another.
// Only the first contact makes it, and no store is made before the catalog has named it: a folder
// that is not mounted has none, and stays empty.
#pragma once

#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <vector>

#include "messages/schema/backup_stores.pb.h"
#include "runtime/backups/targets/store.hpp"

namespace blixard::backups {

/// Whether the target takes files and opens with its secrets. True: it has become one just now.
[[nodiscard]] tl::expected<bool, failure> contact(const backup_target& target, bool may_create,
                                                  const restic_options& options);

/// Of `which`: path, tenant, vm, cluster; since_ms is now.
[[nodiscard]] store::done announce(const backup_target& target, const pb::BackupStore& which,
                                   bool has_backups, const restic_options& options);

/// Those with backups, by their paths.
[[nodiscard]] tl::expected<std::vector<pb::BackupStore>, failure> list_stores(
    const backup_target& target, const restic_options& options);

/// Of all VMs that had this name, in whichever cluster; oldest first. Without tenant and VM: of the
/// states of clusters. A store that is damaged is left out, unless no other has a backup. One that
/// the catalog calls emptied is read all the same: a run may have written to it at that moment.
[[nodiscard]] tl::expected<std::vector<pb::StoredBackup>, failure> backups_of(
    const backup_target& target, std::string_view tenant, std::string_view vm,
    const restic_options& options);

/// Whether its time in UTC begins so: "2026-12-26", "2026-12-26T02:00", "2026-12-26 02:00:07Z".
[[nodiscard]] bool was_taken(const pb::StoredBackup& backup, std::string_view time);
/// The newest good one of those that were taken then; any time where `time` is empty. `all`: oldest
/// first. Errors: not_found.
[[nodiscard]] tl::expected<pb::StoredBackup, error> find_backup(
    const std::vector<pb::StoredBackup>& all, std::string_view time);

}  // namespace blixard::backups
