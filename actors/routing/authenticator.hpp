// Who is at the other end of a client's connection, and what of that the door decides itself.
//
//   certificate, token ──► visitor ──► keys, membership: by its role in all tenants, one byte
//                             └──────► all else: goes on with `who`, for the state to judge
//
// A visitor is made anew whenever rights change, so a put pays one comparison. Without TLS only
// programs of this host get in, and they may do everything. Pure: the router brings the tables, the
// time, and waits where it is told to (router_auth.cpp).
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <unordered_map>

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

/// What the door judges by.
struct door_info {
  node_id self;
  bool witness = false;  // it knows no rights, and members serve its clients only where none hold
  bool has_tls = false;
  bool signs_itself = false;  // the cluster has an authority of its own, or is about to
  std::string own_key;        // as net::proof's
  std::shared_ptr<const state::permissions_view> known;  // null: nothing yet
  conf_state conf;

  [[nodiscard]] bool are_permissions_in_force() const noexcept;
};

struct visitor {
  enum class kind : std::uint8_t {
    named,    // by a client's certificate or a token; or a member's certificate
    outside,  // the certificate of a node that is no member: it may ask to join
    invited,  // an invitation: it may ask for a certificate
    unknown,  // a token that is none here
    ended     // a token whose time is over
  };
  std::shared_ptr<const net::proof> shown;  // null: without TLS
  kind is = kind::unknown;
  pb::Role in_all = pb::ROLE_NONE;
  pb::Who who;
  std::string signature;      // `who`, encoded
  bool is_told = false;       // the state hears `who`
  std::int64_t since_ms = 0;  // that this is so
  std::int64_t ends_ms = 0;   // of its token; 0: it has none

  /// It may be new, and this node behind.
  [[nodiscard]] bool is_in_doubt() const noexcept {
    return is == kind::outside || is == kind::unknown;
  }
};

/// Fills in all but `shown` and the address in `who`.
void identify(const door_info& info, std::int64_t now_ms, visitor& v);

/// Why its request goes no further; nothing: it does.
[[nodiscard]] std::optional<error> why_not(const door_info& info, const visitor& v,
                                           const frame& request, state::subject about);

/// The command or query with that pb::Who behind it, if there is one. A command also gets this
/// node's time in place of the client's: when tokens end, and how long a VM stays in the trash,
/// must not be up to a client's clock.
[[nodiscard]] frame_ptr signed_by(std::string_view signature, std::int64_t now_ms,
                                  const frame& request);

/// Commands that the state refuses are in the log all the same. After one, its connection has one
/// command a second let through, for ten seconds; after many, so have all connections of its name.
class slow_lane {
 public:
  static constexpr std::uint64_t lasts_ns = 10'000'000'000;
  static constexpr std::uint64_t between_ns = 1'000'000'000;
  static constexpr std::uint32_t refusals_of_a_name = 50;  // within lasts_ns of each other

  [[nodiscard]] bool empty() const noexcept { return connections_.empty() && names_.empty(); }
  void refused(connection_id from, const std::string& name, std::uint64_t now_ns);
  /// How long the command has to wait; 0: it goes.
  [[nodiscard]] std::uint64_t wait_ns(connection_id from, const std::string& name,
                                      std::uint64_t now_ns);
  /// So there are no more than connections and names that were refused within lasts_ns.
  void forget(std::uint64_t now_ns);

 private:
  struct pace {
    std::uint64_t until_ns = 0;
    std::uint64_t next_ns = 0;
    std::uint32_t refusals = 0;
  };
  std::unordered_map<connection_id, pace> connections_;
  std::unordered_map<std::string, pace> names_;
};

}  // namespace blixard::actors
