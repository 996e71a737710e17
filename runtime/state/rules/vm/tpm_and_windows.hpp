// The replicated state for a VM's TPM and for Windows guests (apps/manual/how-to/windows.md).
//
// The state records what the next run needs from the previous one, on whichever node it starts:
// that a disk holds TPM state, that the system on a disk has the virtio driver, and the guest's
// clock offset. Information about a disk is recorded by disk id, so it does not apply after a
// snapshot restore, which creates new disks.
#pragma once

#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/core/history.hpp"

namespace blixard::state {

/// Called by fill_defaults() and validate(), from tpm_level on.
void fill_tpm_and_windows(pb::VmSpec& spec);
[[nodiscard]] tl::expected<void, error> check_tpm_and_windows(const pb::VmSpec& spec);

/// Copies the TPM, OS and hardware settings of a snapshot's source VM to the spec of a new VM.
void inherit_tpm_and_windows(pb::VmSpec& spec, const pb::SnapshotSource& source);

/// Returns true if the TPM or OS setting differs. Such a change requires a stopped VM.
[[nodiscard]] bool changes_tpm_or_os(const pb::VmSpec& before, const pb::VmSpec& next);

/// Records the TPM and Windows details from a node's report.
void apply_tpm_and_windows_report(pb::Vm& vm, const moment& now, const pb::VmReport::One& report);
[[nodiscard]] bool same_tpm_and_windows(const pb::Vm& a, const pb::Vm& b);

}  // namespace blixard::state
