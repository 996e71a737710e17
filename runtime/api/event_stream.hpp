// `event follow` as server-sent events.
//
// The stream is a question to this node for the events behind an index, asked again whenever the
// client has taken the answer before. So it holds one page at most, rights are judged with each,
// and a stream that another node has begun goes on here by its last id.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>

#include "runtime/api/exchange.hpp"
#include "runtime/cli/core/commands.hpp"
#include "runtime/client/port.hpp"

namespace blixard::api {

struct event_plan {
  cli::invocation list;                 // `event list`, with the filters
  std::optional<std::uint64_t> resume;  // Last-Event-ID
  std::function<node_id()> leader;      // as this node knows it; 0: none
};

/// `node` and `client` outlive it.
[[nodiscard]] std::unique_ptr<exchange> make_event_stream(event_plan plan, client::port& node,
                                                          client_end& client);

}  // namespace blixard::api
