// What one node knows about the web UI's sessions beyond the replicated state
// (runtime/state/rules/access/web_sessions.hpp). Signing in and out must work while nothing can be
// committed: without a leader, and below web_sessions_level.
//
// - A session that the cluster could not store is kept here instead, with a secret that has never
//   been proposed. No other node accepts it, so signing out here ends it everywhere.
// - A stored session that is signed out here is refused at once, and until its end is committed.
//
// Both are lost when the node exits. Their number is bounded by the tokens and sessions in the
// state. The code is pure.
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "messages/schema/access.pb.h"

namespace blixard::state {
struct permissions_view;
}

namespace blixard::actors {

class local_sessions {
 public:
  void open(const pb::Token& token, const std::string& hash, std::int64_t now_ms);
  /// Ends a session of the token, whether it is stored here or in the state.
  void end(const pb::Token& token, const std::string& hash);
  /// Returns when the session expires, or 0 if it is unknown or has been ended.
  [[nodiscard]] std::int64_t ends_ms(const pb::Token& token, const std::string& hash) const;
  /// Drops the sessions of tokens that are gone, and the ends that the state has caught up with.
  void forget(const state::permissions_view& known);

 private:
  std::map<std::string, pb::Token> opened_;   // by Token.hash; only `web_sessions` is set
  std::map<std::string, std::string> ended_;  // from a session's hash to its Token.hash
};

}  // namespace blixard::actors
