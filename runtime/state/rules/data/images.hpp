// Images: what disks begin as, by name. A snapshot is one that was taken of a VM.
//
//   image add ──► node: a file, named by its sha256 ── ImageAdd ──► {name, files, nodes}
//   vm create --image NAME ──► Disk.base: a disk that begins as that file
//
// The state knows names, files and who has them; the files are the nodes' (runtime/images). An
// image is not deleted while a VM names it, or has a disk that is still to be made of it.
#pragma once

#include "messages/schema/cluster.pb.h"
#include "runtime/state/placement/placement.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

/// The image that a VM of this spec begins as, where it names one; nothing changes otherwise. Where
/// it names no size, the own disk has the image's; a snapshot of more disks brings the others
/// along. `coming`: an image that counts as there; null: none. False: the answer says why not.
[[nodiscard]] bool resolve_image(const at_work& w, pb::VmSpec& spec, const pb::Image* coming,
                                 pb::Image& found, pb::Answer& answer);

/// What a VM that begins as that image boots: as the VM that a snapshot was taken of, else what is
/// on its disk.
void decide_boot(const at_work& w, pb::VmSpec& spec, const pb::Image& image);

/// The new VM's own disk begins as the image's first file. Each further one becomes another disk,
/// whose name says of which VM it is: `data` of a clone called web2 is `data-web2`. One of a backup
/// has its own name again, where that is free.
void begin_as(const at_work& w, pb::Vm& vm, const pb::Image& image);

/// Whether a disk has yet to be made of it, so that it cannot be deleted.
[[nodiscard]] bool is_image_needed(const at_work& w, const pb::Image& image);

/// The disk begins as that file.
void begin_as(pb::Disk& disk, const pb::ImageFile& file);

/// What a disk that is made anew began as may be gone by now, such as a snapshot that it was
/// restored from: then it begins as the VM's image, or empty.
void renew_bases(const at_work& w, pb::Vm& vm);

/// The node that was decided on; or a candidate that is nearly as good, where that one has the
/// files that the VM's disks begin as: it starts there without waiting for them.
[[nodiscard]] node_id with_image(const at_work& w, const pb::Vm& vm, const pb::Decision& decision,
                                 const plan_options& options);

}  // namespace blixard::state
