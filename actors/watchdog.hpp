// Detects actors that die or hang. Either would leave a node that looks alive but does nothing.
//
// CAF silently terminates an actor whose handler throws. Blixard treats that as a broken invariant
// and exits with code 15. To detect hangs, the node sends a heartbeat through the mailboxes every
// second. Its handler stores the time in an atomic, which /livez reads (apps/node/node.cpp).
#pragma once

#include <caf/error.hpp>
#include <exception>
#include <string>

#include "actors/envelopes.hpp"
#include "messages/check.hpp"
#include "runtime/net/io/loop.hpp"

namespace blixard::actors {

[[nodiscard]] inline std::string text_of(const std::exception_ptr& thrown) {
  try {
    if (thrown) std::rethrow_exception(thrown);
  } catch (const std::exception& e) {
    return e.what();
  } catch (...) {
    return "an exception of an unknown type";
  }
  return "no exception";
}

/// Returns a handler for `set_exception_handler` that exits the process. Handlers never throw on
/// purpose, and an actor cannot safely continue from a half-finished update.
[[nodiscard]] inline auto must_not_throw(const char* actor) {
  return [actor](std::exception_ptr& thrown) -> caf::error {
    blixard::detail::check_failed(__FILE__, __LINE__,
                                  std::string{"the "} + actor + " actor died: " + text_of(thrown));
  };
}

inline void beat(const heartbeat& h) {
  h.last_ns->store(net::monotonic_ns(), std::memory_order_relaxed);
}

}  // namespace blixard::actors
