// Derives the list of a VM's files on this node, and their pools, from the VM's replicated state.
// Also finds the disks that have yet to be created.
#include <sys/stat.h>

#include <algorithm>
#include <iterator>
#include <utility>

#include "messages/domain/vm_replicas.hpp"
#include "messages/schema/cluster.pb.h"
#include "messages/uuid.hpp"
#include "runtime/disks/files/rollback.hpp"
#include "runtime/disks/pools/pool_files.hpp"
#include "runtime/vm/host/disks.hpp"

namespace blixard::vm {

vm_files files_of(const pb::Vm& vm, cluster_id cluster) {
  const auto text = [&](const std::string& id, uuid_kind what) {
    if (id.size() == uuid_bytes) return uuid_text(id);
    return uuid_text(derived_uuid(cluster, vm_id{vm.id()}, vm.created_index(), what));
  };
  vm_files files{vm_id{vm.id()},
                 vm.spec().name(),
                 vm.spec().tenant(),
                 text(vm.uuid(), uuid_kind::machine),
                 {}};
  const bool is_process = vm.backend() == pb::BACKEND_PROCESS;
  files.own_disk = text({}, uuid_kind::disk);
  for (const auto& disk : vm.disks()) {
    if (!disk.image().empty()) continue;
    files.disks.push_back(text(disk.id(), uuid_kind::disk));
    if (!disk.pool().empty()) files.pools[files.disks.back()] = disk.pool();
    if (disk.has_former() && !vm.keep_disks() && !disk.leaving())
      files.given_up.push_back(uuid_text(disk.former().id()));
    const bool written = !disk.format().empty();
    if (!disk.base().empty() && !written)
      files.bases.push_back({files.disks.back(), disk.base(), disk.base_format(), disk.bytes(),
                             disk.rollback().index(), disk.has_former()});
    if (!disk.name().empty()) {
      files.attached.push_back(
          {files.disks.back(), disk.name(), disk.bytes(), written, disk.leaving()});
      continue;
    }
    files.own_disk = files.disks.back();
    if (written) files.written = is_process ? vm_files::place::directory : vm_files::place::disk;
  }
  // Until the feature level is raised, a VM has no list of disks. A VM without `disk_bytes` must
  // not get this id: the disk may have been detached, or attached to another VM.
  if (vm.disks().empty() && vm.spec().disk_bytes() != 0) files.disks.push_back(files.own_disk);
  for (const auto& id : vm.given_up_files())
    if (auto known = uuid_text(id); !known.empty()) files.given_up.push_back(std::move(known));
  if (!is_replicated(vm)) files.unrelayed_at = vm.copies_generation();
  files.moves_to_trash = vm.has_trashing();
  files.keeps_disks = vm.keep_disks() || files.moves_to_trash;
  files.keeps_directory = vm.trashing().folder();
  return files;
}

std::string path_of_created_disk(const std::string& data_dir, const std::string& disk) {
  return disks::pool_of_disk(data_dir, disk).empty() ? data_dir + "/images/disk-" + disk
                                                     : data_dir + "/disks/" + disk + "/created";
}

std::vector<disk_base> vm_store::disks_to_create(const vm_files& files) const {
  const auto exists = [](const std::string& path) {
    struct stat info {};
    return ::lstat(path.c_str(), &info) == 0;
  };
  std::vector<disk_base> out;
  std::ranges::copy_if(files.bases, std::back_inserter(out), [&](const disk_base& b) {
    const auto directory = data_dir_ + "/disks/" + b.disk;
    const bool is_here =
        exists(directory + "/data") || exists(path_of_created_disk(data_dir_, b.disk));
    return !is_here || (b.rollback != 0 && disks::last_rollback_of(directory) != b.rollback);
  });
  return out;
}

tl::expected<void, error> vm_store::place_disks(const vm_files& files) const {
  for (const auto& disk : files.disks) {
    const auto pool = files.pools.find(disk);
    auto placed = disks::place_disk(data_dir_, disk, pool == files.pools.end() ? "" : pool->second);
    if (!placed) return placed;
  }
  return {};
}

}  // namespace blixard::vm
