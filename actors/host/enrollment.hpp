// The enrollment actor admits new nodes, and keeps DIR/tls (runtime/net/tls/tls_directory.hpp) in
// sync with the certificate authorities (CAs) in the replicated state.
//
//   host_certificate ─► check clock and join token ─► connect back ─► host_claim ─► sign ─► answer
//   rekey ─► authority_set ─► this node starts using its new certificate ─► answer
//   the state has no CA ─► propose the CA in DIR/tls and the first join token
//   the state has a newer CA ─► write it to DIR/tls
//
// A witness has no state, so it requests its certificate from a member every few seconds. If the
// cluster has its own CA, the actor runs on its own thread, because it syncs files and makes
// blocking requests to other nodes.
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
#include "runtime/base/os/thread_watch.hpp"
#include "runtime/net/tls/tls_directory.hpp"

namespace blixard::actors {

class enrollment final : public enrollment_actor::base {
 public:
  /// The maximum number of joins in progress (connecting back, or waiting for the claim to be
  /// applied). Further requests are rejected with `overloaded`.
  static constexpr std::size_t pending_joins_max = 32;
  /// A host is rejected if its clock differs from this node's by more than this.
  static constexpr std::int64_t clock_skew_max_ms = 10 * 60'000;

  enrollment(caf::actor_config& config, const links& to, const shared_info& info);

  behavior_type make_behavior() override;
  resume_result resume(caf::execution_unit* unit, std::size_t messages) override {
    const thread_watch watch{"blixard-enroll"};
    return enrollment_actor::base::resume(unit, messages);
  }

 private:
  struct pending_join {
    origin from;
    pb::HostClaim claim;
    std::string public_key;
    unique_fd probe;  // connection back to the host; closed once the claim is proposed
    std::uint64_t until_ns = 0;
  };
  struct pending_rekey {
    origin from;
    std::string authority;       // in the form used in tokens
    std::uint64_t until_ns = 0;  // 0 until the new CA is applied
  };
  using answer_fn = std::function<void(const pb::Answer&)>;

  void on_query(const local_query& q);
  void on_answer(const local_answer& a);
  void tick();

  [[nodiscard]] std::optional<error> begin_join(const origin& from, const pb::Query& q);
  void poll_pending_joins(int wait_ms);
  void claim(const pending_join& n);
  void admit(const origin& from, node_id id, const std::string& public_key);

  [[nodiscard]] std::optional<error> rekey(const origin& from);
  void sync_with_state();
  void propose_own_key(const state::permissions_view& permissions_state);
  void propose_first_join_token();
  void fetch_witness_certificate();
  void track_certificate();

  void propose(pb::Command command, answer_fn then);
  void answer(const origin& to, pb::Answer a);
  void refuse(const origin& to, const error& why);
  void warn_and_back_off(const std::string& why);

  const links& to_;
  const shared_info& info_;
  const bool has_own_ca_;  // the cluster has its own CA and signs its nodes' certificates
  const net::tls_directory directory_;
  metrics::counter encodes_;
  request_id last_request_;
  std::map<request_id, answer_fn> proposed_;
  std::map<std::string, pending_join> pending_joins_;  // by join token id
  std::optional<pending_rekey> pending_rekey_;

  std::string first_join_token_;   // the first join token's secret, until the cluster has stored it
  std::string adopted_authority_;  // state::next_authority() when DIR/tls was last updated
  std::string published_ca_;       // the CA in newest-ca.pem, in the form used in tokens
  std::uint64_t retry_at_ns_ = 0;
  std::uint64_t last_sweep_ns_ = 0;
  std::size_t next_member_ = 0;
  std::string last_warning_;  // the last warning that was logged
};

}  // namespace blixard::actors
