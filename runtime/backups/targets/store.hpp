// One restic repository on a target, and the backups in it.
//
//   clusters/catalog   names the other stores (catalog.hpp)
//   clusters/ID        the state of a cluster:  /cluster.backup
//   TENANT/VM.ID       a VM:  /disk.qcow2, /disk-NAME.qcow2, /disk.qcow2.json
//
// The files are those of `cluster backup` and of `backup create`. What else is known of a backup is
// in its tags. Who only reads takes no lock, so a read-only target can be read.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <utility>
#include <vector>

#include "messages/schema/backup_stores.pb.h"
#include "runtime/backups/targets/restic.hpp"

namespace blixard::backups {

inline constexpr const char* state_file = "cluster.backup";
inline constexpr const char* manifest_file = "disk.qcow2.json";
/// `disk`: the name of an attached one; empty: the VM's own.
[[nodiscard]] std::string disk_file(const std::string& disk);

/// No two clusters write to one store, whatever their VMs have in common.
[[nodiscard]] std::string path_of_vm(std::uint64_t cluster, std::string_view tenant,
                                     std::string_view vm, std::uint64_t vm_id);
[[nodiscard]] std::string path_of_cluster(std::uint64_t cluster);

/// A restic snapshot.
struct tagged {
  std::string id;
  std::vector<std::string> tags;

  /// Of the tag NAME=VALUE; empty: it has none.
  [[nodiscard]] std::string value(std::string_view name) const;
  [[nodiscard]] std::uint64_t number(std::string_view name) const;
  [[nodiscard]] bool has(std::string_view tag) const;
};

/// Every call runs restic once, and blocks.
class store {
 public:
  using done = tl::expected<void, failure>;
  /// What a writer does about a lock that is in its way.
  enum class locks : std::uint8_t {
    stale_go,  // those of dead processes of this host, and those that are 30 minutes old
    all_go,    // no other writer is alive. Beside one that is, `prune` would lose data
  };

  store(backup_target target, std::string path, restic_options options = {},
        locks in_the_way = locks::stale_go)
      : target_(std::move(target)),
        path_(std::move(path)),
        options_(std::move(options)),
        in_the_way_(in_the_way) {}

  [[nodiscard]] const std::string& path() const noexcept { return path_; }

  [[nodiscard]] tl::expected<std::vector<tagged>, failure> snapshots() const;
  /// Oldest first. Of their store they have url and path.
  [[nodiscard]] tl::expected<std::vector<pb::StoredBackup>, failure> list() const;
  /// A small file of a backup.
  [[nodiscard]] tl::expected<std::string, failure> read(const std::string& id,
                                                        const std::string& file) const;
  /// Into the new file `to`, which is not synced. After a failure there is none.
  [[nodiscard]] done dump(const std::string& id, const std::string& file, const std::string& to,
                          std::uint64_t max_bytes = UINT64_MAX) const;

  [[nodiscard]] done create() const;
  struct added {
    std::string id;
    std::uint64_t bytes = 0;   // that the store did not have, before compression
    std::uint64_t unread = 0;  // files whose content is the parent's
  };
  /// All files of the folder, as a backup that is not good yet. `parent`: the id of a backup from
  /// which restic takes the files that have the same size and time there; empty: it reads all.
  [[nodiscard]] tl::expected<added, failure> add(const std::string& directory,
                                                 const std::string& host,
                                                 const pb::StoredBackup& about,
                                                 const std::string& parent) const;
  /// A snapshot that is there for its tags.
  [[nodiscard]] done note(const std::vector<std::string>& tags) const;
  /// Whether all backups have all their pieces. `part`, from 1 to `parts`: that share of the pieces
  /// is read, too; 0: none.
  [[nodiscard]] done check(std::uint32_t part, std::uint32_t parts) const;
  /// It has another id afterwards.
  [[nodiscard]] done mark_good(const std::string& id) const;
  [[nodiscard]] done forget(const std::vector<std::string>& ids) const;
  /// Frees what no backup needs. Without `has_room` it writes no piece anew.
  [[nodiscard]] done prune(bool has_room = true) const;

 private:
  [[nodiscard]] tl::expected<std::string, failure> write(const restic_call& call) const;
  [[nodiscard]] done change(const restic_call& call) const;
  [[nodiscard]] failure not_understood() const;

  backup_target target_;
  std::string path_;
  restic_options options_;
  locks in_the_way_;
};

}  // namespace blixard::backups
