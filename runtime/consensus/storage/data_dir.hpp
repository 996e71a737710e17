// The data directory: checks its owner and format version, and locks it against other processes.
//
//   LOCK        flock, held for the lifetime of the object
//   node.json   node ID, cluster ID, format version
//   meta        term, vote, commit hint (meta.hpp)
//   wal/        segments (wal.hpp)
//   snap/       snapshots (snapshots.hpp)
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "messages/ids.hpp"
#include "runtime/consensus/storage/file_system.hpp"

namespace blixard::storage {

inline constexpr int format_version = 2;

/// The owner of the data. Cluster 0 means that the node has not joined a cluster yet.
struct identity {
  node_id node;
  cluster_id cluster;
};

/// Reads node.json without locking or changing anything. Errors: not_found, corrupt, too_new, io.
[[nodiscard]] result<identity> stored_owner(file_system& fs, const std::string& dir);
/// Like stored_owner(), but checks that the directory belongs to `node`. Returns nothing if it has
/// no owner yet. Additional error: other_owner.
[[nodiscard]] result<std::optional<identity>> owner_for(file_system& fs, const std::string& dir,
                                                        node_id node);
/// Overwrites node.json; durable on return. The caller must hold the lock.
[[nodiscard]] result<void> store_owner(file_system& fs, const std::string& dir,
                                       const identity& owner);

class data_dir {
 public:
  /// Creates the directories, takes the lock and checks node.json against `wanted`. Errors: locked,
  /// other_owner (the node ID differs, or both cluster IDs are known and differ), too_new,
  /// read_only, no_space, corrupt (node.json cannot be parsed), io.
  [[nodiscard]] static result<data_dir> open(file_system& fs, const std::string& path,
                                             const identity& wanted);

  /// Returns the stored owner of the directory.
  [[nodiscard]] const identity& owner() const noexcept { return owner_; }
  [[nodiscard]] const std::string& path() const noexcept { return path_; }
  /// Returns true if node.json does not exist yet. It is written last, when everything else is in
  /// place.
  [[nodiscard]] bool fresh() const noexcept { return fresh_; }
  /// Writes node.json into a fresh directory; durable on return.
  [[nodiscard]] result<void> claim();
  /// Stores the cluster ID once it is known; durable on return. Errors: other_owner if a different
  /// ID is already stored.
  [[nodiscard]] result<void> set_cluster(cluster_id cluster);

  [[nodiscard]] std::string wal_dir() const { return path_ + "/wal"; }
  [[nodiscard]] std::string snap_dir() const { return path_ + "/snap"; }

 private:
  data_dir(file_system& fs, std::string path) : fs_(&fs), path_(std::move(path)) {}

  [[nodiscard]] result<void> read_owner(const identity& wanted);

  file_system* fs_;
  std::string path_;
  identity owner_;
  bool fresh_ = false;
  std::unique_ptr<file_lock> lock_;
};

}  // namespace blixard::storage
