// Lists the repositories on a target. restic cannot list directories, so a repository with a fixed
// name serves as the catalog. It gets a snapshot whenever a repository receives its first backup or
// loses its last one.
//
// A repository keeps its path when its VM is renamed. The next run adds an entry with the new name.
// A restored VM writes to a new repository. Entries therefore have the VM's identity, and all of a
// cluster's repositories with one identity are listed under the name in their newest entry.
//
// Clusters that share a target share its catalog. The catalog is append-only, so writers never wait
// for each other. Only the first contact creates it (first_contact.hpp), and a repository is
// created only after it is listed there. An unmounted directory has no catalog, so nothing is
// written into it.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <vector>

#include "messages/schema/backup_stores.pb.h"
#include "runtime/backups/targets/store.hpp"
#include "runtime/describe/backup_choice.hpp"

namespace blixard::backups {

using describe::was_taken;

/// The current names of this cluster's VMs, by path_of_vm() and by identity_key(). They override
/// the catalog, and a path overrides an identity.
using current_names = std::map<std::string, std::string>;
[[nodiscard]] std::string identity_key(std::uint64_t cluster, const std::string& tenant,
                                       std::string_view identity);

/// Returns a repository's path without the number N of VM.ID-N.
[[nodiscard]] inline std::string stem_of(const std::string& path) {
  return path.substr(0, path.find('-', path.find('.')));
}

/// The tenants of the policies that use each target, by its URL.
using target_users = std::map<std::string, std::set<std::string>>;
/// Returns true if only other tenants' policies use the target. If it fails, that does not hold up
/// this tenant's restores.
[[nodiscard]] inline bool is_foreign_target(const target_users& users, const std::string& url,
                                            const std::string& tenant) {
  const auto found = users.find(url);
  return found != users.end() && !found->second.contains(tenant) && !found->second.contains("*");
}

inline constexpr const char* catalog_path = "clusters/catalog";

/// Rewords the failure for a missing or unreadable catalog in terms of the target.
[[nodiscard]] failure as_target_failure(failure f, const backup_target& target);

/// Records in the catalog whether the repository `which` has backups. Stores its path, cluster and
/// VM name, with the current time as since_ms. An empty `identity` keeps the recorded one.
[[nodiscard]] store::done announce(const backup_target& target, const pb::BackupStore& which,
                                   bool has_backups, const restic_options& options,
                                   std::string_view identity = {});
/// Announces that `which` has backups, unless the catalog lists it with this name and identity.
[[nodiscard]] store::done announce_if_outdated(const backup_target& target,
                                               const pb::BackupStore& which,
                                               const restic_options& options,
                                               std::string_view identity);

/// Returns the repositories that have backups, sorted by path.
[[nodiscard]] tl::expected<std::vector<pb::BackupStore>, failure> list_stores(
    const backup_target& target, const restic_options& options, const current_names& renamed = {});

/// Returns the backups of all VMs whose last name this is, in any cluster, oldest first. With an
/// empty tenant and VM, returns the backups of cluster states. A damaged repository is skipped, and
/// is an error only if no other one has a backup. A repository that is marked as emptied is still
/// read, because a run may have written to it at the same time. `unread` gets the failure of a
/// repository that has no successor and was not read in full, and may thus have the newest backup.
[[nodiscard]] tl::expected<std::vector<pb::StoredBackup>, failure> backups_of(
    const backup_target& target, std::string_view tenant, std::string_view vm,
    const restic_options& options, const current_names& renamed = {},
    std::optional<error>* unread = nullptr);
/// Sets is_of_earlier_vm in the backups of one target that belong to another VM than the existing
/// one with their name. A restore or a failover starts a new repository, so this reads a manifest
/// from each repository that the VM does not write to. Those beyond the newest few count as another
/// VM's. A detached disk has no identity, and only owns the repository that it writes to.
void mark_earlier_vms(const backup_target& target, std::uint64_t cluster, std::uint64_t vm_id,
                      const std::string& identity, const restic_options& options,
                      std::vector<pb::StoredBackup>& all);
inline constexpr std::size_t compared_stores_max = 16;
/// Marks the backups in which the last restore test of the VM `vm_id` has found damage. Backups
/// share their data, so that counts for the whole repository until a run has read all of it. `all`
/// are those of the tested target, oldest first.
void apply_verdict(const pb::BackupTest& test, std::uint64_t cluster, std::uint64_t vm_id,
                   std::vector<pb::StoredBackup>& all);

/// Applies --before and --cluster, which is a prefix of the id. 0 and an empty prefix match all.
[[nodiscard]] bool is_within(const pb::StoredBackup& backup, std::int64_t before_ms,
                             std::string_view cluster);
/// Returns the newest good backup that matches `time`; an empty `time` matches all. `all` must be
/// sorted oldest first. Errors: not_found.
[[nodiscard]] tl::expected<pb::StoredBackup, error> find_backup(
    const std::vector<pb::StoredBackup>& all, std::string_view time);
/// Like find_backup(), among backups of VMs with the same name, in any order. Prefers those that
/// the VM with the id `vm_id` has written, then its other ones, and then those of this cluster.
[[nodiscard]] tl::expected<pb::StoredBackup, error> choose_backup(std::vector<pb::StoredBackup> all,
                                                                  std::string_view time,
                                                                  std::uint64_t cluster,
                                                                  std::uint64_t vm_id);
[[nodiscard]] bool is_store_of(const pb::BackupStore& s, std::uint64_t cluster,
                               std::uint64_t vm_id);

}  // namespace blixard::backups
