// Tests of the router: where it sends each frame, and what happens if the destination is
// unavailable.
#include "actors/routing/router.hpp"

#include <gtest/gtest.h>

#include <cstring>

#include "messages/domain/levels.hpp"
#include "tests/actors/stubs.hpp"

namespace blixard::actors::test {
namespace {

class caller final : public caf::event_based_actor {
 public:
  caller(caf::actor_config& c, std::vector<local_answer>* out)
      : caf::event_based_actor(c), out_(out) {}
  caf::behavior make_behavior() override {
    return {[this](const local_answer& a) { out_->push_back(a); }};
  }

 private:
  std::vector<local_answer>* out_;
};

struct routed : member_environment {
  routing::inbound_budget budget{64 * limits::MiB};
  std::vector<local_answer> got;
  caf::actor me;

  routed() {
    to.raft = system.spawn<raft_stub>(seen);
    to.state = system.spawn<state_stub>(seen);
    to.router = system.spawn<router>(static_cast<host*>(nullptr), to, info,
                                     static_cast<net::loop*>(nullptr),
                                     static_cast<net::transport*>(nullptr), nullptr, &budget);
    me = system.spawn<caller>(&got);
  }
  ~routed() { caf::anon_send_exit(me, caf::exit_reason::user_shutdown); }
  void ask(const frame_ptr& f) {
    caf::anon_send(to.router, local_request{f, caf::actor_cast<caf::strong_actor_ptr>(me)});
    run();
  }
  void client_asks(std::size_t n, std::uint32_t deadline_ms = 1000) {
    inbound in{connection_id{9}, node_id{}, {}};
    for (std::size_t i = 0; i < n; ++i) {
      auto h = kv_put("a")->header();
      h.deadline_ms = deadline_ms;
      h.request = request_id{i + 1};
      in.frames.push_back(kv_put("a")->with_header(h));
    }
    caf::anon_send(to.router, std::move(in));
    run();
  }
  /// Sends `n` commands of `bytes` bytes each, from a client or from node `peer`.
  void ask_with(std::size_t n, std::size_t bytes, connection_id by, node_id peer = {}) {
    inbound in{by, peer, {}};
    for (std::size_t i = 0; i < n; ++i) {
      frame_header h = kv_put("a")->header();
      h.deadline_ms = 1000;
      h.request = request_id{i + 1};
      in.frames.push_back(frame::make(h, command_of(bytes)));
    }
    caf::anon_send(to.router, std::move(in));
    run();
  }
  std::uint64_t charged(routing::inbound_use use) const { return budget.bytes(use).get(); }
  std::size_t proposed() const {
    std::size_t n = 0;
    for (const auto& p : seen.proposals_batches) n += p.list.size();
    return n;
  }
  void tick(std::uint64_t n) {
    for (; n > 0; --n) {
      caf::anon_send(to.router, tick_atom::value);
      run();
    }
  }
  void lead() {
    caf::anon_send(to.router, leader_changed{info.self, term{2}});
    run();
  }
};

TEST(router, commands_wait_for_a_leader_and_are_then_proposed_in_one_batch) {
  routed r;
  r.ask(kv_put("a", request_id{1}));
  r.ask(kv_put("b", request_id{2}));
  EXPECT_TRUE(r.seen.proposals_batches.empty());
  EXPECT_TRUE(r.got.empty());
  r.lead();
  ASSERT_EQ(r.seen.proposals_batches.size(), 1u);
  EXPECT_EQ(r.seen.proposals_batches.front().list.size(), 2u);
}

TEST(router, an_answer_reaches_its_caller_with_the_callers_request_id) {
  routed r;
  r.lead();
  r.ask(kv_put("a", request_id{77}));
  const auto from = r.seen.proposals_batches.front().list.front().from;
  caf::anon_send(
      r.to.router,
      answers{{{from, error_answer(from.request, make_error(errc::conflict, "x"), node_id{1})}}});
  r.run();
  ASSERT_EQ(r.got.size(), 1u);
  EXPECT_EQ(r.got.front().request, request_id{77});
  EXPECT_EQ(answer_in(r.got.front().frame).error(), static_cast<std::uint32_t>(errc::conflict));
}

TEST(router, a_stopping_node_refuses_new_requests) {
  routed r;
  r.lead();
  caf::anon_send(r.to.router, stop_atom::value);
  r.ask(kv_put("a", request_id{5}));
  ASSERT_EQ(r.got.size(), 1u);
  EXPECT_EQ(answer_in(r.got.front().frame).error(), static_cast<std::uint32_t>(errc::unavailable));
  EXPECT_TRUE(r.seen.proposals_batches.empty());
}

TEST(router, a_removed_node_does_not_let_requests_wait_for_a_leader) {
  routed r;
  r.ask(kv_put("a", request_id{5}));
  r.tick(1);
  ASSERT_TRUE(r.got.empty());
  caf::anon_send(r.to.router, members_changed{{{r.info.self, "127.0.0.1:1", true}}});
  r.tick(1);
  ASSERT_EQ(r.got.size(), 1u);
  EXPECT_EQ(answer_in(r.got.front().frame).error(), static_cast<std::uint32_t>(errc::unavailable));
}

TEST(router, held_requests_over_the_limit_are_refused_as_overloaded) {
  routed r;
  for (std::uint64_t i = 0; i < router::held_max + 3; ++i) r.ask(kv_put("a", request_id{i + 1}));
  EXPECT_EQ(r.got.size(), 3u);
  EXPECT_EQ(answer_in(r.got.front().frame).error(), static_cast<std::uint32_t>(errc::overloaded));
}

TEST(router, client_requests_share_one_byte_limit_across_connections) {
  using routing::inbound_use;
  routed r;
  for (std::uint64_t c = 1; c <= 4; ++c) r.ask_with(20, limits::MiB, connection_id{c});
  EXPECT_EQ(r.charged(inbound_use::requests), 63 * (limits::MiB + frame_header_bytes));
  EXPECT_EQ(r.budget.refused(inbound_use::requests).get(), 17u);
  // The held requests are proposed, and stay charged until they are answered or expire.
  r.lead();
  EXPECT_EQ(r.proposed(), 63u);
  EXPECT_GT(r.charged(inbound_use::requests), 0u);
  r.tick(11);
  EXPECT_EQ(r.charged(inbound_use::requests), 0u);
  r.ask_with(1, limits::MiB, connection_id{5});
  EXPECT_EQ(r.proposed(), 64u) << "refused requests must not use up credits";
}

TEST(router, node_only_commands_are_accepted_only_from_members) {
  routed r;
  r.lead();
  pb::Command down;
  down.mutable_node_down()->set_node(2);
  const auto sent_by = [&](node_id peer) {
    caf::anon_send(
        r.to.router,
        inbound{
            connection_id{1}, peer, {frame::make({.kind = frame_kind::command}, to_slice(down))}});
    r.run();
    return r.proposed();
  };
  EXPECT_EQ(sent_by({}), 0u);
  EXPECT_EQ(sent_by(node_id{3}), 1u);
  const auto members = [&](bool removed) {
    caf::anon_send(r.to.router, members_changed{{{node_id{3}, "127.0.0.1:3", removed}}});
  };
  members(true);
  EXPECT_EQ(sent_by(node_id{3}), 1u) << "the node was removed, although its lease has not expired";
  members(false);
  EXPECT_EQ(sent_by(node_id{3}), 2u) << "the node has rejoined";
}

TEST(router, answering_or_closing_the_connection_releases_the_bytes) {
  using routing::inbound_use;
  routed r;
  r.lead();
  r.ask_with(3, 1000, connection_id{1});
  r.ask_with(2, 1000, connection_id{2});
  answers one;
  const auto& first = r.seen.proposals_batches.front().list.front();
  for (int i = 0; i < 2; ++i)  // the second answer matches no request
    one.list.push_back({first.from, error_answer(first.from.request,
                                                 make_error(errc::conflict, "x"), node_id{1})});
  caf::anon_send(r.to.router, std::move(one));
  r.run();
  EXPECT_EQ(r.charged(inbound_use::requests), 4 * (1000 + frame_header_bytes));
  caf::anon_send(r.to.router, connection_closed{connection_id{1}, node_id{}});
  r.run();
  EXPECT_EQ(r.charged(inbound_use::requests), 2 * (1000 + frame_header_bytes));
}

TEST(router, forwarded_requests_that_wait_for_a_leader_have_a_byte_limit) {
  using routing::inbound_use;
  routed r;
  r.ask_with(80, limits::MiB, connection_id{1}, node_id{2});
  EXPECT_EQ(r.charged(inbound_use::held), 63 * (limits::MiB + frame_header_bytes));
  r.lead();
  EXPECT_EQ(r.proposed(), 63u);
  EXPECT_EQ(r.charged(inbound_use::held), 0u);
  r.ask_with(80, limits::MiB, connection_id{1}, node_id{2});
  EXPECT_EQ(r.proposed(), 143u) << "nothing is held while there is a leader";
}

TEST(router, held_requests_release_their_bytes_when_they_expire) {
  routed r;
  r.ask_with(5, 1000, connection_id{1}, node_id{2});
  r.ask_with(5, 1000, connection_id{2});
  r.tick(11);
  EXPECT_EQ(r.charged(routing::inbound_use::held), 0u);
  EXPECT_EQ(r.charged(routing::inbound_use::requests), 0u);
}

TEST(router, a_small_held_request_is_copied_out_of_its_receive_buffer) {
  routed r;
  auto chunk = buffer::make(limits::MiB);
  std::memcpy(chunk->data(), command_of(100).data(), 100);
  frame_header h = kv_put("a")->header();
  h.deadline_ms = 1000;
  inbound in{connection_id{1}, node_id{}, {}};
  in.frames.push_back(frame::make(h, slice{chunk, chunk->data(), 100}));
  caf::anon_send(r.to.router, std::move(in));
  r.run();
  EXPECT_TRUE(chunk->unique());
  r.lead();
  EXPECT_EQ(r.proposed(), 1u);
}

TEST(router, a_local_request_times_out_at_its_deadline_and_is_answered_once) {
  routed r;
  r.lead();
  r.ask(kv_put("a", request_id{5}));  // has a deadline of one second; the Raft stub never answers
  r.tick(9);
  EXPECT_TRUE(r.got.empty());
  r.tick(2);
  ASSERT_EQ(r.got.size(), 1u);
  EXPECT_EQ(r.got.front().request, request_id{5});
  EXPECT_EQ(answer_in(r.got.front().frame).error(), static_cast<std::uint32_t>(errc::timeout));
  const auto from = r.seen.proposals_batches.front().list.front().from;
  caf::anon_send(
      r.to.router,
      answers{{{from, error_answer(from.request, make_error(errc::conflict, "x"), node_id{1})}}});
  r.run();
  EXPECT_EQ(r.got.size(), 1u) << "the answer came too late";
}

TEST(router, a_clients_credit_is_returned_at_the_deadline_of_the_request) {
  routed r;
  r.lead();
  for (std::size_t round = 1; round <= 3; ++round) {
    r.client_asks(limits::client_outstanding_max);
    EXPECT_EQ(r.proposed(), round * limits::client_outstanding_max);
    r.client_asks(1);
    EXPECT_EQ(r.proposed(), round * limits::client_outstanding_max)
        << "the client has no credits left";
    r.tick(11);
  }
  // Late answers to the first round must not return the credits of newer requests.
  r.client_asks(limits::client_outstanding_max);
  answers late;
  for (const auto& p : r.seen.proposals_batches.front().list)
    late.list.push_back(
        {p.from, error_answer(p.from.request, make_error(errc::conflict, "x"), node_id{1})});
  caf::anon_send(r.to.router, std::move(late));
  r.run();
  r.client_asks(1);
  EXPECT_EQ(r.proposed(), 4 * limits::client_outstanding_max);
}

TEST(router, a_request_without_a_deadline_returns_its_credit_after_the_default_timeout) {
  routed r;
  r.lead();
  r.client_asks(limits::client_outstanding_max, 0);
  r.tick(router::timeout_ns / router::tick_ns - 1);
  r.client_asks(1);
  EXPECT_EQ(r.proposed(), limits::client_outstanding_max);
  r.tick(2);
  r.client_asks(1);
  EXPECT_EQ(r.proposed(), limits::client_outstanding_max + 1);
}

TEST(router, a_batch_takes_a_credit_for_each_of_its_puts) {
  routed r;
  r.info.level = limits::level;
  r.lead();
  const auto accepts_batch_of = [&r](std::size_t puts) {
    pb::Command c;
    for (; puts > 0; --puts) c.mutable_kv_puts()->add_puts()->set_key("k");
    const auto before = r.proposed();
    inbound in{connection_id{9}, node_id{}, {}};
    in.frames.push_back(
        frame::make({.kind = frame_kind::command, .deadline_ms = 1000}, to_slice(c)));
    caf::anon_send(r.to.router, std::move(in));
    r.run();
    return r.proposed() > before;
  };
  EXPECT_FALSE(accepts_batch_of(limits::client_outstanding_max + 1));
  EXPECT_TRUE(accepts_batch_of(limits::client_outstanding_max - 2));
  EXPECT_FALSE(accepts_batch_of(3));
  EXPECT_TRUE(accepts_batch_of(2));
  const auto from = r.seen.proposals_batches.back().list.front().from;
  caf::anon_send(r.to.router, answers{{{from, answer_frame(from.request, pb::Answer{})}}});
  EXPECT_FALSE(accepts_batch_of(3));
  EXPECT_TRUE(accepts_batch_of(2));
  r.tick(11);
  EXPECT_TRUE(accepts_batch_of(limits::client_outstanding_max));
  r.tick(11);
  r.info.level = key_batches_level - 1;
  EXPECT_FALSE(accepts_batch_of(2));
}

TEST(router, closing_a_connection_resets_its_credits) {
  routed r;
  r.lead();
  r.client_asks(limits::client_outstanding_max);
  caf::anon_send(r.to.router, connection_closed{connection_id{9}, node_id{}});
  r.client_asks(limits::client_outstanding_max);
  r.tick(11);  // credits of the closed connection must not be returned twice
  r.client_asks(limits::client_outstanding_max + 5);
  EXPECT_EQ(r.proposed(), 3 * limits::client_outstanding_max);
}

TEST(router, a_vote_overtakes_earlier_frames_of_the_same_read) {
  routed r;
  r.lead();
  inbound in{connection_id{1}, node_id{2}, {}};
  for (int i = 0; i < 300; ++i)
    in.frames.push_back(frame::make({.kind = frame_kind::raft, .cls = priority::low}, slice{}));
  in.frames.push_back(kv_put("a"));
  in.frames.push_back(frame::make({.kind = frame_kind::raft, .cls = priority::critical}, slice{}));
  caf::anon_send(r.to.router, std::move(in));
  r.run();
  ASSERT_FALSE(r.seen.raft_order.empty());
  EXPECT_EQ(r.seen.raft_order.front(), "critical");
}

}  // namespace
}  // namespace blixard::actors::test
