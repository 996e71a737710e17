// Which firmware a VM has, and its firmware disk (messages/domain/firmware.hpp).
//
// The cluster says only what is wanted: VmSpec.firmware, and when keys or variables were last to be
// renewed. The node that starts the VM makes the disk so (runtime/vm/qemu/firmware_disk.hpp). It
// writes to its own file, past the other copies. Those of a new disk begin as out anyway; after a
// change the disks count as open, so that the next start compares them.
#pragma once

#include <cstdint>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/core/level.hpp"

namespace blixard::state {

struct at_work;

[[nodiscard]] bool wants_firmware_disk(const pb::VmSpec& spec) noexcept;
/// Also where its firmware disk is the only one, which no spec names.
[[nodiscard]] bool has_any_disk(const pb::Vm& vm) noexcept;
[[nodiscard]] tl::expected<void, error> check_firmware(const pb::VmSpec& spec);

/// Where a new VM names none: what its image needs, or what the VM of a snapshot had. After
/// decide_boot(). False: it could not boot, as the answer says.
[[nodiscard]] bool decide_firmware(const at_work& w, pb::VmSpec& spec, const pb::Image& image,
                                   pb::Answer& answer);
/// Whether the VM could boot once its disks are that image; otherwise the answer says why not.
[[nodiscard]] bool may_go_back_to(const at_work& w, const pb::Vm& vm, const pb::Image& image,
                                  pb::Answer& answer);

/// An empty one, where the VM wants one and has none.
void give_firmware_disk(const at_work& w, pb::Vm& vm);

/// What `vm set` means for the firmware of `next`, which has its new spec. False: that cannot be
/// now, as the answer says.
[[nodiscard]] bool change_firmware(const at_work& w, const pb::VmSet& request, const pb::Vm& old,
                                   pb::Vm& next, pb::Answer& answer);

}  // namespace blixard::state
