// Appends an entry's events to the event stream (events.hpp) after the entry has been applied. The
// state machine calls these functions; rules do not.
#pragma once

#include <cstddef>
#include <cstdint>

#include "messages/schema/cluster.pb.h"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

/// The maximum number of events per entry. If there are more, the last event reports how many were
/// dropped.
inline constexpr std::size_t events_per_entry_max = 1000;

/// Returns false if the entry certainly has no events. A key-value put has none, and this check is
/// its only overhead.
[[nodiscard]] inline bool may_have_events(machine::tables& t) noexcept {
  const auto& replaced = t.vms_and_nodes.replaced();
  return t.has_pending_event || !t.pending_events.empty() || !replaced.vms.empty() ||
         !replaced.nodes.empty();
}

/// Writes the entry's events. `error` is the error code of its answer. tests/bench/e2e/events.py
/// finds this function by name.
void write_events(machine::tables& t, std::uint32_t error);

/// Calls write_events() and clears its inputs, so that may_have_events() is false afterwards.
inline void record_events(machine::tables& t, std::uint32_t error) {
  write_events(t, error);
  t.has_pending_event = false;
  t.pending_events.clear();
  t.pending_changes.clear_changes();
  t.vms_and_nodes.replaced().vms.clear();
  t.vms_and_nodes.replaced().nodes.clear();
}

/// Sets the caller and the time before a membership change is applied, as a command does. A change
/// that the leader made on its own gets the time of the last event.
void begin_change(machine::tables& t, const pb::ConfChange& change);

}  // namespace blixard::state
