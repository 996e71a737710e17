// The event stream: an audit log of who did what, and with what result. Applying an entry produces
// the same events on every member.
//
//   source           events
//   client commands  one each, even if the command is rejected or fails (command_events.hpp)
//   nodes            changes to their records: joined, up, down, removed
//   VMs              the events added to their history (history.hpp), and their deletion
//   anything else    the events that a rule records with emit_event() below
//
// The first three kinds need no code in the rules. They are derived from the stored changes after
// the entry has been applied, so a modified copy of a VM that a rule discards produces no event. A
// successful command's own event is omitted if another event covers the same object. Key-value
// commands have no events.
//
// Every event has the entry's index, time and caller (`who`). Its kind consists of the resource and
// the name of its code, such as "vm.placed" for PLACED (runtime/describe/events.hpp). Programs
// parse the kind, so these names must not change.
#pragma once

#include <cstdint>
#include <string_view>

#include "runtime/describe/reasons.hpp"
#include "runtime/state/tables/table.hpp"

namespace blixard::state {

/// The subject of an event. Viewers of the tenant can see the event; if there is no tenant, only
/// viewers of all tenants can.
struct event_subject {
  std::string_view resource;  // the resource: "disk", "image", "node", "cluster", "task"
  std::string_view tenant = {};
  std::string_view name = {};
  std::uint64_t node = 0;
};

/// Records an event that is not part of a VM's history. The event is kept even if the command is
/// rejected afterwards. Its text is a prefix such as "disk shop/data: " or "node 2: ", followed by
/// the description of `why`. Does nothing below events_level.
void emit_event(const command_context& w, const event_subject& what, describe::reason why);

}  // namespace blixard::state
