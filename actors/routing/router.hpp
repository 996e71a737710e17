// The router actor. Every frame that a node receives passes through it and is routed by its 32-byte
// header.
//
//   socket ─► authenticator ─► admission ─► lanes ─► drain ─► destination, by frame kind
//                  │               │
//                  └───────────────┴─► error: denied (authenticator.hpp) or overloaded
//
//   frame kind                destination
//   raft, lease, removed      the Raft actor
//   command, query, admin     the Raft actor, or the leader
//   planned                   the cache actor, or the leader
//   local                     the node-state actor, or the node in `target`
//   lease_grant               the VM actor
//   answer                    the caller on this node
//
// A batch of puts or gets is one request, with one permission check and one answer. It takes a
// credit for each of its operations (messages/key_batches.hpp).
//
// A follower forwards a client's frame to the leader with the body untouched and a new request id,
// and passes the answer back. While no leader is known, requests are held instead of rejected,
// because an election takes a fraction of a second. Held requests are limited in number, bytes and
// time. A held request has not been sent anywhere, so if it is rejected, it certainly had no
// effect.
//
// Long answers to queries do not travel between nodes. The leader returns only the index to read
// from, and the follower's node-state actor builds the answer, because only the follower can see
// whether the client is accepting data.
//
// Every request from a client or a local actor stays open until its answer arrives or its deadline
// passes. It is then answered exactly once, and its credit is returned; a late answer is dropped.
// The number of open requests is therefore bounded even if other actors or nodes hang. The bytes of
// requests from other processes are bounded too: a client's request is charged while it is open,
// and a peer's request while it is held.
#pragma once

#include <deque>
#include <functional>
#include <optional>
#include <unordered_map>
#include <unordered_set>
#include <vector>

#include "actors/hosted.hpp"
#include "actors/links.hpp"
#include "actors/routing/audit.hpp"
#include "actors/routing/authenticator.hpp"
#include "metrics/registry.hpp"
#include "runtime/net/routing/admission.hpp"
#include "runtime/net/routing/inbound_budget.hpp"
#include "runtime/net/routing/lanes.hpp"
#include "runtime/net/routing/open_requests.hpp"
#include "runtime/net/routing/peer_keys.hpp"
#include "runtime/net/transport/transport.hpp"

namespace blixard::actors {

class router final : public hosted<router_actor::base> {
 public:
  /// `io` and `loop` may be null in tests; then nothing is sent, and ticks advance the time.
  /// `save_members` saves the members' addresses for the next start. `budget` limits the memory
  /// held by client requests and is shared with the transport; null means unlimited.
  router(caf::actor_config& config, host* where, const links& to, shared_info& info,
         net::loop* loop, net::transport* io,
         std::function<void(const std::vector<member_address>&)> save_members,
         routing::inbound_budget* budget = nullptr);

  behavior_type make_behavior() override;

  static constexpr std::size_t frames_per_drain = 512;
  static constexpr std::size_t held_max = 4096;
  static constexpr std::uint64_t hold_ns = 3'000'000'000;  // longest wait for a leader
  /// reserved for one tick and for sending the answer
  static constexpr std::uint64_t answer_ns = 150'000'000;
  static constexpr std::size_t forwarded_max = 16'384;
  /// How long to wait for a former leader to report the outcome of a forwarded command. A node that
  /// merely lost an election reports immediately, and a hung node never does. Membership changes
  /// get longer, because a leader that removes itself completes the change through its successor.
  static constexpr std::uint64_t former_leader_wait_ns = 300'000'000;
  static constexpr std::uint64_t former_leader_admin_wait_ns = 2'000'000'000;
  static constexpr std::size_t local_max = 16'384;  // open requests from local actors
  /// With TLS, a node stops serving clients if it has not applied entries that were committed this
  /// long ago.
  static constexpr std::uint64_t lag_max_ns = 5'000'000'000;
  static constexpr std::uint64_t tick_ns = 100'000'000;
  /// The timeout for a request that has no deadline.
  static constexpr std::uint64_t timeout_ns = 60'000'000'000;

 private:
  struct received_frame {
    connection_id connection;
    node_id peer;
    frame_ptr frame;
    routing::request_ticket ticket;  // set for a client's request
    std::uint64_t deadline_ns = 0;   // counted from arrival, including time in the lanes
    bool is_admitted = false;        // `ticket` is valid
    std::uint16_t batch_size = 0;    // as in `origin`

    [[nodiscard]] std::uint32_t operations() const noexcept {
      return batch_size == 0 ? 1 : batch_size;
    }
  };
  /// A client connection and its identity.
  struct client_session : client_identity {
    connection_id connection;
    std::uint64_t version = 0;  // auth_version_ when it was last identified
    std::size_t waiting = 0;    // number of its requests in auth_queue_
    // the read barrier that settles its identity; 0 if it has not needed one
    std::uint64_t barrier = 0;
    std::uint64_t last_valid_ns = 0;  // when it connected or last had valid credentials
  };
  struct queued_for_auth {
    received_frame what;
    state::subject about;
    std::uint64_t until_ns = 0;
  };
  /// An open client request: the connection whose credit it uses, and the bytes charged for it.
  struct client_request {
    connection_id connection;
    request_id request;
    std::size_t bytes = 0;
    std::uint32_t operations = 1;
    bool is_command = false;
  };
  struct local_caller {
    caf::strong_actor_ptr who;  // null for a read barrier or an audit note
    request_id request;
  };
  /// A request that was forwarded to another node.
  struct forwarded {
    origin from;
    frame_ptr frame;  // as it was received
    node_id via;
    bool changes_state = false;
    std::uint64_t wait_until_ns = 0;  // when to stop waiting for `via`; 0 means at the deadline
    bool in_doubt = false;  // a client's command that was forwarded before the leader changed
  };
  struct held {
    origin from;
    frame_ptr frame;
    std::uint64_t until_ns = 0;
    std::size_t charged = 0;
    request_id sequence;  // sort key that preserves the order of requests
  };
  /// The frames that one drain collected, so that each receiver gets one message per batch.
  struct dispatch_batch {
    pooled_vector<raft_frames> critical;
    pooled_vector<raft_frames> raft;
    proposals commands;
    reads queries;
  };

  void receive(inbound& in);
  void handle_frame(received_frame a, client_session* client);
  void queue(priority cls, received_frame a);
  void schedule_drain();
  void drain();
  void dispatch(received_frame& a, dispatch_batch& out);
  void dispatch_request(const origin& from, frame_ptr frame, dispatch_batch& out);
  void send_collected(dispatch_batch& out);
  void route_to_leader(const origin& from, frame_ptr frame, dispatch_batch& out);
  [[nodiscard]] bool leader_is_reachable() const;
  [[nodiscard]] bool must_wait_for_earlier_command(const origin& from, const frame& f) const;
  /// Queues a request until a leader is reachable. `sequence` is the original position of a request
  /// that is held again; 0 appends the request.
  void hold(const origin& from, frame_ptr frame, request_id sequence = {});
  void release_held();
  void forward(const origin& from, const frame_ptr& frame, node_id to);
  void dispatch_again(reroute& r);
  void deliver_answer(node_id from, const frame_ptr& frame);
  /// `leader` is the node that produced the answer, so that the client can connect to it directly.
  void reply(const origin& to, const frame_ptr& answer, node_id leader = {});
  void refuse(const origin& to, const error& why);
  void reply_local(const local_caller& caller, const frame_ptr& answer);
  void send_to_peers(const to_peers& out);
  void send_to_peer(node_id to, net::channel c, const frame_ptr& f, std::uint64_t key);
  void start_local(local_request& request);
  void set_leader(const leader_changed& change);
  void mark_commands_in_doubt();
  void resolve_in_doubt(const forwarded& f);
  /// Removes and returns the forwarded requests for which `predicate(forwarded&)` is true.
  template <class P>
  std::vector<forwarded> take_forwarded(P predicate);
  void redirect_from_former_leader();
  void expire_former_leader_requests();
  void set_members(const members_changed& change);
  void on_connection_closed(const connection_closed& c);
  void tick();
  void expire();
  [[nodiscard]] std::uint64_t held_until(std::uint64_t deadline_ns) const noexcept;
  [[nodiscard]] static error no_leader(frame_kind asked);
  [[nodiscard]] static error make_overloaded(std::uint32_t retry_after_ms);
  [[nodiscard]] bool admit(received_frame& a, priority cls);
  [[nodiscard]] bool charge(routing::inbound_use use, std::size_t bytes) noexcept;
  void give_back(routing::inbound_use use, std::size_t bytes) noexcept;
  [[nodiscard]] std::uint64_t deadline_of(const frame_header& h) const noexcept;
  void publish_links();
  [[nodiscard]] origin origin_of(const received_frame& a) const;
  [[nodiscard]] std::uint64_t now() const noexcept;

  // --- router_keys.cpp
  void load_peer_keys();
  void update_keys_from_state();
  void apply_key_changes(const routing::peer_keys::updates& changed);
  /// Removes the frames that a peer with a certificate is not allowed to send. Returns false if the
  /// whole connection is rejected.
  [[nodiscard]] bool filter_peer_frames(inbound& in);
  [[nodiscard]] bool handle_key_frame(const inbound& in, const frame& f);
  void check_keys_against_configuration();
  void tick_keys();

  // --- router_audit.cpp
  [[nodiscard]] frame_ptr admin_with_identity(const pb::Who& who, frame_ptr f);
  void note_denial(const client_identity& v, const frame& f, state::subject about);
  void record_note(const pb::Event& note);
  void note_token_use(client_identity& v, std::int64_t now_ms);
  void receive_note(const frame& offered);
  void propose_note();
  void note_answered(const frame& answer);

  // --- router_sessions.cpp
  void change_local_session(const client_identity& v, received_frame a);
  [[nodiscard]] std::optional<error> sign_out(const client_identity& v, const pb::Token& token);

  // --- router_auth.cpp
  [[nodiscard]] bool is_from_member(const received_frame& a);
  void refresh_permissions();
  [[nodiscard]] client_session& session_of(const inbound& in);
  client_session& refresh_session(client_session& session);
  void handle_client_frame(client_session& session, received_frame a);
  [[nodiscard]] std::optional<error> check_proposal(const frame& f, state::subject about) const;
  [[nodiscard]] bool needs_higher_level(const frame& f) const;
  [[nodiscard]] static error not_caught_up();
  [[nodiscard]] bool has_to_wait(client_session& session, const frame& f);
  void accept_request(client_session& session, received_frame a, state::subject about);
  [[nodiscard]] std::optional<error> authorize(client_session& session, const frame& f,
                                               state::subject about);
  void reject_request(const received_frame& a, const error& why);
  void record_denied_command(connection_id of);
  [[nodiscard]] frame_ptr with_node_identity(frame_ptr f);
  void begin_read_barrier();
  void on_read_barrier(const frame& answer);
  void process_auth_queue();
  void tick_auth();

  const links& to_;
  shared_info& info_;
  net::loop* loop_;
  net::transport* io_;
  std::function<void(const std::vector<member_address>&)> save_members_;
  routing::lanes<received_frame> lanes_;
  routing::admission admission_;
  routing::inbound_budget* budget_;
  routing::open_requests<client_request> clients_;  // each holds its credits
  routing::open_requests<local_caller> local_;
  std::uint64_t ticks_ = 0;
  bool drain_scheduled_ = false;
  bool stopping_ = false;
  node_id leader_;
  /// Starts at a random value, so that answers addressed to a previous incarnation match nothing.
  request_id last_forward_;
  // Uses a pooled allocator, because each forwarded request needs one element.
  std::unordered_map<request_id, forwarded, std::hash<request_id>, std::equal_to<>,
                     pooled_allocator<std::pair<const request_id, forwarded>>>
      forwarded_;
  std::unordered_map<connection_id, std::size_t> in_doubt_;  // commands in doubt, per connection
  std::deque<held> held_;                                    // sorted by `sequence`
  bool can_release_held_ = false;  // some held requests can be sent once the leader is reachable
  std::unordered_map<node_id, std::string> members_;
  std::unordered_set<node_id> removed_;  // removed nodes: of members_, or this one
  /// the connection on which each peer last sent frames
  std::unordered_map<node_id, connection_id> last_connection_;
  routing::peer_keys keys_;
  request_id key_query_id_;  // request id of all key queries; never used for a forwarded request
  authenticator_state auth_;
  /// shared_info::permissions_version when auth_ was updated
  std::uint64_t permissions_version_ = 0;
  std::uint64_t auth_version_ = 1;  // incremented whenever auth_ changes
  std::unordered_map<connection_id, client_session> sessions_;
  std::deque<queued_for_auth> auth_queue_;  // at most held_max, in order of arrival
  std::uint64_t barriers_begun_ = 0;  // barriers_done_ + 1 while a read barrier is in progress
  std::uint64_t barriers_done_ = 0;
  std::optional<log_index> barrier_index_;  // the commit index that the current barrier returned
  bool has_caught_up_ = false;              // at least once since the process started
  log_index lag_index_;                     // the commit index at lag_since_ns_
  std::uint64_t lag_since_ns_ = 0;
  bool is_lagging_ = false;
  denial_limiter limiter_;
  audit_notes notes_;
  bool notes_have_space_ = true;
  std::vector<metrics::registry::binding> bindings_;
  metrics::counter forwarded_count_;
  metrics::counter overloaded_count_;
  metrics::counter invalid_count_;
  metrics::counter denied_count_;
};

}  // namespace blixard::actors
