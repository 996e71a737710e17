// Who did what, and what came of it: the events that an entry leaves, the same on every member.
//
//   a client's command    one event, also where it is refused or fails (command_events.hpp)
//   nodes                 what their rows say anew: joined, up, down, removed
//   VMs                   what `note` has added to their histories (history.hpp), and their end
//   anything else         what a rule says by `note` below
//
// The first three need nothing of a rule. They are taken when the entry is done, from what it has
// stored: a copy of a VM that a rule has thrown away leaves none. A command's own event is left out
// where it was carried out and another one is about the same thing. Keys have no events.
//
// Each has the entry's index, time and `who`. Its kind is its noun and the name of its code, as
// "vm.placed" of PLACED (runtime/describe/events.hpp): programs read that, so codes keep their
// names.
#pragma once

#include <cstdint>
#include <string_view>

#include "runtime/describe/reasons.hpp"
#include "runtime/state/tables/table.hpp"

namespace blixard::state {

/// From there on the state keeps events.
inline constexpr std::uint32_t events_level = 2;

/// What an event is about. Viewers of the tenant see it; without one, viewers of all tenants.
struct event_about {
  std::string_view rule_set;  // as commands call it: "disk", "image", "node", "cluster", "task"
  std::string_view tenant = {};
  std::string_view name = {};
  std::uint64_t node = 0;
};

/// Leaves an event that is in no VM's history, also if the command is refused afterwards. Its text
/// is "disk shop/data: " or "node 2: ", then the sentence of `why`. Below events_level: nothing.
void note(const at_work& w, const event_about& what, describe::reason why);

}  // namespace blixard::state
