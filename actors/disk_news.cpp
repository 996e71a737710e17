#include "actors/disk_news.hpp"

#include <algorithm>

#include "messages/cluster.pb.h"
#include "messages/limits.hpp"
#include "messages/vm_arrival.hpp"
#include "messages/vm_copies.hpp"
#include "runtime/state/machine.hpp"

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
