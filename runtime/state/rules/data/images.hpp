// Images: named templates from which disks are created. A snapshot is an image taken of a VM.
//
//   image add ──► node stores a file, named by its SHA-256 ── ImageAdd ──► {name, files, nodes}
//   vm create --image NAME ──► Disk.base: the file from which the disk is created
//
// The state holds the names, the file hashes and the nodes that have each file. The nodes store the
// files (runtime/images). An image cannot be deleted until every disk that is based on it has been
// created. Below independent_disks_level, it also cannot be deleted while a VM's spec names it.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/state/placement/placement.hpp"
#include "runtime/state/rules/data/image_names.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

/// Adds a warning if the disks of the answer's VM have yet to be created from a suspect snapshot
/// (messages/domain/provenance.hpp). Takes O(images) for a VM that awaits a rollback.
void warn_of_suspect_base(const machine::tables& t, const permissions& caller, pb::Answer& answer);
/// Returns "image 'NAME'" or "snapshot 'NAME'".
[[nodiscard]] std::string image_label(const pb::Image& image);
/// A fetched backup is not copied, so only the VM that was restored may use its image. Returns
/// false and sets the error in `answer` if the image has that VM.
[[nodiscard]] bool check_not_taken(const command_context& w, const pb::Image& image,
                                   pb::Answer& answer);
/// Returns false and sets the error in `answer` if no member has the image's files.
[[nodiscard]] bool check_not_lost(const command_context& w, const pb::Image& image,
                                  pb::Answer& answer);

/// Returns the snapshots on a draining node that other nodes have yet to fetch. Takes O(images).
[[nodiscard]] std::vector<std::string> snapshots_awaited_by_drain(const inventory& in,
                                                                  const image_table::tree& all,
                                                                  node_id node);

/// Records that a node that was removed no longer has the file of any image.
void forget_image_files_on(const command_context& w, node_id node);

/// Deletes the image if it is the temporary image of a restore or import, and was added no later
/// than the given index (0 means any). If a disk still needs it, a node's later check deletes it.
void delete_temporary_image(const command_context& w, const std::string& name,
                            log_index until = {});

/// Looks up the image that the spec names and returns it in `found`; does nothing if the spec names
/// none. The VM's own disk defaults to the image's size, and a snapshot with several disks adds the
/// others. `pending_image` is an image that is treated as existing although it is not stored yet,
/// or null. Returns false and sets the error in `answer` if the image cannot be used.
[[nodiscard]] bool resolve_image(const command_context& w, pb::VmSpec& spec,
                                 const pb::Image* pending_image, pb::Image& found,
                                 pb::Answer& answer);

/// Decides what a VM created from `image` boots: for a snapshot, whatever the source VM booted;
/// otherwise the system on its disk.
void decide_boot(const command_context& w, pb::VmSpec& spec, const pb::Image& image);

/// Makes the image's first file the base of the new VM's own disk. Each further file becomes
/// another disk, with the VM's name appended: disk `data` of a clone called web2 is `data-web2`. A
/// disk restored from a backup keeps its original name if that is free.
void set_base_image(const command_context& w, pb::Vm& vm, const pb::Image& image);

/// Returns true if a disk has yet to be created from the image, so that it cannot be deleted.
[[nodiscard]] bool is_image_needed(const command_context& w, const pb::Image& image);
/// The same, but not for files that another image has too.
[[nodiscard]] bool is_only_source_of_a_disk(const machine::tables& t, const pb::Image& image);

/// Makes `file` the base from which the disk is created.
void set_base_image(pb::Disk& disk, const pb::ImageFile& file);

/// If a disk must be recreated and its source image has been deleted, uses the VM's image instead,
/// or an empty disk.
void replace_missing_bases(const command_context& w, pb::Vm& vm);

/// Returns the node that the decision names, or a nearly as good candidate that already has the
/// VM's image, so that the VM can start without waiting for a transfer.
[[nodiscard]] node_id node_preferring_image(const command_context& w, const pb::Vm& vm,
                                            const pb::Decision& decision,
                                            const plan_options& options);

}  // namespace blixard::state
