// Builds the event for a command: its subject and a few relevant numbers and names. Nothing else is
// copied from the command, so secrets cannot reach the event stream.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "messages/schema/cluster.pb.h"
#include "runtime/state/rules/cluster/events.hpp"

namespace blixard::state {

/// The content of a pb::Why with code COMMAND, and the event's subject. The string views point into
/// the command and the state.
struct command_summary {
  event_subject about;
  std::string generated_name = {};  // an id as text; if set, replaces about.name
  /// The field number in pb::Command, then a variant (runtime/describe/events.cpp), then a size, a
  /// role, or settings as pairs of field number and value.
  std::array<std::uint64_t, 26> n = {};  // enough for all settings of `network set`
  std::size_t numbers = 2;
  std::string_view detail = {};  // the only entry of pb::Why.names; empty if there is none

  [[nodiscard]] std::string_view name() const noexcept {
    return generated_name.empty() ? about.name : std::string_view{generated_name};
  }
};

/// Returns true if the command produces its own event. Client commands do, except key-value
/// commands, and so do commands that a node proposes on behalf of a client.
[[nodiscard]] bool produces_event(const pb::Command& c, bool was_denied) noexcept;

/// Summarises a command. For commands without special handling, the subject comes from the fields
/// `tenant`, `name` and `node`.
[[nodiscard]] command_summary summary_of(const machine::tables& t, const pb::Command& c);

/// Records the event for deleting an object that the command identifies only by name. Call it
/// before the deletion, while the object's tenant can still be looked up.
void emit_deletion_event(const command_context& w);

}  // namespace blixard::state
