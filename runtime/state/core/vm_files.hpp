// Which nodes have files of a VM, and what that means for its place.
//
// A disk binds: what the guest has written is on some nodes, and the VM runs on one of them or not
// at all, unless its owner gives it up. From the first assignment on that node has a copy of the
// disk (pb::Disk.copies), and others may get one (replicas.hpp); the VM goes to any whose copy is
// in sync. A work folder alone does not bind: it stays behind, and pb::Vm.traces says where, so
// that deleting the VM finds it.
//
//   created          copies: none                         may go anywhere
//   assigned to 3    copies: 3                            goes back to 3
//   3 gave it up, never having opened it    copies: none  may go anywhere
//   3 is down, `vm start --accept-loss`     copies: none  a new id, an empty disk anywhere; or the
//                                                         newest of the copies that are out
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

/// Nodes remembered in pb::Vm.traces; what older ones keep is listed there and not removed with it.
inline constexpr std::size_t traces_max = 16;

[[nodiscard]] bool has_disk(const pb::VmSpec& spec) noexcept;
/// One that it was created with, and that goes by its name.
[[nodiscard]] bool has_own_disk(const pb::Vm& vm) noexcept;

/// The VM's disks, on no node yet: the one of `disk_bytes` first, then the user's image. `id` is
/// the first one's; none of 16 bytes: nodes make it (messages/uuid.hpp).
void make_disks(pb::Vm& vm, std::string_view id);

/// An id for a disk that an entry makes: there is one of that index, and `what` tells its disks
/// apart.
[[nodiscard]] std::string made_disk_id(log_index at, std::int64_t time_ms, std::string_view what);

/// The nodes that have a good copy of its disks, ascending: it runs on one of them. None: anywhere.
/// At level 0 no disk binds.
[[nodiscard]] std::vector<std::uint64_t> locations_of(const pb::Vm& vm, std::uint32_t level);
/// The same, for whoever looks for a place now: where any copy may be the newest, and not all of
/// their nodes are there, it is at home on those that are missing.
[[nodiscard]] std::vector<std::uint64_t> locations_of(const pb::Vm& vm, const inventory& in);

/// The node that keeps a place for it: the one that it is assigned to, else one with a good copy of
/// its disk, so that it finds room when it comes back: the node that it has lost, or the first. 0:
/// none.
[[nodiscard]] node_id slot_of(const pb::Vm& vm) noexcept;

/// A VM of the first release has its disks where it is, and has written there if it ever came up.
/// To be called before its node or phase change.
void adopt_disks(pb::Vm& vm);

/// Of a VM of the first release: the ids that nodes make for its files are known to the state, too.
void name_files(pb::Vm& vm, cluster_id cluster);

/// The VM has been assigned to its node, and has its disks there from now on.
void settle(pb::Vm& vm);

/// Keeps what a report says of the disks. A format means that somebody has written there: from then
/// on the disk is where its copies are, or lost, and no node makes a new one.
void note_formats(pb::Vm& vm, std::string_view image_format, bool runs);

/// That node may keep a folder of it.
void remember_trace(pb::Vm& vm, std::uint64_t node);

/// The VM is about to lose its node, which keeps the files. `untouched`: it never opened the disks.
void leave_files(pb::Vm& vm, bool untouched);

/// What has become of a disk whose owner does without its good copies.
struct given_up {
  enum class result : std::uint8_t {
    nothing,  // there is another good copy, or there was none
    older,    // it goes on from an older copy, on `node`
    empty,    // the disk is a new one, with an id made from the old one and `at`, so that the old
              // one is never taken for it
  } disk = result::nothing;
  node_id node;
};
given_up give_up_copies(pb::Vm& vm, std::span<const std::uint64_t> nodes, log_index at);

/// The nodes that may have files of it, but for `except`.
[[nodiscard]] std::vector<node_id> nodes_with_files(const pb::Vm& vm, node_id except = {});

/// The ids that its files go by on each of these nodes, as in pb::Node.removals. For VMs of the
/// first release, whose ids are made from the cluster's, it is what to make them from.
[[nodiscard]] std::vector<std::string> file_ids(const pb::Vm& vm);
/// Whether the disk stays when the VM is deleted.
[[nodiscard]] bool outlives(const pb::Vm& vm, const pb::Disk& disk) noexcept;

/// The id of files that a removal names, as in messages/domain/removals.hpp; empty where it names
/// none.
[[nodiscard]] std::string id_of_removal(std::string_view removal, cluster_id cluster);

}  // namespace blixard::state
