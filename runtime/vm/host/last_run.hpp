// Reads a VM's last run from its files: how it was started, how it exited, and whether an exit that
// no supervisor observed still applies.
#pragma once

#include <string>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "runtime/guard/shared/record.hpp"
#include "runtime/vm/host/disks.hpp"
#include "runtime/vm/host/lifecycle.hpp"

namespace blixard::pb {
class Vm;
}

namespace blixard::vm {

// `directory` is the VM's directory. Errors: those of system_error; errc::internal if the record is
// malformed.
[[nodiscard]] tl::expected<launch_plan, error> read_plan(const std::string& directory);
[[nodiscard]] tl::expected<guard_state, error> read_state(const std::string& directory);

/// Returns how a VM exited, including its last output. The VM must have no processes left.
[[nodiscard]] exit_info read_exit_info(const std::string& directory, backend_kind backend);

/// Returns true if the run that `plan` started exited on its own and the desired state `vm` still
/// refers to that run. `state` is null if there is no record of the run.
[[nodiscard]] bool exit_applies(const launch_plan& plan, const guard_state* state,
                                const pb::Vm& vm);

/// Recovers `info` from the last command line, which is all that the first release stored. The disk
/// image keeps the format it had there, and may keep its backing files.
void recover_disk_info(vm_info& info, const launch_plan& plan, const pb::Vm& vm);

}  // namespace blixard::vm
