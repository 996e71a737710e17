// Jobs: VMs that go by themselves (apps/manual/how-to/jobs.md).
//
//   --ttl             the leader says that its time is up ─┐
//   --on-exit delete  its node says that it has ended ─────┴─► as `vm delete --now`
//
// Both are entries of the log, like the `vm set` that lifts them, so one of the two comes first on
// every member. Apply reads no clock: when a time is up is the leader's to say
// (runtime/consensus/controllers/expiry_controller.hpp), and the entry names the limit that it
// means.
//
// Nothing but `vm create` and `vm set` makes a job. What comes back, from a backup or the trash or
// with a former cluster's state, is none any more.
//
// Each run of a job that ends by itself, or with the VM, leaves one event JOB_ENDED.
#pragma once

#include <cstdint>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/core/history.hpp"
#include "runtime/state/tables/table.hpp"

namespace blixard::state {

/// From there on a VM can go by itself.
inline constexpr std::uint32_t jobs_level = 2;

[[nodiscard]] tl::expected<void, error> check_job(const pb::VmSpec& spec);

/// Of a new VM that has its spec.
void begin_job(const pb::VmCreate& create, const moment& now, pb::Vm& vm);
/// What `vm set` makes of the spec, and then of the VM that has it.
void change_job(pb::VmSpec& to, const pb::VmSet& request);
void follow_job_change(const pb::VmSet& request, const moment& now, pb::Vm& vm);
/// It has come back, and stays.
void lift_job(pb::Vm& vm, const moment& now);

/// Before the rest of a report is taken. True: the VM is another one now, or gone.
[[nodiscard]] bool hear_of_job(const at_work& w, const pb::Vm& vm, const pb::VmReport::One& one);
/// It leaves the list: its event, unless a node has told its end.
void note_job_is_gone(const at_work& w, const pb::Vm& vm);

/// As `vm delete`, for that reason (vms.cpp).
void remove_for(const at_work& w, const pb::Vm& vm, const pb::VmAction& how,
                describe::reason::Code why);

}  // namespace blixard::state
