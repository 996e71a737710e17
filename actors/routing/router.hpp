// The router actor: every frame of a node passes here, and goes where its 32 header bytes say.
//
//   socket ─► door ─► admission ─► lanes ─► drain ─► to whom its kind says
//               │         │
//               └─────────┴─► not allowed (authenticator.hpp), overloaded: back to the client
//
//   raft, lease, removed      the raft actor
//   command, query, admin     the raft actor, or the node that leads
//   planned                   the cache actor, or the node that leads
//   local                     the node-state actor, or the node that `target` names
//   lease_grant               the vm actor
//   answer                    who asked here
//
// A node that does not lead passes a client's frame on with its body untouched, under a request id
// of its own, and passes the answer back. While no leader is known requests are held (bounded in
// number, bytes and time) instead of refused, since an election takes a fraction of a second; a
// held request has gone nowhere, so that its refusal is certain. A long answer to a query does not
// travel between nodes: the leader says which state it is to be read from, and node-state here
// makes it, where it can be seen whether the client takes it.
//
// Every request of a client or of an actor of this node is open here until its answer comes or its
// deadline does, whichever is first; then it is answered, once, and its credit comes back. Who
// works on it may hang, or answer too late: that answer finds nobody. So the number of requests
// that a node keeps for its askers is bounded whatever others do. So are the bytes of those that
// came from other processes: a client's are charged while it is open, a peer's while it is held.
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
  /// `io` and `loop` may be null in tests: then nothing is sent and time goes by ticks. `remember`
  /// keeps the members' addresses for the next start of the process. `budget`: of what clients'
  /// requests may hold, the transport's too; null: no bound.
  router(caf::actor_config& config, host* where, const links& to, shared_info& info,
         net::loop* loop, net::transport* io,
         std::function<void(const std::vector<member_address>&)> remember,
         routing::inbound_budget* budget = nullptr);

  behavior_type make_behavior() override;

  static constexpr std::size_t frames_per_drain = 512;
  static constexpr std::size_t held_max = 4096;
  static constexpr std::uint64_t hold_ns = 3'000'000'000;  // longest wait for a leader
  static constexpr std::uint64_t answer_ns = 150'000'000;  // for a tick, and an answer's way back
  static constexpr std::size_t forwarded_max = 16'384;
  /// How long a node that leads no more may take to say what became of a command: one that only
  /// lost an election does so at once, one that hangs never does. Membership changes go through
  /// the next leader, where the one that is asked removes itself.
  static constexpr std::uint64_t last_word_ns = 300'000'000;
  static constexpr std::uint64_t last_word_of_admin_ns = 2'000'000'000;
  static constexpr std::size_t local_max = 16'384;  // requests of this node's own actors
  /// With TLS, a node that has not applied what was committed so long ago serves no clients.
  static constexpr std::uint64_t lag_max_ns = 5'000'000'000;
  static constexpr std::uint64_t tick_ns = 100'000'000;
  /// How long a request without a deadline is waited for.
  static constexpr std::uint64_t timeout_ns = 60'000'000'000;

 private:
  struct arrival {
    connection_id connection;
    node_id peer;
    frame_ptr frame;
    routing::request_ticket ticket;  // of a client's request
    std::uint64_t deadline_ns = 0;   // from when it came, also if it waits in the lanes
    bool is_admitted = false;        // it has `ticket`
  };
  /// A client's connection.
  struct guest : visitor {
    connection_id connection;
    std::uint64_t version = 0;  // door_version_ that it was identified by
    std::size_t waiting = 0;    // of its requests, in at_door_
    std::uint64_t look = 0;     // ahead, after which it is in no doubt; 0: it has asked for none
    std::uint64_t good_ns = 0;  // when it came, or last had something that counts
  };
  struct waiting_at_door {
    arrival what;
    state::subject about;
    std::uint64_t until_ns = 0;
  };
  /// Whose credit it is, and what it is charged with.
  struct client_request {
    connection_id connection;
    request_id request;
    std::size_t bytes = 0;
    bool is_command = false;
  };
  struct local_caller {
    caf::strong_actor_ptr who;  // null: the door, or a note
    request_id request;
  };
  /// A request that another node is working on.
  struct forwarded {
    origin from;
    frame_ptr frame;  // as it came
    node_id via;
    bool changes_state = false;
    std::uint64_t given_up_ns = 0;  // then, unless `via` has answered; 0: not before the deadline
    bool in_doubt = false;          // a client's command that was sent before the leader changed
  };
  struct held {
    origin from;
    frame_ptr frame;
    std::uint64_t until_ns = 0;
    std::size_t charged = 0;
    request_id place;  // in the order in which requests are held
  };
  /// What one drain collected for each receiver: one message each, however many frames.
  struct collected {
    pooled_vector<raft_frames> critical;
    pooled_vector<raft_frames> raft;
    proposals commands;
    reads queries;
  };

  void receive(inbound& in);
  void enter(arrival a, guest* client);
  void queue(priority cls, arrival a);
  void schedule_drain();
  void drain();
  void dispatch(arrival& a, collected& out);
  void dispatch_request(const origin& from, frame_ptr frame, collected& out);
  void hand_on(collected& out);
  void to_leader(const origin& from, frame_ptr frame, collected& out);
  [[nodiscard]] bool leader_is_reachable() const;
  [[nodiscard]] bool is_behind(const origin& from, const frame& f) const;
  /// `place`: that of a request which comes back; 0: behind all.
  void hold(const origin& from, frame_ptr frame, request_id place = {});
  void release_held();
  void forward(const origin& from, const frame_ptr& frame, node_id to);
  void dispatch_again(reroute& r);
  void deliver_answer(node_id from, const frame_ptr& frame);
  /// `leader`: who answered in our place, for a client that can reach it itself.
  void reply(const origin& to, const frame_ptr& answer, node_id leader = {});
  void refuse(const origin& to, const error& why);
  void tell(const local_caller& caller, const frame_ptr& answer);
  void send_to_peers(const to_peers& out);
  void send_to_peer(node_id to, net::channel c, const frame_ptr& f, std::uint64_t key);
  void start_local(local_request& request);
  void set_leader(const leader_changed& change);
  void doubt_commands();
  void settle(const forwarded& f);
  /// Takes out what `is_meant(forwarded&)` is true for.
  template <class P>
  std::vector<forwarded> take_forwarded(P is_meant);
  void leave_former_leader();
  void give_up_former_leader();
  void set_members(const members_changed& change);
  void closed(const connection_closed& c);
  void tick();
  void expire();
  [[nodiscard]] std::uint64_t held_until(std::uint64_t deadline_ns) const noexcept;
  [[nodiscard]] static error no_leader(frame_kind asked);
  [[nodiscard]] static error make_overloaded(std::uint32_t retry_after_ms);
  [[nodiscard]] bool admit(arrival& a, priority cls);
  [[nodiscard]] bool charge(routing::inbound_use use, std::size_t bytes) noexcept;
  void give_back(routing::inbound_use use, std::size_t bytes) noexcept;
  [[nodiscard]] std::uint64_t deadline_of(const frame_header& h) const noexcept;
  void publish_links();
  [[nodiscard]] origin origin_of(const arrival& a) const;
  [[nodiscard]] std::uint64_t now() const noexcept;

  // --- router_keys.cpp
  void begin_with_keys();
  void note_keys_of_state();
  void follow_keys(const routing::peer_keys::updates& changed);
  /// Takes out what does not count, of a peer with a certificate. False: its connection does not.
  [[nodiscard]] bool sift(inbound& in);
  [[nodiscard]] bool is_about_a_key(const inbound& in, const frame& f);
  void doubt_by_configuration();
  void watch_keys();

  // --- router_audit.cpp
  [[nodiscard]] frame_ptr signed_admin(const pb::Who* who, frame_ptr f);
  void note_denial(const visitor& v, const frame& f, state::subject about);
  void leave_note(const pb::Event& note);
  void take_note(const frame& offered);
  void propose_note();
  void note_answered(const frame& answer);

  // --- router_auth.cpp
  [[nodiscard]] bool is_from_member(const arrival& a);
  void follow_permissions();
  [[nodiscard]] guest& guest_of(const inbound& in);
  guest& up_to_date(guest& g);
  void enter_from_client(guest& g, arrival a);
  [[nodiscard]] std::optional<error> why_not_proposed(const frame& f, state::subject about) const;
  [[nodiscard]] bool has_to_wait(guest& g, frame_kind kind);
  void let_in(guest& g, arrival a, state::subject about);
  [[nodiscard]] std::optional<error> why_not_now(guest& g, const frame& f, state::subject about);
  void turn_away(const arrival& a, const error& why);
  void note_refusal(connection_id of);
  [[nodiscard]] frame_ptr signed_by_this_node(frame_ptr f);
  void look_ahead();
  void looked_ahead(const frame& answer);
  void open_door();
  void watch_door();

  const links& to_;
  shared_info& info_;
  net::loop* loop_;
  net::transport* io_;
  std::function<void(const std::vector<member_address>&)> remember_;
  routing::lanes<arrival> lanes_;
  routing::admission admission_;
  routing::inbound_budget* budget_;
  routing::open_requests<client_request> clients_;  // one credit each
  routing::open_requests<local_caller> local_;
  std::uint64_t ticks_ = 0;
  bool drain_scheduled_ = false;
  bool stopping_ = false;
  node_id leader_;
  request_id last_forward_;  // begins at random: answers to a former life must find nothing
  // One element per forwarded request: its memory is used again.
  std::unordered_map<request_id, forwarded, std::hash<request_id>, std::equal_to<>,
                     pooled_allocator<std::pair<const request_id, forwarded>>>
      forwarded_;
  std::unordered_map<connection_id, std::size_t> in_doubt_;  // how many of its commands are
  std::deque<held> held_;                                    // in order of `place`
  bool held_may_go_ = false;  // some of it, as soon as the leader is reachable
  std::unordered_map<node_id, std::string> members_;
  std::unordered_set<node_id> removed_;                  // of these: no members any more
  std::unordered_map<node_id, connection_id> heard_on_;  // where a peer's frames came in last
  routing::peer_keys keys_;
  request_id key_question_;  // of all questions about nodes; no forwarded request has it
  door_info door_;
  std::uint64_t permissions_version_ = 0;  // shared_info', that door_ has
  std::uint64_t door_version_ = 1;         // counts up with each change of door_
  std::unordered_map<connection_id, guest> guests_;
  std::deque<waiting_at_door> at_door_;  // at most held_max, in the order in which they came
  std::uint64_t looks_begun_ = 0;        // one more than looks_done_ while one is under way
  std::uint64_t looks_done_ = 0;
  std::optional<log_index> look_index_;  // what that one has found committed
  bool has_caught_up_ = false;           // once, since the start
  log_index owed_;                       // what was committed at owed_ns_
  std::uint64_t owed_ns_ = 0;
  bool lags_ = false;
  slow_lane slow_;
  audit_notes notes_;
  bool notes_have_room_ = true;
  std::vector<metrics::registry::binding> bindings_;
  metrics::counter forwarded_count_;
  metrics::counter overloaded_count_;
  metrics::counter invalid_count_;
  metrics::counter denied_count_;
};

}  // namespace blixard::actors
