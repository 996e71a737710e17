// The text of an event, for a terminal.
#pragma once

#include <string>

#include "runtime/cli/core/node_names.hpp"

namespace blixard::cli {

/// A guard knows only the ids of nodes, so its reports get their names here. Any other event has
/// the names of its time, and an id in it may since have passed to another host.
template <class Event>
[[nodiscard]] std::string event_text(const Event& e, const node_names& names) {
  return e.why().said().empty() ? e.text() : names.in(e.text());
}

}  // namespace blixard::cli
