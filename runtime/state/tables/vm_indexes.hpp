// Reverse indexes from the things that VMs refer to (nodes, files, images, tasks) to the VMs.
//
// `fleet` passes every change of a VM to every index, so no index can be out of date. To index a
// new resource, add a class here and list it in `vm_indexes` at the end of this file. A dry run
// copies the indexes, so they consist of copy-on-write containers.
#pragma once

#include <compare>
#include <cstdint>
#include <string>
#include <string_view>
#include <tuple>
#include <utility>
#include <vector>

#include "messages/ids.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/core/address_book.hpp"
#include "runtime/state/core/cow_map.hpp"

namespace blixard::state {

/// A VM's position among the pending VMs: highest priority first, then oldest first.
struct pending_position {
  std::int64_t rank = 0;
  vm_id id;

  [[nodiscard]] static pending_position of(const pb::Vm& vm) noexcept;
  friend auto operator<=>(const pending_position&, const pending_position&) = default;
};

/// Indexes VMs by their node and by the nodes that have their files, and lists the pending VMs.
class node_index {
 public:
  /// Every index has this function. `old` is null for a new VM; `now` is null for a deleted one.
  void update(const pb::Vm* old, const pb::Vm* now);

  /// Returns the ids of the VMs assigned to the node.
  [[nodiscard]] vm_ids on(node_id node) const;
  /// Returns the ids of the VMs that have a replica or a trace (pb::Vm.traces) on the node.
  [[nodiscard]] vm_ids with_files_on(node_id node) const;
  [[nodiscard]] const cow_set<pending_position>& pending() const noexcept { return pending_; }

 private:
  cow_map<node_id, vm_ids> by_node_;
  cow_map<node_id, vm_ids> by_files_;
  cow_set<pending_position> pending_;
};

/// Indexes VMs by their disks. The lookups return id 0 if no VM matches.
class disk_index {
 public:
  void update(const pb::Vm* old, const pb::Vm* now);

  /// Finds a VM that has a disk by the id of its files (pb::Vm.uuid, pb::Disk.id).
  [[nodiscard]] vm_id with_files(std::string_view id) const;
  /// Finds a VM by pb::Vm.uuid, with or without a disk.
  [[nodiscard]] vm_id with_uuid(std::string_view uuid) const;
  /// Finds a VM by the disk_key() of an attached disk.
  [[nodiscard]] vm_id with_attached(std::string_view key) const;
  /// Finds the tenant's oldest VM that has this pb::Origin.identity.
  [[nodiscard]] vm_id with_origin(std::string_view tenant, std::string_view identity) const;

 private:
  cow_map<std::string, vm_id> by_file_;
  cow_map<std::string, vm_id> diskless_;  // VMs without a disk, by uuid
  cow_map<std::string, vm_id> attached_;
  cow_map<std::string, vm_ids> by_origin_;
};

/// Indexes VMs by the images that they use.
class image_index {
 public:
  void update(const pb::Vm* old, const pb::Vm* now);

  /// Returns the VMs whose spec names the image.
  [[nodiscard]] vm_ids named(std::string_view image) const;
  /// Returns the VMs with a disk that is based on that file (pb::ImageFile.hash) and has never been
  /// written to.
  [[nodiscard]] vm_ids unwritten_from_base(std::string_view hash) const;
  /// Returns the VMs with a disk that was based on that file and has been written to since.
  [[nodiscard]] vm_ids written_from_base(std::string_view hash) const;
  /// Returns the VMs that have the image in a CD drive, now or after their next start.
  [[nodiscard]] vm_ids in_drive(const pb::Image& image) const;

 private:
  using users = cow_map<std::string, vm_ids>;
  users by_name_;
  users by_base_;
  users by_former_base_;
  users by_medium_;
};

/// Indexes VMs by their running task: a migration, a replica verification, or a suspend or resume.
class task_index {
 public:
  void update(const pb::Vm* old, const pb::Vm* now);

  /// Finds a VM by task id (pb::Vm.move, pb::Vm.verifying, pb::Vm.suspension).
  [[nodiscard]] vm_id with_task(std::uint64_t id) const;

 private:
  cow_map<std::uint64_t, vm_id> by_task_;
};

/// Indexes VMs by their labels, for selectors. An empty tenant stands for all tenants.
class label_index {
 public:
  void update(const pb::Vm* old, const pb::Vm* now);

  /// Returns the tenant's VMs that have the label, and possibly a few others, by tenant and id.
  [[nodiscard]] std::vector<vm_id> candidates(std::string_view tenant,
                                              const pb::LabelMatch& label) const;
  friend bool operator==(const label_index&, const label_index&) = default;

 private:
  cow_set<std::pair<std::uint64_t, vm_id>> by_hash_;  // of the tenant, key and value
};

/// Indexes VMs by the names in them, regardless of the tenant: their own, those of their disks, of
/// the stacks that own them or their disks, and of the VMs that they start after.
class mention_index {
 public:
  void update(const pb::Vm* old, const pb::Vm* now);

  /// Returns the VMs that mention the name, and possibly a few others, in order of id.
  [[nodiscard]] std::vector<vm_id> candidates(std::string_view name) const;

 private:
  cow_set<std::pair<std::uint64_t, vm_id>> by_hash_;
};

using vm_indexes = std::tuple<node_index, disk_index, image_index, task_index, label_index,
                              mention_index, address_book>;

}  // namespace blixard::state
