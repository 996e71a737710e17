// The files that a node stores for VMs, and the rules for removing them.
//
//   vms/ID/           a VM's records, console and work directory; vm.json names the owner
//   vms/ID/disk.raw   the disk of a VM from the first release, until the VM is assigned here
//   vms/ID.UUID/      the directory of an earlier VM that had the same id
//   disks/UUID/data   a managed disk, sparse and raw; vm.json next to it names the owner
//   disks/UUID        may be a link into a pool (runtime/disks/pools/pool_files.hpp)
//   trash/            removed files that are still being deleted, also after a restart
//   set-aside         the directories that no VM uses here, one per line; read at startup
//
// A VM's files are removed only when the VM is deleted on this node or a user requests their
// removal by id. They are first moved durably to trash/, so a file under its usual name is always
// complete.
#pragma once

#include <atomic>
#include <cstdint>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <set>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "messages/ids.hpp"
#include "messages/unique_fd.hpp"
#include "runtime/base/os/worker.hpp"
#include "runtime/vm/host/vm_record.hpp"
#include "runtime/vm/qemu/qemu.hpp"

namespace blixard::pb {
class KeptFiles;
class Vm;
}  // namespace blixard::pb

namespace blixard::vm {

/// Returns the space allocated by the sparse disks in this data directory that count against this
/// node's capacity. Files that were set aside when the node last ran are excluded, because their
/// space is not available to VMs.
[[nodiscard]] std::uint64_t charged_disk_bytes(const std::string& data_dir);

/// The ids (as text) of the local replicas of VMs that are on other nodes, by VM. VM 0 lists the
/// disks that are not attached to any VM.
using local_replicas = std::map<vm_id, std::set<std::string>>;

/// The local files of a deleted VM that can still be undeleted: pb::TrashedFiles with ids as text.
struct trashed_files {
  std::string key;
  vm_id vm;
  std::vector<std::string> disks;
  std::string directory;  // id of vms/ID; empty if that directory is not kept
  std::vector<std::string> needed;
  friend bool operator==(const trashed_files&, const trashed_files&) = default;
};
/// The result of checking one trashed_files entry.
struct trash_scan_result {
  std::string key;
  bool whole = false;  // all `needed` files exist
  std::uint64_t bytes = 0;
  std::uint64_t pooled_bytes = 0;  // the part that is not in the data directory
  /// The files are on a nearly full file system, where no deletion is in progress.
  bool needs_space = false;
  friend bool operator==(const trash_scan_result&, const trash_scan_result&) = default;
};

/// The files that a node has set aside: files of VMs that are not assigned to it, except replicas.
struct set_aside_files {
  /// Sorted with disks first, then by size. At most limits::kept_files_max entries.
  std::vector<pb::KeptFiles> list;
  /// The requested removals that are durably complete.
  std::vector<std::string> removed;
  std::vector<trash_scan_result> trash;
};

/// A named disk that is currently attached to this VM. Named disks outlive VMs.
struct attached_disk {
  std::string id;  // as text
  std::string name;
  std::uint64_t bytes = 0;
  bool written = false;  // a VM has written to it, so it is never silently recreated
  bool leaves = false;   // the disk is being detached; it is kept if the VM is deleted
};

/// A disk that is created from an image and has not been written to.
struct disk_base {
  std::string disk;         // the disk's id, as text
  std::string hash;         // SHA-256 of the image, as raw bytes
  std::string format;       // the image's format: raw, qcow2 or medium_format
  std::uint64_t bytes = 0;  // size of the disk
  /// If not 0, an existing file has the disk's former content: see pb::Disk::Rollback.
  std::uint64_t rollback = 0;
  bool has_former = false;  // pb::Disk.former is deleted once this disk exists
};
/// The format of a CD. A CD is used in place, so it is fetched but no disk is created from it.
inline constexpr const char* medium_format = "iso";
/// Returns where a disk created from an image is stored, complete and durable, until its VM opens
/// it.
[[nodiscard]] std::string path_of_created_disk(const std::string& data_dir,
                                               const std::string& disk);

/// The identifiers of a VM's files.
struct vm_files {
  vm_id vm;
  std::string name;
  std::string tenant;
  std::string uuid;                // of the machine and its work directory, as text
  std::vector<std::string> disks;  // ids of the managed disks, as text, in QEMU's order
  /// Where the VM has already written data. If that data is missing, it is reported as lost and is
  /// never silently recreated.
  enum class place : std::uint8_t { none, disk, directory } written = place::none;
  std::string own_disk;  // id of the disk sized by `disk_bytes`, even if the VM has none
  std::vector<attached_disk> attached;  // all other disks
  /// Ids of files that the user gave up; removed when the VM is deleted.
  std::vector<std::string> given_up;
  std::vector<disk_base> bases;                    // the disks that are created from images
  std::map<std::string, std::string> pools;        // by disk id; without the pool "default"
  std::optional<std::uint64_t> unrelayed_at = {};  // pb::Vm.copies_generation, without a relay
  bool keeps_disks = false;                        // the disks are kept when the VM is deleted
  bool keeps_directory = false;  // the work directory is kept too, without its secrets
  bool moves_to_trash = false;   // the `given_up` files are kept too
};
[[nodiscard]] vm_files files_of(const pb::Vm& vm, cluster_id cluster);

/// Manages the files of all VMs on a node. All functions are thread-safe. Deletions and directory
/// scans run on a background thread, so no function waits for them.
class vm_store {
 public:
  explicit vm_store(std::string data_dir);

  /// Creates the directories, removes the hard links of earlier releases, and resumes any
  /// interrupted deletions. Errors: those of system_error.
  [[nodiscard]] tl::expected<void, error> start();
  void stop() { worker_.stop(); }

  /// Marks the VM's files as in use. If `files` is null, marks all files that carry the VM's id.
  void hold(vm_id id, const vm_files* files);
  void release(vm_id id);
  [[nodiscard]] std::set<vm_id> held() const;
  /// Signals that all VMs of this node are known, so that files which are not held count as set
  /// aside.
  void settled();
  /// Sets the local replicas, for all VMs or for one. Replicas do not count as set aside.
  void set_replicas(local_replicas all);
  void set_replicas(vm_id id, std::set<std::string> disks);
  /// Sets the files that are kept for `vm undelete`. They do not count as set aside, and are
  /// checked periodically.
  void set_trash(std::vector<trashed_files> all);

  [[nodiscard]] std::string directory_of(vm_id id) const;
  /// Creates vms/ID if necessary and returns its lock, which proves that the VM has no processes.
  /// The directory of an earlier VM with the same id is set aside. Errors: errc::conflict if the
  /// lock is held; those of system_error.
  [[nodiscard]] tl::expected<unique_fd, error> open_directory(const vm_files& files);
  /// Returns true if vms/ID belongs to an earlier VM with the same id.
  [[nodiscard]] bool is_taken(const vm_files& files) const;
  /// Records the VM as the owner of the files that the first release left. Errors: those of
  /// system_error.
  [[nodiscard]] tl::expected<void, error> adopt(const vm_files& files);
  /// Prepares the directories of new disks in their pools. Errors: those of disks::place_disk().
  [[nodiscard]] tl::expected<void, error> place_disks(const vm_files& files) const;
  /// Returns the path of the VM's own disk, after creating it with `bytes` if necessary.
  /// Precondition: open_directory() was called. Errors: those of system_error.
  [[nodiscard]] tl::expected<std::string, error> open_disk(const vm_files& files,
                                                           std::uint64_t bytes);
  /// Like open_disk(), for the attached disks.
  [[nodiscard]] tl::expected<std::vector<qemu_disk>, error> open_attached(const vm_files& files);
  /// Grows the file of an opened disk to at least `bytes`. No guest may have the disk, not even a
  /// suspended or migrating one: a file always has the size that its guest sees. Errors: those of
  /// system_error.
  [[nodiscard]] tl::expected<void, error> grow(const std::string& disk, std::uint64_t bytes) const;
  /// Returns the disks that still have to be created from their images.
  [[nodiscard]] std::vector<disk_base> disks_to_create(const vm_files& files) const;
  /// Returns the stored vm_info, or the defaults if the VM has never been on this node.
  [[nodiscard]] vm_info info_of(const vm_files& files) const;
  /// Stores `info` durably. Writes nothing if it is unchanged. Errors: those of system_error.
  [[nodiscard]] tl::expected<void, error> keep(const vm_files& files, const vm_info& info);
  /// Permanently removes the files of a deleted VM. Errors: those of system_error.
  [[nodiscard]] tl::expected<void, error> remove(const vm_files& files);
  /// Permanently removes one file in a VM's directory, if it exists.
  [[nodiscard]] tl::expected<void, error> remove_file(const std::string& path);

  /// kept() returns the result of the last scan for set-aside files, or null before the first scan.
  /// remove_set_aside() replaces the list of those that are to be removed.
  [[nodiscard]] std::shared_ptr<const set_aside_files> kept() const;
  void remove_set_aside(std::vector<std::string> ids);
  /// Scans the directories again, and empties trash/.
  void wake();

 private:
  /// A directory in vms/ or disks/.
  struct stored_directory {
    std::string path;
    std::string id;  // as text
    vm_record owner;
    bool disk = false;
    bool used = false;  // by a VM that is assigned to this node
  };
  [[nodiscard]] tl::expected<void, error> install_created_disk(const vm_files& files,
                                                               const std::string& disk,
                                                               const std::string& path) const;
  [[nodiscard]] tl::expected<std::string, error> open_managed_disk(const vm_files& files,
                                                                   const attached_disk& disk) const;
  [[nodiscard]] tl::expected<void, error> set_aside(const std::string& directory);
  [[nodiscard]] tl::expected<void, error> adopt_directory(const vm_files& files);
  [[nodiscard]] tl::expected<void, error> sync_disk(const std::string& directory) const;
  [[nodiscard]] tl::expected<void, error> discard(const std::string& path);
  [[nodiscard]] bool in_use(const vm_record& owner, const std::string& id) const;
  [[nodiscard]] std::optional<stored_directory> scan_vm_directory(const std::string& name) const;
  [[nodiscard]] std::optional<stored_directory> scan_disk_directory(const std::string& name) const;
  [[nodiscard]] std::vector<stored_directory> scan() const;
  void work();
  void run_removals();
  void discard_set_aside(const stored_directory& one, bool is_replica);
  void list();
  void examine_disks(std::vector<pb::KeptFiles>& all);
  void scan_trash(set_aside_files& into);
  void rescan_trash();
  void publish(std::shared_ptr<set_aside_files> now, std::string set_aside);
  [[nodiscard]] std::vector<std::string> to_remove() const;
  [[nodiscard]] std::set<std::string> protected_ids() const;

  std::string data_dir_;

  // Held while files are created or renamed: when a VM starts or is deleted, and during a removal.
  std::mutex rename_mutex_;

  mutable std::mutex mutex_;  // protects the members below; held only briefly
  bool changed_ = true;
  bool settled_ = false;
  /// The file ids in use, by VM; an empty set means all files with that VM id.
  std::map<vm_id, std::set<std::string>> held_;
  local_replicas replicas_;
  std::vector<trashed_files> trash_;
  std::vector<std::string> to_remove_;  // ids as raw bytes
  std::set<std::string> deleted_;       // ids of the `given_up` files of deleted VMs
  std::shared_ptr<const set_aside_files> set_aside_files_;

  // Used only by the background thread.
  /// Cached sizes of the set-aside directories, which do not change.
  std::map<std::string, std::uint64_t> sizes_;
  std::optional<std::string> set_aside_;  // the text last written to the `set-aside` file
  std::map<std::string, trash_scan_result> trash_sizes_;  // by key

  worker worker_{"blixard-files"};
};

}  // namespace blixard::vm
