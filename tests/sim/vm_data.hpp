// What VMs have written to their disks, as their guests remember it, checked from outside all
// nodes: a VM never runs from a disk that lacks something, unless its owner has given that up, and
// no file is removed unless its VM was deleted. A VM that is taken back has all of its files.
//
// A disk is a count of writes. The guest writes while it runs, whatever has become of the process
// that started it; the count that it remembers is kept here, the one in the file with its site.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>

namespace blixard::sim {

class vm_data {
 public:
  using files = std::map<std::string, std::uint64_t, std::less<>>;  // of one site, by id

  /// The VM starts from that file. Throws `failure` where the guest remembers more.
  void starts(std::uint64_t vm, std::string_view disk, const files& here);
  /// It writes once more, where it runs with a disk; `here`: the files of its site.
  void writes(std::uint64_t vm, files& here);
  /// A node does not find the disk that the VM is to start from. Throws `failure` where another one
  /// has it: then the VM was sent to the wrong place.
  void misses(std::uint64_t vm, std::string_view disk, const files& elsewhere) const;
  /// A cluster goes on from an older state, and the owner knows that what came later is lost. There
  /// the VM has that disk, which lies in `there` (null: nowhere any more) ...
  void goes_on(std::uint64_t vm, std::string_view disk, const files* there);
  /// ... or one that it has not used yet, as far as that state knows.
  void goes_on_unused(std::uint64_t vm);
  /// Its owner says so; it may be heard later, or never.
  void gives_up_disk(std::uint64_t vm) { vms_[vm].may_lose = true; }
  void deletes(std::uint64_t vm, std::uint64_t generation);
  /// Its owner sees that it has been taken back. Throws `failure` where a file of it was removed.
  void is_back(std::uint64_t vm, std::uint64_t generation);
  /// A node removes a file. Throws `failure` where its VM was not deleted.
  void removes(std::string_view disk);

 private:
  struct one {
    std::string disk;
    std::uint64_t written = 0;
    bool may_lose = false;
    bool may_go = false;
    bool is_known = true;  // what it has written
    bool was_removed = false;
    std::uint64_t deleted_at = 0;  // its newest generation that its owner has deleted
  };
  std::map<std::uint64_t, one> vms_;
  std::map<std::string, std::uint64_t, std::less<>> owners_;  // of all disks that ever were
};

}  // namespace blixard::sim
