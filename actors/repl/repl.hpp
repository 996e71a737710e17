// The REPL actor lets a shell on the node's terminal use the node like any other client. The shell
// (runtime/cli/shell/shell.hpp) runs on an ordinary thread and never touches the actor system. Its
// requests arrive here as messages and are passed to the router; the answers are returned through a
// callback.
#pragma once

#include <caf/allowed_unsafe_message_type.hpp>
#include <caf/replies_to.hpp>
#include <caf/typed_actor.hpp>
#include <unordered_map>

#include "actors/links.hpp"
#include "runtime/cli/shell/mailbox_port.hpp"

namespace blixard::actors {

struct repl_request {
  client::request request;
  shell::mailbox_port::answer_fn done;
};

}  // namespace blixard::actors
CAF_ALLOW_UNSAFE_MESSAGE_TYPE(blixard::actors::repl_request)

namespace blixard::actors {

/// REPL: accepts requests from the shell's thread, and calls `done` exactly once for each.
using repl_actor = caf::typed_actor<caf::reacts_to<repl_request>, caf::reacts_to<local_answer>>;

class repl_shell final : public repl_actor::base {
 public:
  repl_shell(caf::actor_config& config, const links& to);

  behavior_type make_behavior() override;
  /// Fails all pending requests with `unavailable`, because the node is stopping.
  void on_exit() override;

 private:
  const links& to_;
  request_id last_;
  std::unordered_map<request_id, shell::mailbox_port::answer_fn> waiting_;
};

}  // namespace blixard::actors
