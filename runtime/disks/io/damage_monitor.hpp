// What a node does about damage in its replicas, apart from resynchronisation and verification:
//
// - A snapshot, a backup or a move to another pool has no connection to the other replicas. If it
//   meets a damaged block, it gets that from here. The cluster learns of the damage, or of its
//   repair if the move or a verification has put the right content in its place by then.
// - A thread reports the blocks that the replicas have saved, and lets them expire.
//
// All functions are thread-safe.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/base/os/worker.hpp"
#include "runtime/disks/files/disk_view.hpp"
#include "runtime/disks/files/saved_blocks.hpp"
#include "runtime/disks/io/link.hpp"

namespace blixard::disks {

class damage_monitor {
 public:
  using disk_ptr = std::shared_ptr<const pb::Disk>;
  /// Returns the host:port of a node that is up, or an empty string. Called on any thread.
  using address_fn = std::function<std::string(node_id)>;

  /// `who` has no disks.
  damage_monitor(std::string data_dir, writer_info who);

  /// Starts the monitor, or updates the addresses.
  void set_cluster(cluster_id cluster, address_fn address_of);
  /// Replaces the disks that were last passed for `owner`, a VM or a detached disk. `may_lag` says
  /// that even the replicas that are in sync may lack acknowledged writes.
  void set_disks(const std::string& owner, std::vector<disk_ptr> disks, bool may_lag = false);
  void forget_disks();
  /// Saved blocks expire only by this time.
  void set_time(age_clock now);

  /// Returns view_source::mend for the disk with this UUID, or null before set_cluster().
  [[nodiscard]] mend_fn mender_for(const std::string& disk);
  /// Returns the reports to propose. Each comes again until the cluster has recorded it, but a
  /// count of repaired blocks only until the cluster records any report on that disk.
  [[nodiscard]] std::vector<pb::CopiesChange> take_reports();

 private:
  struct finding {
    replication::anomaly found;
    block_sum good = 0;  // the checksum of the right content, if that is known
    /// That of the damaged content, with zeroes for what was unreadable, as a move writes it.
    block_sum salvaged = 0;
    std::uint64_t repaired_index = 0;  // the disk's, before the block was read
    /// Disk.damage_reported_ms when it was first proposed.
    std::optional<std::int64_t> last_report_ms = {};
  };
  struct unreported {
    std::map<std::uint64_t, finding> blocks;
    int attempts = 0;
  };

  [[nodiscard]] disk_ptr record_of(const std::string& disk) const;
  [[nodiscard]] bool fetch(const pb::Disk& disk, const damaged_block& wanted);
  void add_damage(const pb::Disk& disk, const std::string& file, pb::CopiesChange& to);
  void run();

  const std::string data_dir_;
  const node_id self_;
  mutable std::mutex mutex_;  // protects the members below
  bool has_started_ = false;
  writer_info who_;
  address_fn address_of_;
  std::optional<age_clock> clock_;
  std::map<std::string, std::vector<disk_ptr>> disks_;  // those with a replica here, by owner
  std::set<std::string> lagging_;             // the owners in disks_ whose replicas may lag
  std::map<std::string, unreported> damage_;  // by pb::Disk.id
  std::vector<pb::CopiesChange> reports_;
  worker worker_{"blixard-damage"};
};

}  // namespace blixard::disks
