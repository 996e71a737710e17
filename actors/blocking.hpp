// Lets blocking work take part in the exchange of messages.
//
// CAF cannot recover if the thread of a detached actor does not start. Such actors are therefore
// spawned only while the node starts. Later work runs on a worker (runtime/base/os/worker.hpp), and
// uses a caf::scoped_actor, which needs no thread, if it expects an answer.
#pragma once

#include <caf/after.hpp>
#include <caf/scoped_actor.hpp>
#include <chrono>
#include <optional>
#include <utility>

#include "runtime/base/os/worker.hpp"

namespace blixard::actors {

/// Waits for a message, on a thread of `on`. Returns nothing at the timeout or a stop. The wait is
/// no progress, so an answer that never comes is reported.
template <class Message>
[[nodiscard]] std::optional<Message> await_message(
    const caf::scoped_actor& self, const worker& on,
    worker::clock::duration timeout = worker::forever) {
  constexpr std::chrono::milliseconds stop_poll_interval{50};
  const auto until = worker::clock::now() + timeout;
  std::optional<Message> out;
  while (!out && !on.stop_flag() && worker::clock::now() < until)
    self->receive([&out](Message& m) { out = std::move(m); },
                  caf::after(stop_poll_interval) >> [] {});
  return out;
}

}  // namespace blixard::actors
