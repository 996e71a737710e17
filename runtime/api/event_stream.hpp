// `event follow` as server-sent events.
//
// The stream repeatedly queries this node for the events after an index, each time the client has
// read the previous page. It therefore buffers at most one page and checks permissions for every
// page. A stream that started on another node can resume here from its last event ID.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>

#include "runtime/api/transport/exchange.hpp"
#include "runtime/cli/core/commands.hpp"
#include "runtime/client/port.hpp"

namespace blixard::api {

struct event_plan {
  cli::invocation list;                 // `event list`, with the filters
  std::optional<std::uint64_t> resume;  // from Last-Event-ID
  std::function<node_id()> leader;      // returns the known leader, or 0
  bool coalesce = false;                // report only that there were events
};

/// `node` and `client` must outlive the exchange.
[[nodiscard]] std::unique_ptr<exchange> make_event_stream(event_plan plan, client::port& node,
                                                          client_end& client);

}  // namespace blixard::api
