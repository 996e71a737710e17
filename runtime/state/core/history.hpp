// What a VM went through, kept with it for a person: why it is where it is, and why it restarted.
//
// The last `limits::vm_events_max` events, each a reason with the log index and the proposer's time
// of the entry that brought it. They are part of the replicated state, so that they survive nodes,
// failovers and snapshots. The same events are in the cluster's stream (events.hpp), which also has
// those that are about no VM.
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
  std::uint32_t level = 0;       // which rules hold (level.hpp)
  const pb::Who* who = nullptr;  // whose command it is; null, or empty: nobody's
};

/// Appends an event; the oldest goes where there are too many, long words are cut.
void note(pb::Vm& vm, const moment& now, describe::reason why);
void note(pb::Vm& vm, const moment& now, describe::reason::Code code);

/// The same for what a node saw, which may be the same again and again: since the last placement or
/// command each kind of it has one event, that says how often.
void note_seen(pb::Vm& vm, const moment& now, describe::reason why);

/// Enters a phase, if it is another one.
void enter(pb::Vm& vm, const moment& now, pb::Phase phase);

/// A node gave the VM up: counts it, and says when that node may be tried again. The first back-off
/// of the spec comes when a node has it for the second time in a row, and doubles from there.
void count_give_up(pb::Vm& vm, const moment& now);

/// It ran well, or somebody asked for it anew: no node is held against it any more.
void forgive(pb::Vm& vm);

/// PLACED: where, by which strategy, how well it fits.
[[nodiscard]] describe::reason placed(const pb::VmSpec& spec, const pb::Decision& decision,
                                      node_id chosen);

/// What a node's report tells of the VM's run, where it says something new; none where it does not.
[[nodiscard]] describe::reason observed(const pb::Vm& before, const pb::Vm& now);

}  // namespace blixard::state
