// Tracks which nodes have files of a VM, and how that restricts its placement.
//
// A disk binds a VM: the VM runs only on a node that has its data, unless the user gives up that
// data. The first node that the VM is assigned to gets a replica of the disk (pb::Disk.copies), and
// other nodes may get one later (replicas.hpp). The VM can run on any node whose replica is in
// sync. The working directory of a process counts as a disk without a size while it has files. Any
// other directory stays behind, and pb::Vm.traces records where, so that it can be deleted with the
// VM.
//
//   event                                  replicas    the VM runs
//   created                                none        on any node
//   assigned to node 3                     3           on node 3
//   3 gave up without opening the disk     none        on any node
//   3 is down, `vm start --accept-loss`    none        from the newest out-of-date replica, or else
//                                                      on any node, with an empty disk and a new id
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "messages/ids.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/core/inventory.hpp"

namespace blixard::state {

inline constexpr std::string_view raw_format = "raw";

/// The maximum number of nodes in pb::Vm.traces. Files on older nodes are listed as set aside, and
/// are not deleted with the VM.
inline constexpr std::size_t traces_max = 16;
/// The maximum number of VMs in the trash whose files one node keeps (pb::Node.trash).
inline constexpr int node_trash_max = 1'000;

[[nodiscard]] bool has_disk(const pb::VmSpec& spec) noexcept;
/// Returns true if the VM has the disk that it was created with, which is named after the VM.
[[nodiscard]] bool has_own_disk(const pb::Vm& vm) noexcept;

/// Adds the VM's disks, without replicas: first the disk of `disk_bytes`, then the user's image
/// file. `id` is the id of the first disk. If it is not 16 bytes long, the nodes derive an id
/// (messages/uuid.hpp).
void make_disks(pb::Vm& vm, std::string_view id);

/// Derives an id for a disk that the entry at index `at` creates. `what` distinguishes several
/// disks of one entry.
[[nodiscard]] std::string derive_disk_id(log_index at, std::int64_t time_ms, std::string_view what);

/// Returns the nodes with an in-sync replica of the VM's disks, in ascending order. The VM must run
/// on one of them. Empty means any node, which is always the case at feature level 0.
[[nodiscard]] std::vector<std::uint64_t> locations_of(const pb::Vm& vm, std::uint32_t level);
/// Returns the locations for placing the VM now. If it is uncertain which replica is the newest and
/// some of the nodes are down, only those nodes are returned, so that the VM waits for them.
[[nodiscard]] std::vector<std::uint64_t> locations_of(const pb::Vm& vm, const inventory& in);
/// Returns the nodes that can read the disks of a VM without a guest, the VM's own node first: they
/// are up, have the pools, and have an in-sync replica without known damage.
[[nodiscard]] std::vector<std::uint64_t> healthy_idle_replicas(const pb::Vm& vm,
                                                               const inventory& in);

/// Returns the node on which the VM's resources are reserved, or 0. This is its assigned node. For
/// an unassigned VM it is a node with an in-sync replica, preferably the one it last ran on, so
/// that the VM still fits when that node returns. A restored VM has none until its first start.
[[nodiscard]] node_id reserved_node_of(const pb::Vm& vm) noexcept;

/// Adds disk records to a VM from the first release. Its disks are on its current node, and count
/// as written if it ever started. Must be called before the VM's node or phase changes.
void adopt_disks(pb::Vm& vm);

/// Stores the file ids of a VM from the first release, derived in the same way as on the nodes.
void assign_file_ids(pb::Vm& vm, cluster_id cluster);

/// Records that the VM's disks are on the node to which it has just been assigned.
void record_disk_location(pb::Vm& vm);

/// Records the disk formats from a report. A known format means that the disk has been written to.
/// From then on no node creates the disk again: it is either in its replicas or lost.
void record_disk_formats(pb::Vm& vm, std::string_view image_format, bool runs);

/// Returns true if the VM's only disk stands for the files in its working directory.
[[nodiscard]] bool is_bound_by_work_files(const pb::Vm& vm) noexcept;
/// Adds that disk, on the VM's node.
void bind_to_work_files(pb::Vm& vm, std::string id);

/// Records that the node may still have a directory of the VM.
void remember_trace(pb::Vm& vm, std::uint64_t node);

/// Called before the VM loses its node, which keeps the files. `untouched` means that the node
/// never opened the disks.
void leave_files(pb::Vm& vm, bool untouched);

/// Gives the disk a new id, and forgets its replicas and all that described their files.
void reset_disk(pb::Disk& disk, std::string id);

/// The outcome of giving up a disk's in-sync replicas.
struct given_up {
  enum class result : std::uint8_t {
    nothing,  // another replica is in sync, or the disk had no replicas
    older,    // the VM continues from an out-of-date replica on `node`
    empty,    // a new disk; its id differs, so that the old files are never reused
  } disk = result::nothing;
  node_id node;
};
/// Only where rules/data/rescue.hpp does not apply.
given_up give_up_replicas(pb::Vm& vm, std::span<const std::uint64_t> nodes, log_index at);

/// Returns the nodes that may have files of the VM, other than `except`.
[[nodiscard]] std::vector<node_id> nodes_with_files(const pb::Vm& vm, node_id except = {});

/// Returns the ids of the VM's files, as used in pb::Node.removals. For a VM from the first
/// release, whose ids depend on the cluster id, it returns the inputs from which to derive them.
[[nodiscard]] std::vector<std::string> file_ids(const pb::Vm& vm);
/// Returns true if the disk is kept when the VM is deleted.
[[nodiscard]] bool disk_outlives_vm(const pb::Vm& vm, const pb::Disk& disk) noexcept;

/// Returns the file id that a removal refers to (messages/domain/removals.hpp), or an empty string
/// if the removal is malformed.
[[nodiscard]] std::string id_of_removal(std::string_view removal, cluster_id cluster);

}  // namespace blixard::state
