// What a node keeps of VMs on its disk, and who may remove it.
//
//   vms/ID/              records, console and work folder of a VM; vm.json says whose they are
//   vms/ID/disk.raw      a second name of the disk below, where the first release looks for it:
//                        removing vms/ID, as that does when a VM leaves, leaves the disk alone
//   vms/ID.UUID/         the same of another VM that had this number
//   disks/UUID/data      a disk of our own: sparse, raw; vm.json beside it says whose it is
//   trash/               what was removed and is still being deleted, also after a restart
//   set-aside            which of these folders no VM counts on here, one a line: for the next
//   start
//
// A VM's files are removed when the VM is deleted here, or when somebody asks for it by id. They
// are moved to the trash first, durably: what has its own name is whole.
#pragma once

#include <sys/stat.h>

#include <atomic>
#include <condition_variable>
#include <cstdint>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <set>
#include <string>
#include <thread>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "messages/ids.hpp"
#include "messages/unique_fd.hpp"
#include "runtime/vm/host/vm_record.hpp"
#include "runtime/vm/qemu/qemu.hpp"

namespace blixard::pb {
class KeptFiles;
class Vm;
}  // namespace blixard::pb

namespace blixard::vm {

/// What the disks in this data directory occupy (they are sparse) for VMs that this node is charged
/// for. What was set aside when a node last ran here is not in it: that space is nobody's to use.
[[nodiscard]] std::uint64_t charged_disk_bytes(const std::string& data_dir);

/// Disks that are here though their VM is elsewhere, by VM and in text: copies. Of VM 0: those that
/// no VM has.
using disk_copies = std::map<vm_id, std::set<std::string>>;

/// What stays here of a deleted VM, which may be taken back: pb::TrashedFiles, with ids in text.
struct trashed_files {
  std::string key;
  vm_id vm;
  std::vector<std::string> disks;
  std::string directory;  // the id of vms/ID; empty: that does not stay
  std::vector<std::string> needed;
  friend bool operator==(const trashed_files&, const trashed_files&) = default;
};
/// What was found of them.
struct trash_seen {
  std::string key;
  bool whole = false;  // all that is needed
  std::uint64_t bytes = 0;
  friend bool operator==(const trash_seen&, const trash_seen&) = default;
};

/// What a node has set aside: files of VMs that are not assigned to it, but for copies.
struct kept_files {
  /// Disks first, then by size, at most limits::kept_files_max.
  std::vector<pb::KeptFiles> list;
  /// Of the ids that are to be removed, those of which nothing is here any more, whatever happens.
  std::vector<std::string> removed;
  std::vector<trash_seen> trash;
  /// The file system is nearly full, and nothing is being deleted that would change it.
  bool needs_room = false;
};

/// A disk that outlives VMs, and that this one has for now.
struct attached_disk {
  std::string id;  // in text
  std::string name;
  std::uint64_t bytes = 0;
  bool written = false;  // see vm_files::written
  bool leaves = false;   // its guest is to let go of it; it stays when the VM is deleted
};

/// A disk that begins as an image and has not been written to.
struct disk_base {
  std::string disk;         // its id, in text
  std::string hash;         // sha256 of the image, in bytes
  std::string format;       // of the image: raw or qcow2; or medium_format
  std::uint64_t bytes = 0;  // that the disk has
};
/// Of a CD, which is read where it is: it has to be on this node, and no disk is made of it.
inline constexpr const char* medium_format = "iso";
/// Where such a disk is put when it is whole and durable, until its VM takes it.
[[nodiscard]] std::string path_of_made_disk(const std::string& data_dir, const std::string& disk);

/// By which names a VM's files go, for as long as it lives.
struct vm_files {
  vm_id vm;
  std::string name;
  std::string tenant;
  std::string uuid;                // of the machine, and of the work folder; in text
  std::vector<std::string> disks;  // of our own, in text, in the order in which QEMU has them
  /// Where the VM has a disk, and has written: what is missing there is lost, and never made anew.
  enum class place : std::uint8_t { none, disk, directory } written = place::none;
  std::string own_disk;                 // the one of `disk_bytes`, or what it would be called
  std::vector<attached_disk> attached;  // the others
  std::vector<std::string> given_up;    // what its owner gave up, to go when it is deleted
  std::vector<disk_base> bases;         // of those that begin as images
  bool keeps_disks = false;             // they stay when it is deleted
  bool keeps_directory = false;         // so does its work folder, without its secrets
  bool goes_to_trash = false;           // so does what its owner gave up
};
[[nodiscard]] vm_files files_of(const pb::Vm& vm, cluster_id cluster);

/// The files of all VMs of a node. Every function may be called by any thread; none waits for a
/// deletion or a look at many files: that is done by a thread of its own.
class vm_store {
 public:
  explicit vm_store(std::string data_dir);
  ~vm_store();
  vm_store(const vm_store&) = delete;
  vm_store& operator=(const vm_store&) = delete;

  /// Makes the directories and goes on deleting what was removed earlier. Errors: as system_error.
  [[nodiscard]] tl::expected<void, error> start();
  void stop();

  /// The VM's files are in use from now on, those that have its number where `files` is null.
  void hold(vm_id id, const vm_files* files);
  void let_go(vm_id id);
  [[nodiscard]] std::set<vm_id> held() const;
  /// It is known which VMs are assigned to this node: what is not held is kept for others.
  void settled();
  /// The copies that are here; then those of one VM. They are not set aside.
  void copies_are(disk_copies all);
  void copies_are(vm_id id, std::set<std::string> disks);
  /// Nor is what waits for `vm undelete`: that is looked at again and again.
  void trash_is(std::vector<trashed_files> all);

  [[nodiscard]] std::string directory_of(vm_id id) const;
  /// vms/ID of this VM, made where there is none, and locked: nothing of it lives. What another VM
  /// of that number has left is set aside. Errors: errc::conflict (something lives); as
  /// system_error.
  [[nodiscard]] tl::expected<unique_fd, error> open_directory(const vm_files& files);
  /// Whether vms/ID is another VM's, which had this number.
  [[nodiscard]] bool is_taken(const vm_files& files) const;
  /// Of what the first release has left of the VM it is known from now on whose it is. Errors: as
  /// system_error.
  [[nodiscard]] tl::expected<void, error> adopt(const vm_files& files);
  /// The path of the VM's own disk: made once, never smaller than `bytes`. Precondition: its
  /// directory was opened. Errors: as system_error.
  [[nodiscard]] tl::expected<std::string, error> open_disk(const vm_files& files,
                                                           std::uint64_t bytes);
  /// The same of those that are attached to it.
  [[nodiscard]] tl::expected<std::vector<qemu_disk>, error> open_attached(const vm_files& files);
  /// Of the disks that begin as images, those that are not here yet.
  [[nodiscard]] std::vector<disk_base> to_make(const vm_files& files) const;
  /// What was kept of the VM; nothing where it was never here.
  [[nodiscard]] vm_info info_of(const vm_files& files) const;
  /// Durable on return; costs nothing where that was known. Errors: as system_error.
  [[nodiscard]] tl::expected<void, error> keep(const vm_files& files, const vm_info& info);
  /// The VM was deleted: nothing of it comes back. Errors: as system_error.
  [[nodiscard]] tl::expected<void, error> remove(const vm_files& files);
  /// The same of one file in its directory, if that is there.
  [[nodiscard]] tl::expected<void, error> remove_file(const std::string& path);

  /// See supervisor.hpp.
  [[nodiscard]] std::shared_ptr<const kept_files> kept() const;
  void remove_kept(std::vector<std::string> ids);

 private:
  /// A folder in vms/ or disks/.
  struct stored_directory {
    std::string path;
    std::string id;  // in text
    vm_record owner;
    bool disk = false;
    bool used = false;  // by a VM that is assigned to this node
  };
  [[nodiscard]] tl::expected<void, error> take_made(const vm_files& files, const std::string& disk,
                                                    const std::string& path) const;
  [[nodiscard]] tl::expected<std::string, error> open_one(const vm_files& files,
                                                          const attached_disk& disk) const;
  [[nodiscard]] tl::expected<void, error> set_aside(const std::string& directory);
  [[nodiscard]] tl::expected<void, error> take_over(const vm_files& files);
  [[nodiscard]] tl::expected<void, error> drop_second_name(const std::string& path,
                                                           const struct stat& disk,
                                                           const vm_files& files);
  [[nodiscard]] tl::expected<void, error> sync_disk(const std::string& directory) const;
  [[nodiscard]] tl::expected<void, error> discard(const std::string& path);
  [[nodiscard]] bool in_use(const vm_record& owner, const std::string& id) const;
  [[nodiscard]] std::optional<stored_directory> look_at_work(const std::string& name) const;
  [[nodiscard]] std::optional<stored_directory> look_at_disk(const std::string& name) const;
  [[nodiscard]] std::vector<stored_directory> look() const;
  void work();
  void carry_out_removals();
  void discard_kept(const stored_directory& one);
  void drop_names(const stored_directory& disk) const;
  void list();
  void look_at_trash(kept_files& into);
  void look_at_trash_again();
  void publish(std::shared_ptr<kept_files> now, std::string set_aside);
  [[nodiscard]] std::vector<std::string> to_remove() const;
  [[nodiscard]] std::set<std::string> copies() const;
  void wake();

  std::string data_dir_;
  std::thread thread_;
  std::atomic<bool> stopping_{false};  // written by stop(), read by the thread between two files

  // Held while names change: by whoever starts or deletes a VM, and by the thread for a removal.
  std::mutex names_;

  mutable std::mutex mutex_;  // protects what follows; held for a moment
  std::condition_variable woken_;
  bool changed_ = true;
  bool settled_ = false;
  std::map<vm_id, std::set<std::string>> held_;  // ids in use; none: whatever has its number
  disk_copies copies_;
  std::vector<trashed_files> trash_;
  std::vector<std::string> to_remove_;  // ids in bytes
  std::set<std::string> deleted_;       // ids of what owners of deleted VMs had given up
  std::shared_ptr<const kept_files> kept_;

  // The thread's.
  std::map<std::string, std::uint64_t> sizes_;        // of kept folders, which do not change
  std::optional<std::string> set_aside_;              // the file's text, once it was written
  std::map<std::string, std::uint64_t> trash_sizes_;  // by key
};

}  // namespace blixard::vm
