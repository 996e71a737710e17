// The caller of a command or query: a user, a node, or a host that holds a join token.
//
// A pb::Who may be empty, but a principal cannot. Code that acts for somebody takes a principal, so
// it does not compile without a caller. The router attributes all other requests of a node's actors
// to the node (actors/routing/router_auth.cpp), and the state refuses what still has no caller.
#pragma once

#include <utility>

#include "messages/ids.hpp"
#include "messages/schema/access.pb.h"

namespace blixard {

[[nodiscard]] inline bool is_nameless(const pb::Who& who) noexcept {
  return who.name().empty() && who.node() == 0 && who.token().empty();
}

class principal {
 public:
  /// Returns the caller of the work that a node does by itself.
  [[nodiscard]] static principal of_node(node_id self) {
    pb::Who who;
    who.set_node(self.value());
    who.set_via(self.value());
    return principal{std::move(who)};
  }
  /// Returns the caller of a request that has passed its permission check. Only below callers_level
  /// can that request be nameless; the work then runs as the node.
  [[nodiscard]] static principal of_permitted(const pb::Who& who, node_id self) {
    return is_nameless(who) ? of_node(self) : principal{who};
  }

  [[nodiscard]] const pb::Who& who() const noexcept { return who_; }
  /// Returns the pb::Command or pb::Query with this caller.
  template <class Request>
  [[nodiscard]] Request signs(Request request) const {
    *request.mutable_who() = who_;
    return request;
  }

 private:
  explicit principal(pb::Who who) : who_(std::move(who)) {}
  pb::Who who_;
};

}  // namespace blixard
