// What VMs refer to, the other way round: which VM has that file, who began as that image.
//
// `fleet` tells every index of every change of a VM, so none can be behind. A noun that VMs refer
// to gets an index here, and a place in the list at the end.
#pragma once

#include <compare>
#include <cstdint>
#include <functional>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <tuple>
#include <unordered_map>

#include "messages/ids.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/core/address_book.hpp"

namespace blixard::state {

/// Where a VM stands among those that want a node: the highest priority first, then the oldest.
struct place_in_line {
  std::int64_t rank = 0;
  vm_id id;

  [[nodiscard]] static place_in_line of(const pb::Vm& vm) noexcept;
  friend auto operator<=>(const place_in_line&, const place_in_line&) = default;
};

/// Where VMs are assigned, and which wait for a node.
class slot_index {
 public:
  /// A VM was created (`old` null), has changed, or is gone (`now` null): so for all of them.
  void update(const pb::Vm* old, const pb::Vm* now);

  /// Ids, ascending.
  [[nodiscard]] const std::set<vm_id>& on(node_id node) const;
  [[nodiscard]] const std::set<place_in_line>& pending() const noexcept { return pending_; }

 private:
  std::unordered_map<node_id, std::set<vm_id>> by_node_;
  std::set<place_in_line> pending_;
};

/// Who has which disk. No VM: nobody.
class disk_index {
 public:
  void update(const pb::Vm* old, const pb::Vm* now);

  /// By the id of its files (pb::Vm.uuid, pb::Disk.id), of VMs with a disk.
  [[nodiscard]] vm_id with_files(std::string_view id) const;
  /// By pb::Vm.uuid, whatever it has.
  [[nodiscard]] vm_id with_machine(std::string_view uuid) const;
  /// By disk_key(), of disks that were attached.
  [[nodiscard]] vm_id with_attached(std::string_view key) const;

 private:
  std::unordered_map<std::string, vm_id> by_file_;
  std::unordered_map<std::string, vm_id> bare_;  // VMs without a disk, by uuid
  std::map<std::string, vm_id, std::less<>> attached_;
};

/// Who needs which image.
class image_index {
 public:
  void update(const pb::Vm* old, const pb::Vm* now);

  /// Whose spec names it.
  [[nodiscard]] const std::set<vm_id>& named(std::string_view image) const;
  /// With a disk that begins as that file (pb::ImageFile.hash) and was never written to.
  [[nodiscard]] const std::set<vm_id>& to_begin_as(std::string_view hash) const;
  /// With a disk that began as that file, and has been written to since.
  [[nodiscard]] const std::set<vm_id>& began_as(std::string_view hash) const;
  /// With that image in a CD drive, now or from their next start on.
  [[nodiscard]] const std::set<vm_id>& in_drive(std::string_view image) const;

 private:
  using users = std::map<std::string, std::set<vm_id>, std::less<>>;
  users by_name_;
  users by_base_;
  users by_former_base_;
  users by_medium_;
};

/// Who is being moved, or has its copies compared.
class task_index {
 public:
  void update(const pb::Vm* old, const pb::Vm* now);

  /// By the id of that task (pb::Vm.move, pb::Vm.verifying).
  [[nodiscard]] vm_id of_task(std::uint64_t id) const;

 private:
  std::unordered_map<std::uint64_t, vm_id> by_task_;
};

using vm_indexes = std::tuple<slot_index, disk_index, image_index, task_index, address_book>;

}  // namespace blixard::state
