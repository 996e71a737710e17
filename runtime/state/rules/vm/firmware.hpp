// Rules for a VM's firmware and its firmware disk (messages/domain/firmware.hpp).
//
// The replicated state holds only the desired configuration: VmSpec.firmware, and the log indexes
// of the last requests to renew the keys and to reset the variables. The node that starts the VM
// prepares the disk accordingly (runtime/vm/qemu/firmware_disk.hpp). That node writes directly to
// its local file and bypasses replication. This is safe for a new disk, whose other replicas start
// out of date anyway. After a change, the disks are marked as open, so that the next start compares
// the replicas.
#pragma once

#include <cstdint>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/core/level.hpp"

namespace blixard::state {

struct command_context;

[[nodiscard]] bool wants_firmware_disk(const pb::VmSpec& spec) noexcept;
/// Also true if the only disk is the firmware disk, which does not appear in the spec.
[[nodiscard]] bool has_any_disk(const pb::Vm& vm) noexcept;
[[nodiscard]] tl::expected<void, error> check_firmware(const pb::VmSpec& spec);

/// Chooses the firmware of a new VM whose spec names none: the firmware that its image needs, or
/// for a snapshot the firmware of the source VM. Call it after decide_boot(). Returns false and
/// sets the error in `answer` if the VM could not boot.
[[nodiscard]] bool decide_firmware(const command_context& w, pb::VmSpec& spec,
                                   const pb::Image& image, pb::Answer& answer);
/// Checks that the VM's firmware can boot `image` after a snapshot restore. Returns false and sets
/// the error in `answer` if it cannot.
[[nodiscard]] bool check_firmware_for_restore(const command_context& w, const pb::Vm& vm,
                                              const pb::Image& image, pb::Answer& answer);

/// Adds an empty firmware disk if the VM needs one and has none.
void add_firmware_disk(const command_context& w, pb::Vm& vm);

/// Applies the firmware changes of `vm set` to `next`, which already has its new spec. Returns
/// false and sets the error in `answer` if the change is not possible now.
[[nodiscard]] bool change_firmware(const command_context& w, const pb::VmSet& request,
                                   const pb::Vm& old, pb::Vm& next, pb::Answer& answer);

}  // namespace blixard::state
