// Suspended VMs: a stopped VM whose node keeps its memory in a file
// (apps/manual/how-to/suspend.md).
//
//              vm suspend, or its host shuts down            vm resume, or its host is back
//   running ─────────► SAVING ─────────► SAVED ─────────► LOADING ─────────► running
//      ▲                 │ NOT_SAVED       ▲                 │ NOT_LOADED
//      └─────────────────┘                 └─────────────────┘ (where a person has suspended it)
//
// Vm.suspension keeps the VM with its memory: it does not move, it waits for a node that is down,
// and its machine and disks stay as they are. It does not decide whether a memory may run. A host
// can save one without a leader, so the node judges its file itself (goes_on_from() in
// messages/domain/vm_suspension.hpp), and the cluster discards a memory by raising Vm.restarts. The
// node's reports are the truth about the file, and each way in which a memory is lost leaves an
// event.
#pragma once

#include <cstdint>

#include "messages/schema/cluster.pb.h"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

inline constexpr std::uint32_t suspension_level = 2;

/// Carries out `vm suspend`, and what other actions mean for a VM with saved memory. Null: that was
/// all. Otherwise the VM that the action goes on with as usual, which is without its memory and not
/// stored yet.
[[nodiscard]] vm_ptr act_on_memory(const at_work& w, const vm_ptr& vm, const pb::VmAction& action,
                                   pb::Answer& answer);

/// The VM with what its node says of its memory, not stored yet; `vm` itself where that is no news.
/// With another generation it is told something else now, and the rest of the report is stale.
[[nodiscard]] vm_ptr with_memory_report(const at_work& w, const vm_ptr& vm,
                                        const pb::VmReport::One& one);

/// A VM with saved memory whose node is declared down. It stays that node's.
[[nodiscard]] pb::Vm waiting_with_memory(const at_work& w, pb::Vm vm);

/// The VM is about to do without its saved memory, if it has any.
void lose_memory(pb::Vm& vm, const moment& now, const describe::reason& cause = {});

/// Whether its disks may be changed. Otherwise the answer says that its memory knows them as they
/// are.
[[nodiscard]] bool has_no_saved_memory(const pb::Vm& vm, pb::Answer& answer);

/// Of a VM whose memory is being saved or loaded. It has an id where a command has begun it.
[[nodiscard]] pb::Task suspension_of(const pb::Vm& vm);

}  // namespace blixard::state
