// Plans a VM's TPM for a start. The guard runs it (runtime/guard/process/guard_tpm.hpp).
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

/// Returns the TPM plan. The request must have `tpm` set and contain its disks. `swtpm` is
/// qemu_info::swtpm. Pure. Errors: errc::unsupported.
[[nodiscard]] tl::expected<tpm_plan, error> plan_tpm(const pb::Vm& vm, const qemu_request& r,
                                                     const std::string& swtpm);

/// Appends the TPM to QEMU's command line. Does nothing if the VM has none.
void add_tpm(std::vector<std::string>& argv, const qemu_request& r);

}  // namespace blixard::vm
