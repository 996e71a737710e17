// The history of a VM, as `vm show` prints it: why the VM is on its node, and why it restarted.
//
// Each VM keeps its last `limits::vm_events_max` events. An event is a reason, plus the log index
// and the proposer's time of the entry that caused it. The history is part of the replicated state,
// so it survives node failures and snapshots. The same events are in the cluster's event stream
// (events.hpp), together with events that concern no VM.
#pragma once

#include <cstdint>

#include "messages/ids.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/describe/reasons.hpp"

namespace blixard::state {

/// The entry that is being applied.
struct moment {
  log_index index;
  std::int64_t time_ms = 0;      // the proposer's clock
  std::uint32_t level = 0;       // the cluster's feature level (level.hpp)
  const pb::Who* who = nullptr;  // the caller; null or empty if the entry has none
};

/// Appends an event to the VM's history. Drops the oldest event if the history is full, and
/// truncates long text.
void emit_event(pb::Vm& vm, const moment& now, describe::reason why);
void emit_event(pb::Vm& vm, const moment& now, describe::reason::Code code);

/// Appends an event that a node has observed. Repeats of the same observation since the last
/// placement or command are merged into one event with a count.
void emit_observation(pb::Vm& vm, const moment& now, describe::reason why);

/// Call this when a guest is about to leave the phase "running" or "paused" although nobody has
/// asked for that. When it runs again, an event says for how long it did not, and why.
void begin_outage(pb::Vm& vm, const moment& now, describe::reason why, std::int64_t since_ms);
/// Ends the VM's outage, if it has one.
void end_outage(pb::Vm& vm, const moment& now, std::int64_t until_ms);
/// Returns true if a user has asked to stop, restart or suspend the guest's current run.
[[nodiscard]] bool was_told_to_end(const pb::Vm& vm) noexcept;
/// An outage continues the series of the previous one if it has the same kind of cause, and if
/// neither the gap nor the outage itself is longer than this.
inline constexpr std::int64_t outage_series_gap_ms = 60'000;

/// Sets the VM's phase, unless it is already in that phase.
void enter_phase(pb::Vm& vm, const moment& now, pb::Phase phase);

/// Records that the VM's node gave up on running it, and sets the time at which that node may be
/// tried again. The spec's initial back-off applies before a node gets the VM for a second time,
/// and doubles from then on.
void count_give_up(pb::Vm& vm, const moment& now);

/// Clears the list of nodes that gave up on the VM. Used after a long enough run, or when the user
/// starts or restarts the VM.
void reset_give_ups(pb::Vm& vm);

/// Builds the PLACED reason: the chosen node, the strategy and the score.
[[nodiscard]] describe::reason placed(const pb::VmSpec& spec, const pb::Decision& decision,
                                      node_id chosen);

/// Returns the event that a node's report adds to the history, or an empty reason if the report
/// contains nothing new.
[[nodiscard]] describe::reason observed(const pb::Vm& before, const pb::Vm& now);

/// Returns the event that says where and how the VM runs.
[[nodiscard]] describe::reason running_reason(const pb::Vm& vm);

}  // namespace blixard::state
