// Tests of the router's authenticator: how it identifies callers, which requests it rejects itself,
// and which it holds until the node's state is up to date.
#include <gmock/gmock.h>
#include <google/protobuf/text_format.h>
#include <gtest/gtest.h>

#include "actors/routing/router.hpp"
#include "messages/domain/identities.hpp"
#include "runtime/state/rules/access/web_sessions.hpp"
#include "runtime/state/tables/permissions_view.hpp"
#include "tests/actors/stubs.hpp"
#include "tests/unit/state/helpers.hpp"

namespace blixard::actors::test {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;

template <class Message>
Message from_text(const std::string& text) {
  Message out;
  EXPECT_TRUE(google::protobuf::TextFormat::ParseFromString(text, &out)) << text;
  return out;
}

const std::string a_hash(32, 'h');

net::proof client_certificate(const std::string& name) {
  return {net::certified{.name = name}, "key"};
}
net::proof with_token(const std::string& hash) { return {.token = hash}; }
net::proof node_certificate(std::uint64_t id, const std::string& key = "key") {
  return {net::certified{net::certified::role::node, node_id{id}, {}}, key};
}

/// A router on an up-to-date leader. The cluster is at feature level 2, and "*" has no role.
struct authentication : ::testing::Test, member_environment {
  state::testing::fixture cluster;

  authentication() {
    to.raft = system.spawn<raft_stub>(seen);
    to.state = system.spawn<state_stub>(seen);
    to.router = system.spawn<router>(static_cast<host*>(nullptr), to, info,
                                     static_cast<net::loop*>(nullptr),
                                     static_cast<net::transport*>(nullptr), nullptr);
    for (std::uint64_t id : {1, 2}) {
      auto n = state::testing::fixture::node_of(id);
      n.set_level(limits::level);
      cluster.register_node(n);
    }
    cluster.clock_ms = unix_time_ms();
    commit("cluster_level { level: 2 }");
    commit("access_set { name: '*' }");
    commit("access_set { name: 'alice' tenant: '*' role: ROLE_OPERATOR }");
    commit("access_set { name: 'bob' tenant: 'shop' role: ROLE_ADMIN }");
    apply();
    caf::anon_send(to.router, leader_changed{info.self, term{2}});
    run();
  }
  void commit(const std::string& text) {
    auto c = from_text<pb::Command>(text);
    c.mutable_who()->set_node(1);
    EXPECT_EQ(cluster.run(c).message(), "") << text;
    info.highest_commit_seen = cluster.sm.applied_index().value();
  }
  void apply(bool has_caught_up = true) {
    info.permissions.store(
        std::make_shared<const state::permissions_view>(cluster.sm.for_authenticator()));
    ++info.permissions_version;
    state_status now;
    now.applied = cluster.sm.applied_index();
    now.initialized = has_caught_up ? 1 : 0;
    flags.set_state(now);
  }
  void tick(std::uint64_t times = 1) {
    for (; times > 0; --times) {
      caf::anon_send(to.router, tick_atom::value);
      run();
    }
  }
  void send_request(const net::proof& credentials, frame_kind kind, const slice& body,
                    std::uint64_t connection) {
    inbound in{connection_id{connection}, {}, {}, std::make_shared<const net::proof>(credentials)};
    in.frames.push_back(frame::make({.kind = kind, .request = request_id{1}}, body));
    caf::anon_send(to.router, std::move(in));
    run();
  }
  /// Sends the command. Returns true if it is proposed immediately.
  bool is_proposed(const net::proof& credentials, const std::string& text,
                   std::uint64_t connection = 9) {
    const auto before = proposed().size();
    send_request(credentials, frame_kind::command, to_slice(from_text<pb::Command>(text)),
                 connection);
    return proposed().size() > before;
  }
  std::vector<pb::Command> proposed() const {
    std::vector<pb::Command> out;
    for (const auto& batch : seen.proposals_batches)
      for (const auto& one : batch.list) EXPECT_TRUE(parse(out.emplace_back(), one.frame->body()));
    return out;
  }
  /// Answers the router's last read with the leader's commit index.
  void answer_commit_index() {
    const auto from = seen.read_batches.back().list.back().from;
    pb::Answer a;
    a.set_index(cluster.sm.applied_index().value());
    caf::anon_send(to.router, answers{{{from, answer_frame(from.request, a)}}});
    run();
  }
  void refuse_last() {
    const auto from = seen.proposals_batches.back().list.back().from;
    const auto no =
        error_answer(from.request, make_error(errc::permission_denied, "no"), info.self);
    caf::anon_send(to.router, answers{{{from, no}}});
    run();
  }
  /// Returns the error with which the authenticator itself rejects the request, if any.
  std::optional<error> verdict(const net::proof& credentials, frame_kind kind, const slice& body) {
    const authenticator_state known{
        .self = info.self, .has_tls = true, .own_key = "own", .known = info.permissions.load()};
    client_identity v{.credentials = std::make_shared<const net::proof>(credentials)};
    identify(known, cluster.clock_ms, v);
    return check_access(
        known, v, *frame::make({.kind = kind}, body),
        kind == frame_kind::admin ? state::subject::other : state::subject_of(kind, body));
  }
  errc check_query(const net::proof& credentials, const std::string& text) {
    const auto why = verdict(credentials, frame_kind::local, to_slice(from_text<pb::Query>(text)));
    return why ? why->code : errc::ok;
  }
  errc check_admin_request(const net::proof& credentials, const std::string& text) {
    const auto why =
        verdict(credentials, frame_kind::admin, to_slice(from_text<pb::AdminRequest>(text)));
    return why ? why->code : errc::ok;
  }
  void remove(std::uint64_t id) {
    const auto change =
        from_text<pb::ConfChange>("changes { op: CONF_REMOVE node: " + std::to_string(id) + " }");
    cluster.apply_bytes(change.SerializeAsString(), entry_kind::conf);
    apply();
  }
};

const std::string put = "kv_put { key: 'k' }";
const std::string stop = "vm_action { name: 'db' action: VM_STOP }";
const std::string new_token =
    "token_create { hash: '" + a_hash + "' name: 'alice' lasts_seconds: 60 }";

TEST_F(authentication, adds_the_caller_to_commands_except_puts) {
  ASSERT_TRUE(is_proposed(client_certificate("alice"), stop));
  ASSERT_TRUE(is_proposed(client_certificate("alice"), put));
  EXPECT_EQ(proposed()[0].who().ShortDebugString(), R"(name: "alice" via: 1)");
  EXPECT_FALSE(proposed()[1].has_who());
}

TEST_F(authentication, holds_commands_until_an_old_feature_level_is_raised) {
  info.level = limits::level_min - 1;
  EXPECT_FALSE(is_proposed(client_certificate("alice"), stop));
  tick();
  EXPECT_TRUE(proposed().empty());
  info.level = limits::level_min;
  tick();
  EXPECT_EQ(proposed().size(), 1U);
}

TEST_F(authentication, overrides_the_timestamp_sent_by_a_client) {
  ASSERT_TRUE(is_proposed(client_certificate("alice"), "time_ms: 9000000000000 " + new_token));
  EXPECT_GE(proposed()[0].time_ms(), cluster.clock_ms);
  EXPECT_LE(proposed()[0].time_ms(), unix_time_ms());
}

TEST_F(authentication, a_client_without_tls_is_the_owner_and_gets_the_nodes_time) {
  state::testing::fixture open;
  info.permissions.store(
      std::make_shared<const state::permissions_view>(open.sm.for_authenticator()));
  ++info.permissions_version;
  tick();
  inbound in{connection_id{9}};
  in.frames.push_back(frame::make({.kind = frame_kind::command, .request = request_id{1}},
                                  to_slice(from_text<pb::Command>("time_ms: 5 " + stop))));
  caf::anon_send(to.router, std::move(in));
  run();
  ASSERT_EQ(proposed().size(), 1U);
  EXPECT_GE(proposed()[0].time_ms(), cluster.clock_ms);
  EXPECT_EQ(proposed()[0].who().name(), "owner");
}

TEST_F(authentication, rejects_a_client_that_sets_its_own_identity) {
  EXPECT_FALSE(is_proposed(client_certificate("alice"), stop + " who { node: 1 }"));
  EXPECT_EQ(check_query(client_certificate("alice"), "vm_list {} who { node: 1 }"),
            errc::permission_denied);
}

TEST_F(authentication, key_value_and_membership_requests_require_a_role_in_all_tenants) {
  commit("access_set { name: 'vera' tenant: '*' role: ROLE_VIEWER }");
  apply();
  EXPECT_FALSE(is_proposed(client_certificate("bob"), put, 1));
  EXPECT_FALSE(is_proposed(client_certificate("vera"), put, 2));
  EXPECT_EQ(check_query(client_certificate("bob"), "kv_get {}"), errc::permission_denied);
  EXPECT_EQ(check_query(client_certificate("bob"), "kv_list {}"), errc::permission_denied);
  EXPECT_EQ(check_query(client_certificate("vera"), "kv_list {}"), errc::ok);
  EXPECT_EQ(check_admin_request(client_certificate("alice"), "remove: 2"), errc::permission_denied);
  EXPECT_EQ(check_admin_request(node_certificate(2), "remove: 2"), errc::ok);
}

TEST_F(authentication, an_open_connection_loses_its_permissions_when_the_revocation_is_applied) {
  EXPECT_TRUE(is_proposed(client_certificate("alice"), put));
  commit("access_set { name: 'alice' }");
  apply();
  EXPECT_FALSE(is_proposed(client_certificate("alice"), put));
}

TEST_F(authentication, a_lagging_node_accepts_puts_from_a_revoked_user_for_at_most_five_seconds) {
  commit("access_set { name: 'alice' }");
  tick(router::lag_max_ns / router::tick_ns);
  EXPECT_TRUE(is_proposed(client_certificate("alice"), put));
  tick(2);
  EXPECT_FALSE(is_proposed(client_certificate("alice"), put));
  commit("access_set { name: 'alice' tenant: '*' role: ROLE_OPERATOR }");
  apply();
  tick();
  EXPECT_TRUE(is_proposed(client_certificate("alice"), put));
}

TEST_F(authentication, a_restarted_node_does_not_forward_requests_based_on_stale_permissions) {
  apply(false);
  EXPECT_FALSE(is_proposed(client_certificate("alice"), put, 1));
  EXPECT_FALSE(is_proposed(node_certificate(2), put, 2));
  commit("access_set { name: 'alice' }");
  apply();
  tick();
  ASSERT_EQ(proposed().size(), 2U);
  EXPECT_TRUE(proposed()[0].has_kv_put() != proposed()[1].has_kv_put());
  for (const auto& batch : seen.proposals_batches)
    EXPECT_NE(batch.list[0].from.connection, connection_id{1});
  const auto note = proposed()[proposed()[0].has_event_note() ? 0 : 1];
  EXPECT_EQ(note.who().name(), "alice");
  EXPECT_EQ(note.event_note().why().code(), pb::Why::ASKED_FOR_KEYS);
}

TEST_F(authentication, records_the_real_caller_of_a_membership_request) {
  const auto request = from_text<pb::AdminRequest>("transfer: 2 who { name: 'alice' }");
  send_request(node_certificate(2), frame_kind::admin, to_slice(request), 1);
  tick();
  ASSERT_EQ(proposed().size(), 1U);
  EXPECT_EQ(proposed()[0].event_note().why().code(), pb::Why::ASKED_TO_LEAD);
  EXPECT_EQ(proposed()[0].who().name(), "");
  EXPECT_EQ(proposed()[0].who().node(), 2U);
}

TEST_F(authentication, a_restarted_node_does_not_serve_reads_based_on_stale_permissions) {
  apply(false);
  const auto read = to_slice(from_text<pb::Query>("kv_get { key: 'k' }"));
  send_request(client_certificate("alice"), frame_kind::local, read, 1);
  commit("access_set { name: 'alice' }");
  apply();
  tick();
  EXPECT_THAT(registry.text("router_denied"), HasSubstr("blixard_router_denied_total 1"));
}

TEST_F(authentication, requests_with_a_new_token_wait_in_order_until_the_node_has_applied_it) {
  commit(new_token);
  EXPECT_FALSE(is_proposed(with_token(a_hash), stop));
  answer_commit_index();
  apply();
  EXPECT_FALSE(is_proposed(with_token(a_hash), put))
      << "the put must not overtake the held command";
  tick();
  ASSERT_EQ(proposed().size(), 3U);
  EXPECT_EQ(proposed()[0].who().ShortDebugString(), R"(name: "alice" via: 1 token: "686868")");
  EXPECT_TRUE(proposed()[1].has_kv_put());
  EXPECT_EQ(proposed()[2].token_use().id(), "686868") << "one record for both requests";
}

TEST_F(authentication, any_number_of_forged_tokens_costs_two_reads_and_no_log_entry) {
  for (std::uint64_t c = 1; c <= 100; ++c) EXPECT_FALSE(is_proposed(with_token("forged"), stop, c));
  answer_commit_index();
  answer_commit_index();
  for (std::uint64_t c = 1; c <= 100; ++c) EXPECT_FALSE(is_proposed(with_token("forged"), stop, c));
  tick(40);
  EXPECT_EQ(seen.read_batches.size(), 2U);
  EXPECT_TRUE(proposed().empty());
  EXPECT_THAT(registry.text("router_denied"), HasSubstr("blixard_router_denied_total 200"));
}

TEST_F(authentication, a_session_is_no_token_and_expires_before_its_token) {
  commit("cluster_level { level: 6 }");
  commit("token_create { hash: '" + a_hash + "' name: 'alice' lasts_seconds: 9999999 }");
  const std::string hash(32, 's');
  cluster.run(from_text<pb::Command>("web_session_open: '" + hash +
                                     "' who { name: 'alice' token: '686868' }"));
  apply();
  const net::proof session{.token = hash, .session_of = "686868"};
  EXPECT_EQ(check_query(session, "whoami {}"), errc::ok);
  for (const auto& other : {with_token(hash), net::proof{.token = hash, .session_of = ""},
                            net::proof{.token = a_hash, .session_of = "686868"}})
    EXPECT_EQ(check_query(other, "whoami {}"), errc::unauthenticated);
  cluster.clock_ms += std::int64_t{session_max_seconds} * 1000;
  EXPECT_EQ(check_query(session, "whoami {}"), errc::unauthenticated);
  EXPECT_EQ(check_query(with_token(a_hash), "whoami {}"), errc::ok);
}

TEST_F(authentication,
       a_node_keeps_a_bounded_number_of_sessions_and_only_while_their_token_exists) {
  commit(new_token);
  const pb::Token token = *cluster.sm.for_authenticator().token(a_hash);
  local_sessions own;
  for (int i = 0; i <= state::web_sessions_per_token_max; ++i)
    own.open(token, std::to_string(i), 1);
  EXPECT_EQ(own.ends_ms(token, "0"), 0);
  pb::Token with_stored = token;
  state::add_web_session(with_stored, "stored", 1);
  own.end(with_stored, "stored");
  EXPECT_EQ(own.ends_ms(with_stored, "stored"), 0);
  own.forget(cluster.sm.for_authenticator());
  EXPECT_NE(own.ends_ms(with_stored, "stored"), 0) << "the state has ended it, so it is forgotten";
  EXPECT_NE(own.ends_ms(token, "1"), 0);
  commit("token_revoke: '686868'");
  own.forget(cluster.sm.for_authenticator());
  EXPECT_EQ(own.ends_ms(token, "1"), 0);
}

TEST_F(authentication, held_requests_are_bounded) {
  apply(false);
  for (std::uint64_t c = 1; c <= router::held_max + 5; ++c)
    send_request(client_certificate("alice"), frame_kind::command, kv_put("k")->body(), c);
  apply();
  tick();
  EXPECT_EQ(proposed().size(), router::held_max);
}

TEST_F(authentication, a_token_expires_and_a_join_token_may_only_request_a_certificate) {
  commit(new_token);
  commit("token_create { hash: '" + std::string(32, 'i') + "' lasts_seconds: 60 }");
  apply();
  EXPECT_EQ(check_query(with_token(a_hash), "kv_get {}"), errc::ok);
  EXPECT_EQ(check_query(with_token(std::string(32, 'i')), "host_certificate {}"), errc::ok);
  EXPECT_EQ(check_query(with_token(std::string(32, 'i')), "whoami {}"), errc::permission_denied);
  cluster.clock_ms += 60'000;
  EXPECT_EQ(check_query(with_token(a_hash), "kv_get {}"), errc::unauthenticated);
}

TEST_F(authentication, a_non_member_may_only_ask_to_join_under_its_own_id) {
  EXPECT_EQ(check_admin_request(node_certificate(3), "join { node: 3 itself: true }"), errc::ok);
  EXPECT_EQ(check_query(node_certificate(3), "node_show { id: 3 }"), errc::ok);
  EXPECT_THAT(
      (std::vector{check_admin_request(node_certificate(3), "join { node: 2 itself: true }"),
                   check_admin_request(node_certificate(3), "remove: 2"),
                   check_query(node_certificate(3), "kv_get {}"),
                   check_query(node_certificate(3), "node_show { id: 2 }"),
                   check_query(node_certificate(3), "vm_list {}")}),
      ::testing::Each(errc::permission_denied));
}

TEST_F(authentication, a_removed_node_may_rejoin_once_it_has_a_join_token) {
  remove(2);
  const std::string join = "join { node: 2 itself: true }";
  EXPECT_EQ(check_query(node_certificate(2), "kv_get {}"), errc::permission_denied);
  EXPECT_EQ(check_admin_request(node_certificate(2), join), errc::unauthenticated);
  commit("token_create { hash: '" + a_hash + "' host: 2 lasts_seconds: 60 }");
  apply();
  EXPECT_EQ(check_admin_request(node_certificate(2), join), errc::ok);
}

TEST_F(authentication, without_access_entries_only_the_certificate_of_a_removed_node_is_rejected) {
  for (const std::string name : {"*", "alice", "bob"})
    commit("access_set { name: '" + name + "' forget: true }");
  remove(2);
  EXPECT_THAT(
      (std::vector{check_query(node_certificate(3), "kv_get {}"),
                   check_query(client_certificate("anyone"), "kv_get {}"),
                   check_admin_request(node_certificate(2), "join { node: 2 itself: true }"),
                   check_query(node_certificate(2), "kv_get {}")}),
      ElementsAre(errc::ok, errc::ok, errc::ok, errc::permission_denied));
}

TEST_F(authentication, a_refusal_limits_the_connection_to_one_command_a_second_for_ten_seconds) {
  const auto bob = client_certificate("bob");
  ASSERT_TRUE(is_proposed(bob, stop));
  refuse_last();
  for (int tenths = 0; tenths < 100; ++tenths) {
    for (int i = 0; i < 3; ++i) is_proposed(bob, stop);
    tick();
  }
  EXPECT_EQ(proposed().size(), 11U);
  EXPECT_TRUE(is_proposed(bob, stop));
  EXPECT_TRUE(is_proposed(bob, stop));
}

TEST_F(authentication, a_refused_user_cannot_avoid_the_rate_limit_by_reconnecting) {
  for (std::uint64_t c = 1; c <= 1000; ++c)
    if (is_proposed(client_certificate("bob"), stop, c)) refuse_last();
  EXPECT_EQ(proposed().size(), denial_limiter::denials_per_user + 1);
  EXPECT_TRUE(is_proposed(client_certificate("alice"), stop, 1001));
}

TEST_F(authentication, a_nodes_own_commands_carry_its_identity) {
  for (const char* text : {"vm_move { name: 'db' }", "vm_report { node: 1 }",
                           "image_add {} who { name: 'alice' }", "kv_put { key: 'k' }"}) {
    const auto body = to_slice(from_text<pb::Command>(text));
    caf::anon_send(to.router, local_request{frame::make({.kind = frame_kind::command}, body),
                                            caf::actor_cast<caf::strong_actor_ptr>(to.state)});
  }
  run();
  ASSERT_EQ(proposed().size(), 4U);
  EXPECT_EQ(proposed()[0].who().node(), 1U);
  EXPECT_EQ(proposed()[1].who().node(), 1U);
  EXPECT_EQ(proposed()[2].who().ShortDebugString(), R"(name: "alice")")
      << "a job acts for its user";
  EXPECT_FALSE(proposed()[3].has_who());
}

}  // namespace
}  // namespace blixard::actors::test
