#include "tests/sim/vm_data.hpp"

#include <algorithm>
#include <utility>

#include "tests/sim/failure.hpp"

namespace blixard::sim {
namespace {

constexpr const char* check = "a VM keeps its disk";
/// Of a cluster that goes on from an older state: the former one may have deleted it later.
constexpr std::uint64_t any_generation = UINT64_MAX;

std::string label(std::uint64_t vm) { return "VM " + std::to_string(vm); }

}  // namespace

void vm_data::starts(std::uint64_t vm, std::string_view disk, const files& here) {
  auto& known = vms_[vm];
  owners_.emplace(disk, vm);
  if (known.disk != disk) {
    if (!known.disk.empty() && !known.may_lose)
      throw failure(check, label(vm) + " starts from another disk, and nobody gave up the first");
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
                             " writes, and has made " + std::to_string(known.written));
}

void vm_data::goes_on(std::uint64_t vm, std::string_view disk, const files* there) {
  auto& known = vms_[vm];
  const auto lost = known.disk == disk ? std::max<std::uint64_t>(known.written, 1) : 1;
  known = {.disk = std::string{disk},
           .written = there != nullptr ? there->find(disk)->second : lost,
           .may_go = known.may_go,
           .deleted_at = any_generation};
}

void vm_data::goes_on_unused(std::uint64_t vm) {
  vms_[vm] = {.may_go = vms_[vm].may_go, .is_known = false, .deleted_at = any_generation};
}

void vm_data::writes(std::uint64_t vm, files& here) {
  const auto known = vms_.find(vm);
  if (known == vms_.end() || known->second.disk.empty()) return;
  // Not to be found any more: the data directory was lost under the running VM.
  const auto file = here.find(known->second.disk);
  ++known->second.written;
  if (file != here.end()) file->second = known->second.written;
}

void vm_data::misses(std::uint64_t vm, std::string_view disk, const files& elsewhere) const {
  const auto file = elsewhere.find(disk);
  const auto known = vms_.find(vm);
  if (file == elsewhere.end() || known == vms_.end() || known->second.written != file->second)
    return;
  throw failure(check, label(vm) + " is sent to a node that does not have its disk");
}

void vm_data::deletes(std::uint64_t vm, std::uint64_t generation) {
  vms_[vm].may_go = true;
  vms_[vm].deleted_at = std::max(vms_[vm].deleted_at, generation);
}

void vm_data::is_back(std::uint64_t vm, std::uint64_t generation) {
  auto& known = vms_[vm];
  if (generation <= known.deleted_at) return;  // as a leader sees it that is none any more
  if (known.was_removed) throw failure(check, label(vm) + " is taken back without its disk");
  known.may_go = false;
}

void vm_data::removes(std::string_view disk) {
  const auto owner = owners_.find(disk);
  if (owner == owners_.end()) return;
  auto& known = vms_.at(owner->second);
  known.was_removed = true;
  if (known.may_go) return;
  throw failure(check,
                "the disk of " + label(owner->second) + " is removed, and nobody deleted it");
}

}  // namespace blixard::sim
