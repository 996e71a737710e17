// A VM's TPM, as far as its start is planned here. Its guard does the rest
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

/// For a request with `tpm`, whose disks are known. `swtpm`: qemu_info::swtpm. Pure.
/// Errors: errc::unsupported.
[[nodiscard]] tl::expected<tpm_plan, error> plan_tpm(const pb::Vm& vm, const qemu_request& r,
                                                     const std::string& swtpm);

/// Its part of QEMU's command line; nothing without a TPM.
void add_tpm(std::vector<std::string>& argv, const qemu_request& r);

}  // namespace blixard::vm
