// An actor that dies or hangs leaves a node that looks alive and does nothing. Neither is silent.
//
// CAF ends an actor whose handler throws, and tells nobody: here that is a broken invariant, and
// the process ends (exit 15). For hangs a heartbeat passes through the mailboxes every second and
// leaves the time in an atomic, which /livez reads (apps/node/node.cpp).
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

/// For `set_exception_handler`. No handler throws to say something: what it left half done is no
/// state to go on with.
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
