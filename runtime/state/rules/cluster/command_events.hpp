// What the event of a command says: what it is about, and the few numbers and names that matter.
// Nothing else of a command gets into the stream, so no secret does.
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

/// A pb::Why of the code COMMAND, and its subject. It points into the command and the state.
struct command_summary {
  event_about about;
  std::string made_name = {};  // instead of about.name: an id as text
  /// The field of pb::Command; a variant (runtime/describe/events.cpp); then a size or a role, or
  /// settings as pairs of field and value.
  std::array<std::uint64_t, 10> n = {};
  std::size_t numbers = 2;
  std::string_view detail = {};  // its only name; empty: none

  [[nodiscard]] std::string_view name() const noexcept {
    return made_name.empty() ? about.name : std::string_view{made_name};
  }
};

/// Whether the command leaves an event of its own: those of clients do, but for keys, and what a
/// node proposes for one of them.
[[nodiscard]] bool leaves_event(const pb::Command& c, bool was_denied) noexcept;

/// Of a command that it does not know by name: by its fields `tenant`, `name` and `node`.
[[nodiscard]] command_summary summary_of(const machine::tables& t, const pb::Command& c);

/// For a rule that deletes what only its name stands for, before it does: afterwards nobody knows
/// whose it was.
void note_deletion(const at_work& w);

}  // namespace blixard::state
