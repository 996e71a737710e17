#include "actors/host/disk_updates.hpp"

#include <algorithm>

#include "messages/domain/vm_incoming.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/limits.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/tables/machine.hpp"

namespace blixard::actors {
namespace {

constexpr std::size_t disks_at_once = 1'000;

}  // namespace

consensus::vm_update copies_here(const state::machine& m, node_id self) {
  consensus::vm_update out;
  for (auto& vm : m.vms_after(vm_id{}, limits::vms_max))
    if (vm->node() != self.value() && (copy_on(*vm, self) != nullptr || comes_to(*vm, self))) {
      const auto id = vm->id();
      out.list.push_back({std::move(vm), id, false});
    }
  for (auto all = m.disks_after({}, disks_at_once); !all.empty();
       all = m.disks_after(all.back()->key(), disks_at_once))
    for (auto& disk : all)
      if (is_here(*disk, self)) out.disks[disk->key()] = disk;
  return out;
}

bool is_here(const pb::NamedDisk& disk, node_id self) {
  return copy_on(disk.disk().copies(), self) != nullptr;
}

}  // namespace blixard::actors
