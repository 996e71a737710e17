// Runs one command for one HTTP request. It uses the same cli::task as `ctl`, plus the API's `wait`
// and `dry_run` parameters.
//
//   resolve node names ─► run the command ─► `wait vm` for each VM ─► respond
//                              └─ dry_run: the log entry is sent to the leader as a query instead
//
// On a route with a file, the command reads the request body or writes the response body.
#pragma once

#include <functional>
#include <memory>
#include <optional>

#include "runtime/api/http_file.hpp"
#include "runtime/api/routes.hpp"
#include "runtime/api/transport/exchange.hpp"
#include "runtime/cli/core/node_names.hpp"
#include "runtime/client/port.hpp"

namespace blixard::api {

struct call_plan {
  using end_fn = std::function<void(const cli::command_result&, http_answer&)>;
  using claimed = tl::expected<end_fn, http_answer>;

  const route* matched_route = nullptr;
  parsed_request parsed;
  cli::operation_id op;  // derived from the idempotency key
  /// Optional hook that may change the response before it is sent. Called exactly once; if the
  /// client disconnects, it is called with an "outcome unknown" error.
  end_fn on_end;
  /// Optional. Claims an idempotency key in this node's cache, and returns either `on_end` or a
  /// response to send instead of running the command.
  std::function<claimed()> claim;
  announced_body body;  // for uploads
};

/// `node` and `client` must outlive the exchange.
[[nodiscard]] std::unique_ptr<exchange> make_call(call_plan plan, client::port& node,
                                                  client_end& client);

/// resolve_nodes() replaces the node names in `command` with node IDs and then calls `done`,
/// immediately if there are no names. It sends its query through `ask`.
using ask_fn = std::function<void(const client::request&, client::reply_fn)>;
void resolve_nodes(cli::invocation& command, const ask_fn& ask,
                   const std::function<void(tl::expected<void, error>)>& done,
                   cli::names_from source = cli::names_from::this_node);

}  // namespace blixard::api
