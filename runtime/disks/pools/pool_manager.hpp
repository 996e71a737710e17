// Keeps a node's pools and replicas as the cluster has recorded them.
//
//   checker thread   attaches the pools, and checks them and their files every two seconds
//   mover thread     moves replicas to their pools, one at a time, and empties the pools' trash
//
// Neither thread starts before set_pools(), so that no decision rests on an outdated record. All
// functions are thread-safe, and only place_replica() and record_of() wait.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <mutex>
#include <optional>
#include <set>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "messages/ids.hpp"
#include "messages/schema/pools.pb.h"
#include "runtime/base/os/worker.hpp"
#include "runtime/disks/files/disk_view.hpp"
#include "runtime/disks/pools/found_disks.hpp"

namespace blixard::disks {

/// A disk of which the cluster has recorded a replica on this node.
struct wanted_replica {
  std::string disk = {};  // the UUID as text
  std::string pool = {};
  vm_id vm = {};                              // unset for a detached disk
  bool may_move = false;                      // no guest uses the disk
  bool is_deleted = false;                    // it is in the trash, where no move is recorded
  std::optional<pb::PoolMove> recorded = {};  // pb::Disk.Copy.move
  std::string description = {};               // disk_description.hpp; empty: leave it as it is
  // As in pb::Disk. Empty while the replica is in sync, because it is then not compared.
  std::string base = {};
  std::string base_format = {};
  std::optional<expected_file> file = {};  // unset unless the replica should be complete
  /// A file from before this generation was given up. It can return with a drive that was replaced.
  std::uint64_t kept_below = 0;
};

class pool_manager {
 public:
  struct settings {
    std::string data_dir;
    node_id self;
    /// Returns the capacity of a pool that has this much free space and this much in disks.
    std::function<std::uint64_t(std::uint64_t free_bytes, std::uint64_t used_bytes)> capacity_of;
    /// Called on either thread after a disk has moved, or a pool has come or gone.
    std::function<void()> on_files_changed = [] {};
    /// Set if the capacity of "default" is configured, and does not follow its free space.
    std::optional<std::uint64_t> default_capacity = {};
    std::uint64_t check_every_ms = 2'000;
    /// After this long, a disk whose lock stays held counts as failed, so that starts go on.
    std::uint64_t lock_timeout_ms = 15'000;
    std::uint64_t retry_after_ms = 60'000;
    mender_fn mender = [](const std::string&) { return mend_fn{}; };
  };

  explicit pool_manager(settings s) : settings_(std::move(s)) {
    settle_disk_entries(settings_.data_dir);
  }
  /// Cancels the current move, and joins the threads.
  void stop() { worker_.stop(); }

  /// Passes pb::Node.pools and pb::Node.survey.
  void set_pools(cluster_id cluster, std::vector<pb::Pool> pools,
                 const pb::NodeSurvey& survey = {});
  /// Passes the cluster's nodes, which may share a pool's directory. Until this is called, the
  /// disks of former nodes are not looked for.
  void set_members(std::set<node_id> members);
  /// Replaces the replicas that were last passed for `owner`: a VM, a detached disk or the trash.
  void set_replicas(const std::string& owner, std::vector<wanted_replica> replicas);
  void forget_replicas();

  /// Prepares the directory of a replica that another node is about to write. On a node with pools,
  /// waits briefly until the cluster's record of the replica has arrived. Errors: unavailable if it
  /// does not; those of place_disk().
  [[nodiscard]] tl::expected<void, error> place_replica(const std::string& disk);
  /// Returns the cluster's record of a replica, or an empty one if it does not arrive in a moment.
  [[nodiscard]] wanted_replica record_of(const std::string& disk);

  /// Call this before a VM's start opens its disks, until it returns an empty string. Otherwise it
  /// describes the move that the start waits for. If `waits` is set, the disks are moved first,
  /// except those whose move has failed since `since_ms` (monotonic). If not, their move is
  /// cancelled.
  [[nodiscard]] std::string prepare_start(const std::vector<std::string>& disks, bool waits,
                                          std::uint64_t since_ms);

  /// Like prepare_start(), for lost files: the cluster must know of them before the start fails,
  /// and a shortened one that no relay checks needs --accept-loss. Reads the disks' directories.
  [[nodiscard]] std::string check_files(const std::vector<std::string>& disks);

  /// Returns the pools as last measured, starting with "default".
  [[nodiscard]] std::vector<pb::Pool> pools() const;
  /// Returns what differs from the cluster's record by enough to be worth a log entry.
  [[nodiscard]] pb::NodePools changes() const;
  /// Returns the page of the listing that the cluster expects next, if it is ready.
  [[nodiscard]] std::optional<pb::NodeDisks> next_page() const;

 private:
  struct replica {
    wanted_replica wanted;
    std::string owner;
    std::optional<std::string> found_in;  // the pool that has it, if that is not the wanted one
    bool is_located = false;              // `found_in` is valid
    bool is_awaited = false;              // a start waits for the move
    bool is_described = false;
    std::optional<pb::ReplicaFile> found_file;  // for `wanted.file`
    std::uint32_t percent = 0;
    std::string problem;
    std::uint64_t failed_ms = 0;
    std::uint64_t locked_since_ms = 0;
    std::uint64_t retry_ms = 0;
  };

  void run_checker();
  [[nodiscard]] pb::Pool check(cluster_id cluster, const pb::Pool& recorded, const pb::Pool* before,
                               std::vector<std::uint64_t>& devices) const;
  void look_for_former_disks(cluster_id cluster, std::vector<pb::Pool>& pools) const;
  void list_if_wanted(std::unique_lock<std::mutex>& lock);
  void describe_replicas(std::unique_lock<std::mutex>& lock);
  void examine_files(std::unique_lock<std::mutex>& lock, const std::vector<std::string>& disks);
  void locate(replica& r) const;
  void run_mover();
  [[nodiscard]] replica* next_to_move();
  void move(std::unique_lock<std::mutex>& lock, const wanted_replica& what);
  void empty_trash();

  const settings settings_;
  mutable std::mutex mutex_;  // protects the members below
  cluster_id cluster_;
  std::vector<pb::Pool> recorded_;
  std::vector<pb::Pool> measured_;
  std::uint64_t registered_bytes_ = 0;  // the first measured size of "default"
  bool is_check_due_ = false;
  bool has_new_descriptions_ = false;
  std::set<node_id> members_;
  pb::NodeSurvey survey_;
  pb::NodeDisks listing_;                    // complete, if it has the index of `survey_`
  std::map<std::string, replica> replicas_;  // by disk
  std::map<std::string, std::vector<std::string>> owned_;  // the disks, by owner
  std::string moving_;                                     // the disk; empty if there is none
  bool is_cancelled_ = false;                              // applies to `moving_`
  worker worker_{"blixard-pools", {.threads = 2}};         // the checker and the mover
};

}  // namespace blixard::disks
