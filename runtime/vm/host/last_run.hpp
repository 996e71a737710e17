// What the files of a VM tell of its last run: how it was started, how it ended, and whether that
// end still counts when a supervisor begins and did not see it.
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

// `directory` is the VM's. Errors: as system_error; errc::internal where it is no such record.
[[nodiscard]] tl::expected<launch_plan, error> read_plan(const std::string& directory);
[[nodiscard]] tl::expected<guard_state, error> read_state(const std::string& directory);

/// Of a VM of which nothing lives, with the last that it has printed.
[[nodiscard]] exit_info how_it_ended(const std::string& directory, backend_kind backend);

/// Whether what is wanted now is still for the run that `plan` began, and that had an end of its
/// own. `state`: null where there is no record of it.
[[nodiscard]] bool end_counts(const launch_plan& plan, const guard_state* state, const pb::Vm& vm);

/// The first release may have run it, and kept nothing but its last command line: an image is what
/// it was there, and may go on naming what it names.
void recall_disks(vm_info& info, const launch_plan& plan, const pb::Vm& vm);

}  // namespace blixard::vm
