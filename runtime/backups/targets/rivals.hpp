// Notices that another cluster has taken over a VM that still runs here. Nothing fences a site that
// returns after a failover, but both sites usually back up to the same target.
#pragma once

#include <chrono>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "runtime/backups/targets/store.hpp"

namespace blixard::backups {

/// Not thread-safe.
class rival_search {
 public:
  /// Returns the newest backup that another cluster has taken of the VM since that came here, or
  /// an empty one. Returns nothing if the target cannot tell.
  [[nodiscard]] std::optional<pb::RivalBackup> find(const backup_target& target, const pb::Vm& vm,
                                                    std::uint64_t cluster,
                                                    const restic_options& options);

 private:
  /// Reading a catalog takes one request for each VM in it, which is too much for each backup.
  struct catalog {
    std::chrono::steady_clock::time_point expires;
    std::vector<pb::BackupStore> stores;
  };
  std::map<std::string, catalog> catalogs_;  // by URL
};

}  // namespace blixard::backups
