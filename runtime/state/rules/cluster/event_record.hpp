// The end of an entry: its events go into the stream (events.hpp). For the machine, not for rules.
#pragma once

#include <cstddef>
#include <cstdint>

#include "messages/schema/cluster.pb.h"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

/// Of one entry. The last one then says how many more there would be.
inline constexpr std::size_t events_of_an_entry_max = 1000;

/// A put leaves none, and pays for this alone.
[[nodiscard]] inline bool may_leave_events(machine::tables& t) noexcept {
  const auto& replaced = t.vms_and_nodes.replaced();
  return t.is_judged || !t.noted.empty() || !replaced.vms.empty() || !replaced.nodes.empty();
}

/// `error`: of the entry's answer. tests/bench/e2e/events.py counts this function by its name.
void write_events(machine::tables& t, std::uint32_t error);

/// The same, and lets go of what they were made of: afterwards may_leave_events() is false.
inline void record_events(machine::tables& t, std::uint32_t error) {
  write_events(t, error);
  t.is_judged = false;
  t.noted.clear();
  t.vms_and_nodes.replaced().vms.clear();
  t.vms_and_nodes.replaced().nodes.clear();
}

/// Before a change of members is applied: who has asked for it and when, as a command says it. One
/// that the leader has made by itself has the time of the last event.
void begin_change(machine::tables& t, const pb::ConfChange& change);

}  // namespace blixard::state
