// The hosts actor: lets new hosts in, and keeps DIR/tls (runtime/net/tls/tls_directory.hpp) and the
// authorities of the state alike.
//
//   host_certificate ─► clock, invitation ─► dial the host back ─► host_claim ─► sign ─► answer
//   rekey ─► authority_set ─► this node shows its new certificate ─► answer
//   the state has no authority ─► that of DIR/tls, and the first invitation, go into the log
//   the state has a newer one ─► it goes into DIR/tls
//
// A witness has no state: it asks a member for its certificate every few seconds. The actor has a
// thread of its own where the cluster has its own authority, since it syncs files and asks others.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>

#include "actors/links.hpp"
#include "messages/schema/cluster.pb.h"
#include "messages/unique_fd.hpp"
#include "metrics/registry.hpp"
#include "runtime/net/tls/tls_directory.hpp"

namespace blixard::actors {

class host_keeper final : public hosts_actor::base {
 public:
  /// Hosts that are dialled back or whose claims are on their way; more are refused (`overloaded`).
  static constexpr std::size_t newcomers_max = 32;
  /// A host whose clock is further from this node's is refused.
  static constexpr std::int64_t clock_off_max_ms = 10 * 60'000;

  host_keeper(caf::actor_config& config, const links& to, const shared_info& info);

  behavior_type make_behavior() override;

 private:
  struct newcomer {
    origin from;
    pb::HostClaim claim;
    std::string public_key;
    unique_fd dialled;  // none: its claim is on its way
    std::uint64_t until_ns = 0;
  };
  struct rekeying {
    origin from;
    std::string authority;       // as a word has it
    std::uint64_t until_ns = 0;  // 0: it is not applied yet
  };
  using heard_fn = std::function<void(const pb::Answer&)>;

  void asked(const local_query& q);
  void heard(const local_answer& a);
  void tick();

  [[nodiscard]] std::optional<error> take_newcomer(const origin& from, const pb::Query& q);
  void look_at_newcomers(int wait_ms);
  void claim(const newcomer& n);
  void admit(const origin& from, node_id id, const std::string& public_key);

  [[nodiscard]] std::optional<error> rekey(const origin& from);
  void follow_state();
  void propose_own_key(const state::permissions_view& known);
  void propose_invitation();
  void ask_a_member();
  void follow_certificate();

  void propose(pb::Command command, heard_fn then);
  void answer(const origin& to, pb::Answer a);
  void refuse(const origin& to, const error& why);
  void worry(const std::string& why);

  const links& to_;
  const shared_info& info_;
  const bool is_own_;  // the cluster signs its nodes' certificates itself
  const net::tls_directory directory_;
  metrics::counter encodes_;
  request_id last_request_;
  std::map<request_id, heard_fn> proposed_;
  std::map<std::string, newcomer> newcomers_;  // by invitation
  std::optional<rekeying> rekeying_;

  std::string invitation_;  // its secret, while the cluster may not know it
  std::string adopted_;     // state::next_authority, when DIR/tls last got the newest
  std::string shown_;       // the authority that newest-ca.pem has, as a word has it
  std::uint64_t rests_until_ns_ = 0;
  std::uint64_t swept_ns_ = 0;
  std::size_t members_asked_ = 0;
  std::string worry_;  // the last that was logged
};

}  // namespace blixard::actors
