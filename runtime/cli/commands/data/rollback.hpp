// `snapshot restore`. The cluster refuses a rollback that would lose the VM's present state, so a
// node takes a snapshot first if dry runs show that this is all that is missing.
//
// --restart and --save-as add commands around it:
//
//   read the VM and the snapshot ─► try all commands in a dry run ─► ask ─► run them:
//   stop ─► save the present state ─► detach newer disks ─► roll back ─► attach them ─► start
//
// The client sends each command, so an interruption can leave the VM stopped. The error then names
// the commands that bring it back. After a refusal, the client runs them itself.
#pragma once

#include <memory>

#include "runtime/cli/core/procedure.hpp"

namespace blixard::cli {

[[nodiscard]] std::unique_ptr<procedure> make_keeping_rollback(const procedure_plan& plan,
                                                               pb::SnapshotRestore wanted);
[[nodiscard]] std::unique_ptr<procedure> make_rollback(const procedure_plan& plan,
                                                       pb::SnapshotRestore wanted);

}  // namespace blixard::cli
