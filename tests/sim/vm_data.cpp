#include "tests/sim/vm_data.hpp"

#include <algorithm>
#include <utility>

#include "tests/sim/failure.hpp"

namespace blixard::sim {
namespace {

constexpr const char* check = "a VM keeps its disk";
/// Used after a recovery or restore: the former cluster may have deleted any later generation.
constexpr std::uint64_t any_generation = UINT64_MAX;

std::string label(std::uint64_t vm) { return "VM " + std::to_string(vm); }

}  // namespace

void vm_data::starts(std::uint64_t vm, std::string_view disk, const files& here) {
  auto& known = vms_[vm];
  owners_.emplace(disk, vm);
  if (known.disk != disk) {
    if (!known.disk.empty() && !known.may_lose)
      throw failure(check, label(vm) + " starts from another disk without an accepted loss");
    known.disk = disk;
    known.written = 0;
    known.may_lose = false;
  }
  const auto file = here.find(disk);
  const auto held = file == here.end() ? 0 : file->second;
  if (!std::exchange(known.is_known, true)) {
    known.disk = disk;
    known.written = held;
  }
  if (held != known.written)
    throw failure(check, label(vm) + " starts from a disk with " + std::to_string(held) +
                             " writes, but has made " + std::to_string(known.written));
}

void vm_data::continues_with(std::uint64_t vm, std::string_view disk, const files* there) {
  auto& known = vms_[vm];
  const auto lost = known.disk == disk ? std::max<std::uint64_t>(known.written, 1) : 1;
  known = {.disk = std::string{disk},
           .written = there != nullptr ? there->find(disk)->second : lost,
           .may_remove = known.may_remove,
           .deleted_at = any_generation};
}

void vm_data::continues_unused(std::uint64_t vm) {
  vms_[vm] = {.may_remove = vms_[vm].may_remove, .is_known = false, .deleted_at = any_generation};
}

void vm_data::writes(std::uint64_t vm, files& here) {
  const auto known = vms_.find(vm);
  if (known == vms_.end() || known->second.disk.empty()) return;
  // The file is missing if the data directory was lost while the VM was running.
  const auto file = here.find(known->second.disk);
  ++known->second.written;
  if (file != here.end()) file->second = known->second.written;
}

void vm_data::misses(std::uint64_t vm, std::string_view disk, const files& elsewhere) const {
  const auto file = elsewhere.find(disk);
  const auto known = vms_.find(vm);
  if (file == elsewhere.end() || known == vms_.end() || known->second.written != file->second)
    return;
  throw failure(check, label(vm) + " is placed on a node that does not have its disk");
}

void vm_data::deletes(std::uint64_t vm, std::uint64_t generation) {
  vms_[vm].may_remove = true;
  vms_[vm].deleted_at = std::max(vms_[vm].deleted_at, generation);
}

void vm_data::undeleted(std::uint64_t vm, std::uint64_t generation) {
  auto& known = vms_[vm];
  if (generation <= known.deleted_at) return;  // the stale view of a deposed leader
  if (known.was_removed) throw failure(check, label(vm) + " is undeleted without its disk");
  known.may_remove = false;
}

void vm_data::removes(std::string_view disk) {
  const auto owner = owners_.find(disk);
  if (owner == owners_.end()) return;
  auto& known = vms_.at(owner->second);
  known.was_removed = true;
  if (known.may_remove) return;
  throw failure(check,
                "the disk of " + label(owner->second) + " is removed, but the VM was not deleted");
}

}  // namespace blixard::sim
