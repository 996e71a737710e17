#include "actors/host/disk_updates.hpp"

#include <algorithm>

#include "messages/domain/vm_incoming.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/limits.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/tables/machine.hpp"

namespace blixard::actors {
namespace {

constexpr std::size_t disks_per_page = 1'000;

}  // namespace

consensus::vm_update local_replicas(const state::machine& m, node_id self) {
  consensus::vm_update out;
  for (auto& vm : m.vms_after(vm_id{}, limits::vms_max))
    if (vm->node() != self.value() &&
        (replica_on(*vm, self) != nullptr || is_migrating_to(*vm, self))) {
      const auto id = vm->id();
      out.list.push_back({std::move(vm), id, false});
    }
  for (auto all = m.disks_after({}, disks_per_page); !all.empty();
       all = m.disks_after(all.back()->key(), disks_per_page))
    for (auto& disk : all)
      if (replica_on(disk->disk().copies(), self) != nullptr) out.disks[disk->key()] = disk;
  out.trash = m.trash_on(self);
  return out;
}

}  // namespace blixard::actors
