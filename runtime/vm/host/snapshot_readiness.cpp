#include "runtime/vm/host/snapshot_readiness.hpp"

#include <algorithm>
#include <cstddef>
#include <vector>

#include "messages/domain/vm_replicas.hpp"
#include "runtime/disks/files/stamp.hpp"
#include "runtime/disks/replication/entries.hpp"
#include "runtime/disks/replication/peer.hpp"

namespace blixard::vm {

tl::expected<void, error> check_disks_support_snapshots(const pb::Vm& vm) {
  const auto& spec = vm.spec();
  if (spec.disk_bytes() == 0)
    return tl::unexpected(make_error(errc::invalid_state, "has no disk of its own"));
  if (spec.backend() == pb::BACKEND_PROCESS || vm.backend() == pb::BACKEND_PROCESS)
    return tl::unexpected(make_error(errc::invalid_state,
                                     "is a process, and only a QEMU VM has snapshots and backups"));
  if (!spec.qemu().disk_image().empty())
    return tl::unexpected(make_error(
        errc::unsupported, "boots from a --disk-image file, which a snapshot would not include",
        "snapshots work for a VM that was created with --image: see `help image add`"));
  return {};
}

tl::expected<void, error> check_stamps(const pb::Vm& vm, const vm_files& files,
                                       const std::string& data_dir, node_id here) {
  for (const auto& disk : vm.disks())
    if (const auto* own = replica_on(disk.copies(), here);
        own != nullptr && own->file() == pb::FILE_SHORTENED && !disk.has_rollback())
      return tl::unexpected(make_error(
          errc::invalid_state, "has a disk on node " + to_string(here) + " that has lost its end",
          "see `problem list`"));
  if (!is_replicated(vm)) return {};
  std::vector<std::string> directories;
  for (std::size_t i = 0; i < files.disks.size(); ++i)
    if (!is_unstamped(vm.disks(static_cast<int>(i))))
      directories.push_back(data_dir + "/disks/" + files.disks[i]);
  const auto stored = disks::read_stamps(directories);
  if (!stored)
    return tl::unexpected(
        make_error(errc::unavailable, "cannot be copied now: " + stored.error().message));
  const auto& stamp = *stored;
  const auto reject = [&](const std::string& why) {
    return tl::unexpected(make_error(errc::invalid_state,
                                     "has a disk on node " + to_string(here) + " that " + why,
                                     "its next start looks for a better replica"));
  };
  if (stamp.status == replication::stamp::condition::inconsistent)
    return reject("was only partly resynchronised and is inconsistent");
  if (stamp.status == replication::stamp::condition::shortened) return reject("has lost its end");
  // The only replica is accepted regardless of its stamp, because there is no better one.
  const auto all = replication::decision_of(vm, {}).replicas;
  const auto own = std::ranges::find(all, here, &replication::replica::node);
  if (all.size() > 1 && own != all.end() && !replication::proves(stamp, *own))
    return reject("is older than expected: was it restored from a backup?");
  return {};
}

}  // namespace blixard::vm
