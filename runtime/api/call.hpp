// One command for one request: the same cli::task that `ctl` runs, with what the API adds to it.
//
//   names of nodes ─► the command ─► `wait vm` for each VM ─► the answer
//                          └─ dry_run: what would go into the log goes to the leader as a question
//
// Where its route has a file, the command reads the body of the request, or writes that of the
// answer.
#pragma once

#include <functional>
#include <memory>
#include <optional>

#include "runtime/api/exchange.hpp"
#include "runtime/api/http_file.hpp"
#include "runtime/api/routes.hpp"
#include "runtime/cli/core/node_names.hpp"
#include "runtime/client/port.hpp"

namespace blixard::api {

struct call_plan {
  using end_fn = std::function<void(const cli::command_result&, http_answer&)>;
  using claimed = tl::expected<end_fn, http_answer>;

  const route* by = nullptr;
  order wanted;
  cli::operation_id op;  // made of an idempotency key
  /// Sees the answer first, and may change it; may be empty. Called exactly once: also if the
  /// client goes away, with an answer that says that the outcome is unknown.
  end_fn on_end;
  /// Takes a key that this node keeps: gives `on_end`, or what to answer instead of the command.
  /// May be empty. Called only once the door has let the caller in: a revoked token gets no kept
  /// answer, and a stranger pushes none out.
  std::function<claimed()> claim;
  bool has_shown_something = false;  // without TLS the door lets everybody in
  announced_body body;               // of an upload
};

/// `node` and `client` outlive it.
[[nodiscard]] std::unique_ptr<exchange> make_call(call_plan plan, client::port& node,
                                                  client_end& client);

/// Puts numbers in the place of the names of nodes in `command`, and then calls `done`: at once
/// where it has none. `ask` sends a request.
using ask_fn = std::function<void(const client::request&, client::reply_fn)>;
void number_nodes(cli::invocation& command, const ask_fn& ask,
                  const std::function<void(tl::expected<void, error>)>& done,
                  cli::names_from whom = cli::names_from::this_node);

}  // namespace blixard::api
