// The cluster's part in a VM's TPM, and in a guest that is Windows (apps/manual/how-to/windows.md).
//
// It remembers what one run has to tell the next, on whichever node: that a disk holds a TPM, that
// the system on a disk has the virtio driver, how the clock is set. What is said of a disk is said
// by its id, so it does not hold for a snapshot that was put back.
#pragma once

#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/core/history.hpp"

namespace blixard::state {

/// For fill_defaults() and validate(), from tpm_level on.
void fill_tpm_and_windows(pb::VmSpec& spec);
[[nodiscard]] tl::expected<void, error> check_tpm_and_windows(const pb::VmSpec& spec);

/// A VM that begins as a snapshot has what its disks were made with.
void take_tpm_and_windows(pb::VmSpec& spec, const pb::SnapshotSource& source);

/// What `vm set` gives of them.
void change_tpm_and_windows(pb::VmSpec& to, const pb::VmSet& request);
/// Whether the change is one for a VM that is stopped.
[[nodiscard]] bool changes_tpm_or_os(const pb::VmSpec& before, const pb::VmSpec& next);

/// Keeps what a node says of a run.
void note_tpm_and_windows(pb::Vm& vm, const moment& now, const pb::VmReport::One& said);
[[nodiscard]] bool same_tpm_and_windows(const pb::Vm& a, const pb::Vm& b);

}  // namespace blixard::state
