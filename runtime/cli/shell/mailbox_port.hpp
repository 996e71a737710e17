// The port of a shell that runs inside a node. Requests go out through a function, and replies come
// back from any thread through a queue and an eventfd.
//
// The shell's thread never touches the actor system, and the actor never touches the terminal: the
// function passed to the constructor posts the request to the REPL actor, which calls the request's
// answer_fn.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <tl/expected.hpp>

#include "runtime/client/port.hpp"

namespace blixard::shell {

class mailbox_port final : public client::port {
 public:
  /// Delivers a reply: the encoded pb::Answer, or an error. Call it at most once, from any thread.
  /// It does nothing if the port has been destroyed.
  using answer_fn = std::function<void(tl::expected<slice, error>)>;
  /// Passes a request to the node. Called on the shell's thread; must not block.
  using send_fn = std::function<void(const client::request&, answer_fn)>;

  explicit mailbox_port(send_fn send);
  ~mailbox_port() override;
  mailbox_port(const mailbox_port&) = delete;
  mailbox_port& operator=(const mailbox_port&) = delete;

  client::call_id submit(const client::request& r, client::reply_fn done) override;
  void cancel(client::call_id id) override;
  [[nodiscard]] int wait_fd() const override;
  [[nodiscard]] int wait_ms() const override;
  void process() override;

 private:
  struct shared;
  struct state;
  send_fn send_;
  std::shared_ptr<shared> shared_;
  std::unique_ptr<state> state_;
};

}  // namespace blixard::shell
