// Tracks what guests have written to their disks, and checks three rules. A VM never runs from a
// disk that lacks a write, unless its owner has accepted the loss. No file is removed unless its VM
// was deleted. A VM that is restored from the trash has all its files.
//
// A disk is modelled as a count of writes. A guest writes for as long as it runs, even if the
// node's process is gone. This class holds the count that the guest expects, and the site holds the
// count in the file.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>

namespace blixard::sim {

class vm_data {
 public:
  using files = std::map<std::string, std::uint64_t, std::less<>>;  // a site's files, by disk id

  /// The VM starts from this disk. Throws `failure` if the file lacks any of the guest's writes.
  void starts(std::uint64_t vm, std::string_view disk, const files& here);
  /// The VM writes once, if it has a disk. `here` holds the files of its site.
  void writes(std::uint64_t vm, files& here);
  /// A node lacks the disk that the VM should start from. Throws `failure` if the up-to-date disk
  /// is in `elsewhere`, which means that the VM was placed on the wrong node.
  void misses(std::uint64_t vm, std::string_view disk, const files& elsewhere) const;
  /// A cluster continues from an older state, and the owner accepts the loss of later changes. In
  /// that state the VM has `disk`, whose file is in `there` (null if the file no longer exists).
  void continues_with(std::uint64_t vm, std::string_view disk, const files* there);
  /// The same, for a VM that has not used its disk yet according to the older state.
  void continues_unused(std::uint64_t vm);
  /// The owner accepts the loss of the disk. The cluster may apply that command later, or never.
  void accepts_loss(std::uint64_t vm) { vms_[vm].may_lose = true; }
  void deletes(std::uint64_t vm, std::uint64_t generation);
  /// The owner sees that the VM was restored from the trash. Throws `failure` if one of its files
  /// was removed.
  void undeleted(std::uint64_t vm, std::uint64_t generation);
  /// A node removes a file. Throws `failure` if the file's VM was not deleted.
  void removes(std::string_view disk);

 private:
  struct vm_info {
    std::string disk;
    std::uint64_t written = 0;
    bool may_lose = false;
    bool may_remove = false;
    bool is_known = true;  // `written` is known
    bool was_removed = false;
    std::uint64_t deleted_at = 0;  // the newest generation of the VM that its owner has deleted
  };
  std::map<std::uint64_t, vm_info> vms_;
  /// the VM of every disk that ever existed
  std::map<std::string, std::uint64_t, std::less<>> owners_;
};

}  // namespace blixard::sim
