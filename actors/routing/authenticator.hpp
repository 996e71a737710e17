// The authenticator identifies the client at the other end of a connection, and makes the
// permission checks that do not need the state machine.
//
//   certificate, token or session ──► client_identity
//     ├─► key-value and membership requests: checked here, against the role in all tenants
//     └─► all other requests: passed on with `who`, and checked by the state machine
//
// An identity is recomputed only when permissions change, so checking a put costs one comparison.
// Without TLS, only the node's user and root can connect (runtime/net/io/local_owner.hpp). They
// have full access, as "owner".
//
// The code is pure. The router supplies the tables and the time, and holds the requests that cannot
// be decided yet (router_auth.cpp).
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <unordered_map>

#include "actors/routing/local_sessions.hpp"
#include "messages/entry.hpp"
#include "messages/errc.hpp"
#include "messages/frame.hpp"
#include "messages/schema/access.pb.h"
#include "runtime/net/tls/tls_identity.hpp"
#include "runtime/state/tables/command_view.hpp"

namespace blixard::state {
struct permissions_view;
}

namespace blixard::actors {

/// The data on which the authenticator bases its decisions.
struct authenticator_state {
  node_id self;
  /// A witness has no permission tables. Members serve its clients only while permissions are not
  /// enforced.
  bool witness = false;
  bool has_tls = false;
  bool has_own_ca = false;  // the cluster has its own CA, or is about to create it
  std::string own_key;      // this node's key, in the format of net::proof::key
  std::shared_ptr<const state::permissions_view> known;  // null until the state is available
  conf_state conf;
  local_sessions sessions = {};

  /// Returns the token that the credentials are for, or null. Their session may have ended.
  [[nodiscard]] const pb::Token* token_of(const net::proof& credentials) const;
  [[nodiscard]] bool are_permissions_in_force() const noexcept;
};

struct client_identity {
  enum class kind : std::uint8_t {
    named,    // a client certificate, an access token or a member's certificate
    outside,  // the certificate of a non-member node, which may only ask to join
    invited,  // a join token, which may only request a certificate
    unknown,  // a token or session that this node does not know
    expired   // an expired token or session
  };
  std::shared_ptr<const net::proof> credentials;  // null without TLS
  kind category = kind::unknown;
  pb::Role global_role = pb::ROLE_NONE;
  pb::Who who;
  std::string signature;      // `who`, serialised
  std::int64_t since_ms = 0;  // when the identity was computed
  std::int64_t ends_ms = 0;   // when the token expires; 0 if there is no token
  std::int64_t used_ms = 0;   // the token's last recorded use

  /// Returns true if the credentials may be valid, but newer than this node's state.
  [[nodiscard]] bool may_be_too_new() const noexcept {
    return category == kind::outside || category == kind::unknown;
  }
};

/// Fills in all fields of `v` except `credentials` and the address in `who`.
void identify(const authenticator_state& info, std::int64_t now_ms, client_identity& v);

/// Returns the error with which to reject the request, or nullopt if it may proceed.
[[nodiscard]] std::optional<error> check_access(const authenticator_state& info,
                                                const client_identity& v, const frame& request,
                                                state::subject about);

/// Returns the command or query with `signature` (a serialised pb::Who) appended. A
/// command also gets this node's time instead of the client's, because token expiry and trash
/// retention must not depend on a client's clock.
[[nodiscard]] frame_ptr with_identity(std::string_view signature, std::int64_t now_ms,
                                      const frame& request);

/// Rate-limits clients whose commands are denied, because a denied command still takes up an entry
/// in the log. After one denial, the connection may send one command per second for ten seconds.
/// After many denials, the limit applies to all connections of that user.
class denial_limiter {
 public:
  static constexpr std::uint64_t duration_ns = 10'000'000'000;
  static constexpr std::uint64_t interval_ns = 1'000'000'000;
  /// each within duration_ns of the previous one
  static constexpr std::uint32_t denials_per_user = 50;

  [[nodiscard]] bool empty() const noexcept { return connections_.empty() && names_.empty(); }
  void refused(connection_id from, const std::string& name, std::uint64_t now_ns);
  /// Returns how long the command must wait, or 0 if it may proceed.
  [[nodiscard]] std::uint64_t wait_ns(connection_id from, const std::string& name,
                                      std::uint64_t now_ns);
  /// Removes expired entries, so that only connections and users with a denial in the last
  /// duration_ns are stored.
  void forget(std::uint64_t now_ns);

 private:
  struct limit {
    std::uint64_t until_ns = 0;
    std::uint64_t next_ns = 0;
    std::uint32_t refusals = 0;
  };
  std::unordered_map<connection_id, limit> connections_;
  std::unordered_map<std::string, limit> names_;
};

}  // namespace blixard::actors
