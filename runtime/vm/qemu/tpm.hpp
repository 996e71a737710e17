// Prepares a VM's emulated TPM for a start: collects the settings for swtpm, the TPM emulator, and
// adds the TPM device to QEMU's command line. The guard starts swtpm with these settings
// (runtime/guard/process/guard_tpm.hpp).
#pragma once

#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "runtime/guard/shared/record.hpp"
#include "runtime/vm/qemu/qemu.hpp"

namespace blixard::pb {
class Vm;
}

namespace blixard::vm {

/// Returns the settings with which the guard starts swtpm. `swtpm` is the path of that program, or
/// empty if it is not installed. Pure. Precondition: `r.tpm` is set and `r.disks` is filled in.
/// Errors: errc::unsupported if swtpm is missing, or the VM has no firmware disk for the TPM's
/// state.
[[nodiscard]] tl::expected<tpm_plan, error> plan_tpm(const pb::Vm& vm, const qemu_request& r,
                                                     const std::string& swtpm);

/// Appends the TPM to QEMU's command line. Does nothing if the VM has none.
void add_tpm(std::vector<std::string>& argv, const qemu_request& r);

}  // namespace blixard::vm
