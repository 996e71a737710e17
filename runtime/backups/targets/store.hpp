// One restic repository (a "store") on a target, and the backups in it.
//
//   clusters/catalog   lists the other repositories (catalog.hpp)
//   clusters/ID        a cluster's state: /cluster.backup
//   TENANT/VM.ID       a VM: its layers (layers/layer.hpp), or below feature level 3
//                      /disk.qcow2, /disk-NAME.qcow2 and /disk.qcow2.json
//
// The other files have the formats of `cluster backup` and `backup create`. All other information
// about a backup is in its snapshot's tags. Readers take no lock, so a read-only target can be
// read. A prune can therefore move the data that they are about to read; they then start restic
// again, and continue where they were.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <utility>
#include <vector>

#include "messages/schema/backup_stores.pb.h"
#include "messages/schema/cluster.pb.h"
#include "runtime/backups/layers/layer.hpp"
#include "runtime/backups/targets/restic.hpp"

namespace blixard::backups {

inline constexpr const char* state_file = "cluster.backup";
[[nodiscard]] const char* manifest_file(const pb::StoredBackup& backup);
/// Returns a disk's qcow2 file name. `disk` is the name of an attached disk, or empty for the VM's
/// own.
[[nodiscard]] std::string disk_file(const std::string& disk);

/// Returns a VM's repository path. It depends on the cluster id, so two clusters never write to the
/// same repository.
[[nodiscard]] std::string path_of_vm(std::uint64_t cluster, std::string_view tenant,
                                     std::string_view vm, std::uint64_t vm_id);
/// Like the above, with the name that the VM had first.
[[nodiscard]] std::string path_of_vm(std::uint64_t cluster, const pb::Vm& vm);
[[nodiscard]] std::string path_of_cluster(std::uint64_t cluster);

/// Returns true if the backup's time is ahead of `now_ms` by more than two clocks usually differ.
[[nodiscard]] bool is_future_dated(const pb::StoredBackup& backup, std::int64_t now_ms);
/// Sorts backups in the order in which they were taken. A clock may have been wrong, so the backups
/// of one cluster are ordered by their runs. Backups from earlier releases have no run, and are
/// ordered by time; if that time is in the future, they precede the backups that have a run.
void sort_oldest_first(std::vector<pb::StoredBackup>& all, std::int64_t now_ms);

/// A restic snapshot.
struct tagged {
  std::string id;
  std::vector<std::string> tags;
  std::string original = {};  // the id before the tags were changed

  /// Returns the value of the tag NAME=VALUE, or an empty string if there is no such tag.
  [[nodiscard]] std::string value(std::string_view name) const;
  [[nodiscard]] std::uint64_t number(std::string_view name) const;
  [[nodiscard]] bool has(std::string_view tag) const;
};

/// Every operation runs restic and blocks.
class store {
 public:
  using done = tl::expected<void, failure>;
  using byte_sink = std::function<bool(std::string_view)>;
  /// How often a read is repeated while the repository keeps changing.
  static constexpr int repeated_reads_max = 4;
  /// Which existing locks a writer may remove.
  enum class locks : std::uint8_t {
    remove_stale,      // Locks of dead processes on this host, and locks older than 30 minutes.
    remove_all_locks,  // All locks. No other writer may be alive, or else `prune` could lose data.
  };

  store(backup_target target, std::string path, restic_options options = {},
        locks lock_policy = locks::remove_stale)
      : target_(std::move(target)),
        path_(std::move(path)),
        options_(std::move(options)),
        lock_policy_(lock_policy) {}

  [[nodiscard]] const std::string& path() const noexcept { return path_; }

  /// Reads the repository's small configuration file with a short timeout, so that a server that
  /// does not respond is detected quickly. Does nothing for a directory.
  [[nodiscard]] done probe() const;
  /// restic leaves out the snapshots whose files are damaged; `has_omitted` is told if it has.
  [[nodiscard]] tl::expected<std::vector<tagged>, failure> snapshots(
      bool* has_omitted = nullptr) const;
  /// Returns the backups, oldest first. Only url and path are set in their `store` field.
  [[nodiscard]] tl::expected<std::vector<pb::StoredBackup>, failure> list(
      bool* has_omitted = nullptr) const;
  /// Returns the content of a small file in a backup.
  [[nodiscard]] tl::expected<std::string, failure> read(
      const pb::StoredBackup& backup, const std::string& file,
      std::uint64_t max_bytes = index_max_bytes) const;
  /// Passes a file's content, or a directory as a tar archive, to `sink` until that returns false.
  [[nodiscard]] done stream(const pb::StoredBackup& backup, const std::string& path,
                            const byte_sink& sink, std::uint64_t max_bytes = UINT64_MAX) const;
  /// Restores a file to the new file `to`, without syncing it. Removes `to` on failure.
  [[nodiscard]] done dump(const pb::StoredBackup& backup, const std::string& file,
                          const std::string& to, std::uint64_t max_bytes = UINT64_MAX) const;
  /// Fails unless the backup has these files with these sizes, and only plain files and
  /// directories. Without that, extract() would create whatever the repository holds.
  [[nodiscard]] done check_files(const pb::StoredBackup& backup,
                                 const std::map<std::string, std::uint64_t>& files) const;
  /// Restores checked files, with their paths, below the directory `to`.
  [[nodiscard]] done extract(const pb::StoredBackup& backup, const std::vector<std::string>& files,
                             const std::string& to) const;

  [[nodiscard]] done create() const;
  /// Replaces all keys by one with that passphrase.
  [[nodiscard]] done keep_only_key_for(const std::string& passphrase) const;
  struct added {
    std::string id;
    std::uint64_t bytes = 0;   // new data, before compression
    std::uint64_t unread = 0;  // files that were taken unread from the parent
  };
  /// Backs up all files in `directory`. The backup is not marked good yet. restic takes files with
  /// unchanged size and time from the backup with the id `parent`; if that is empty, it reads all
  /// files.
  [[nodiscard]] tl::expected<added, failure> add(const std::string& directory,
                                                 const std::string& host,
                                                 const pb::StoredBackup& about,
                                                 const std::string& parent) const;
  /// Adds a snapshot whose only purpose is to carry `tags`.
  [[nodiscard]] done note(const std::vector<std::string>& tags) const;
  /// Checks that no backup lacks data. Also reads subset `part` of `parts`, counted from 1; 0 reads
  /// no data.
  [[nodiscard]] done check(std::uint32_t part, std::uint32_t parts) const;
  /// Adds the tag `good`, which changes the backup's id.
  [[nodiscard]] done mark_good(const std::string& id) const;
  /// Adds or removes the tag `protected`, which changes the backup's id. Returns the backup.
  [[nodiscard]] tl::expected<pb::StoredBackup, failure> protect(const pb::StoredBackup& backup,
                                                                bool on) const;
  /// Records that `backup` could not be read. Backups share their data, so all others are doubted
  /// until clear_damage(). Both change the ids of all backups. A backup that is `malformed` stays
  /// damaged, because restic's check does not look into its files.
  [[nodiscard]] done mark_damaged(const pb::StoredBackup& backup) const;
  /// Precondition: the whole repository has just passed a check.
  [[nodiscard]] done clear_damage(bool is_abandoned) const;
  /// Makes the backups of an abandoned repository count as damaged again.
  [[nodiscard]] done withdraw_clearance() const;
  /// Fails unless the backups are seen to be gone.
  [[nodiscard]] done forget(const std::vector<std::string>& ids) const;
  /// Frees data that no backup uses. If `may_repack` is false, nothing is repacked.
  [[nodiscard]] done prune(bool may_repack = true) const;

 private:
  [[nodiscard]] tl::expected<std::vector<std::string>, failure> index_files() const;
  using read_fn = std::function<done(const byte_sink&, restic_cache*)>;
  [[nodiscard]] done read_despite_prunes(const pb::StoredBackup& backup, const byte_sink& sink,
                                         const read_fn& read) const;
  [[nodiscard]] tl::expected<std::string, failure> write(const restic_call& call) const;
  [[nodiscard]] done change(const restic_call& call) const;
  [[nodiscard]] failure parse_failure() const;

  backup_target target_;
  std::string path_;
  restic_options options_;
  locks lock_policy_;
};

}  // namespace blixard::backups
