// Tests the client's connection handling: which requests fail over to another node, which fail and
// with what error, and when a request is certain not to have been sent.
#include "runtime/client/client.hpp"

#include <array>
#include <functional>
#include <optional>
#include <thread>

#include "runtime/cli/shell/driver.hpp"
#include "tests/unit/client/fake_node.hpp"

namespace blixard::client {
namespace {

using test::fake_node;

struct outcome_of_call {
  int calls = 0;
  std::optional<error> failed;
  pb::Answer answer;
};

class client_test : public testing::Test {
 protected:
  client& make(std::vector<endpoint> addresses, std::size_t lanes = 1,
               std::uint32_t connect_ms = 1000) {
    client_ = std::make_unique<client>(
        options{std::move(addresses), lanes, connect_ms, limits::frame_max_bytes});
    return *client_;
  }

  call_id submit(outcome_of_call& to, std::uint32_t timeout_ms = 10'000,
                 const std::string& body = "x", std::size_t lane = 0,
                 frame_kind kind = frame_kind::command) {
    return client_->submit(
        {kind, slice::copy_of(body), {}, timeout_ms}, lane, [&to](const reply& r) {
          ++to.calls;
          if (!r)
            to.failed = r.error();
          else
            EXPECT_TRUE(to.answer.ParseFromArray(r->data(), static_cast<int>(r->size())));
        });
  }

  /// Polls the client and the nodes until `done` returns true. Fails the test after ten seconds.
  void until(const std::function<bool()>& done, std::vector<fake_node*> nodes) {
    const auto deadline = shell::system_clock().mono_ms + 10'000;
    while (!done()) {
      ASSERT_LT(shell::system_clock().mono_ms, deadline) << "timed out waiting for the condition";
      for (auto* n : nodes) n->turn();
      client_->poll(1);
    }
  }

  /// Connects `lane` to `node` by making one request, then clears the node's recorded requests.
  void connect_to(fake_node& node, std::size_t lane = 0) {
    outcome_of_call call;
    submit(call, 10'000, "x", lane);
    until([&] { return !node.requests.empty(); }, {&node});
    node.answer(node.requests[0], {});
    until([&] { return call.calls == 1; }, {&node});
    node.requests.clear();
  }

  /// Connects lane 1 to `leader` and lane 0 to `follower`, whose answer names the leader.
  void connect_to(fake_node& follower, fake_node& leader) {
    make({follower.where(), leader.where()}, 2);
    connect_to(leader, 1);
    follower.leader = 2;
    connect_to(follower);
  }

  std::unique_ptr<client> client_;
};

endpoint closed_endpoint() {
  fake_node gone;
  return gone.where();  // the port is closed on return, so connections are refused
}

TEST_F(client_test, answers_are_matched_to_requests_in_any_order) {
  fake_node node(7);
  make({node.where()});
  std::vector<outcome_of_call> calls(20);
  for (auto& c : calls) submit(c);
  until([&] { return node.requests.size() == calls.size(); }, {&node});
  EXPECT_EQ(client_->connected_node(), node_id{7});
  EXPECT_EQ(client_->outstanding(), 20u);
  for (std::size_t i = calls.size(); i-- > 0;) {
    pb::Answer a;
    a.set_index(100 + i);
    node.answer(node.requests[i], a);
  }
  until([&] { return client_->outstanding() == 0; }, {&node});
  for (std::size_t i = 0; i < calls.size(); ++i) {
    EXPECT_EQ(calls[i].calls, 1);
    EXPECT_EQ(calls[i].answer.index(), 100 + i);
  }
}

TEST_F(client_test, the_node_receives_the_body_and_the_deadline) {
  fake_node node;
  make({node.where()});
  outcome_of_call call;
  submit(call, 9'000, "the body");
  until([&] { return !node.requests.empty(); }, {&node});
  const auto& received = node.requests[0];
  EXPECT_EQ(received.body, "the body");
  EXPECT_EQ(received.header.kind, frame_kind::command);
  EXPECT_LE(received.header.deadline_ms, 9'000u);
  EXPECT_GT(received.header.deadline_ms, 0u);
}

TEST_F(client_test, the_next_address_is_tried_when_a_node_is_gone) {
  fake_node node(2);
  make({closed_endpoint(), closed_endpoint(), node.where()});
  outcome_of_call call;
  submit(call);
  until([&] { return !node.requests.empty(); }, {&node});
  node.answer(node.requests[0], {});
  until([&] { return call.calls == 1; }, {&node});
  EXPECT_FALSE(call.failed);
}

TEST_F(client_test, a_request_is_certainly_unsent_if_no_node_is_reachable) {
  make({closed_endpoint(), closed_endpoint()});
  outcome_of_call call;
  submit(call);
  until([&] { return call.calls == 1; }, {});
  EXPECT_EQ(call.failed->code, errc::unavailable);
  EXPECT_EQ(outcome_of(call.failed->code), outcome::fail);
  EXPECT_NE(call.failed->message.find("refused"), std::string::npos) << call.failed->message;
}

TEST_F(client_test, a_node_that_does_not_accept_the_hello_is_skipped) {
  fake_node silent;
  silent.mute = true;
  fake_node refusing;
  refusing.refuse_with = "it is stopping";
  fake_node good(3);
  make({silent.where(), refusing.where(), good.where()}, 1, 50);
  outcome_of_call call;
  submit(call);
  until([&] { return !good.requests.empty(); }, {&silent, &refusing, &good});
  EXPECT_EQ(client_->connected_node(), node_id{3});
}

TEST_F(client_test, a_refusal_is_reported_when_no_other_node_is_left) {
  fake_node refusing;
  refusing.refuse_with = "it is stopping";
  make({refusing.where()});
  outcome_of_call call;
  submit(call);
  until([&] { return call.calls == 1; }, {&refusing});
  EXPECT_EQ(call.failed->code, errc::unavailable);
  EXPECT_NE(call.failed->message.find("it is stopping"), std::string::npos);
  EXPECT_EQ(client_->connected_node(), node_id{});
  EXPECT_EQ(client_->last_greeting().node, node_id{1})
      << "the hello of the refusing node is recorded";
}

TEST_F(client_test, once_sent_a_lost_connection_leaves_the_outcome_unknown) {
  fake_node node;
  fake_node other;
  make({node.where(), other.where()});
  outcome_of_call call;
  submit(call);
  until([&] { return !node.requests.empty(); }, {&node, &other});
  node.drop_connections();
  until([&] { return call.calls == 1; }, {&node, &other});
  EXPECT_EQ(call.failed->code, errc::connection_lost);
  EXPECT_EQ(outcome_of(call.failed->code), outcome::info);
  EXPECT_TRUE(other.requests.empty()) << "the request must not be retried implicitly";
}

TEST_F(client_test, the_next_request_goes_to_the_next_node) {
  fake_node node(1);
  fake_node other(2);
  make({node.where(), other.where()});
  outcome_of_call first;
  submit(first);
  until([&] { return !node.requests.empty(); }, {&node, &other});
  node.drop_connections();
  node.stop_listening();
  until([&] { return first.calls == 1; }, {&node, &other});
  outcome_of_call second;
  submit(second);
  until([&] { return !other.requests.empty(); }, {&other});
  other.answer(other.requests[0], {});
  until([&] { return second.calls == 1; }, {&other});
  EXPECT_FALSE(second.failed);
}

TEST_F(client_test, unsent_requests_fail_over_to_the_next_node) {
  fake_node node(1);
  fake_node other(2);
  make({node.where(), other.where()});
  outcome_of_call first;
  submit(first);
  until([&] { return !node.requests.empty(); }, {&node, &other});
  node.answer(node.requests[0], {});
  until([&] { return first.calls == 1; }, {&node});
  node.drop_connections();
  outcome_of_call second;
  submit(second);  // before the client has noticed the closed connection
  until([&] { return !other.requests.empty(); }, {&node, &other});
  other.answer(other.requests[0], {});
  until([&] { return second.calls == 1; }, {&other});
  EXPECT_FALSE(second.failed);
}

TEST_F(client_test, no_answer_in_time_is_a_timeout_with_unknown_outcome) {
  fake_node node;
  make({node.where()});
  connect_to(node);  // a request that times out while connecting fails with another error
  outcome_of_call call;
  submit(call, 60);
  until([&] { return call.calls == 1 && !node.requests.empty(); }, {&node});
  EXPECT_EQ(call.failed->code, errc::timeout);
  ASSERT_EQ(node.requests.size(), 1u);
  node.answer(node.requests[0], {});  // too late: the callback must not run again
  outcome_of_call next;
  submit(next);
  until([&] { return node.requests.size() == 2; }, {&node});
  node.answer(node.requests[1], {});
  until([&] { return next.calls == 1; }, {&node});
  EXPECT_EQ(call.calls, 1);
}

TEST_F(client_test, with_one_address_a_node_that_hangs_keeps_its_connection) {
  fake_node node;
  make({node.where()});
  connect_to(node);
  outcome_of_call call;
  submit(call, 60);
  until([&] { return call.calls == 1; }, {&node});
  outcome_of_call next;
  submit(next);
  until([&] { return node.requests.size() == 2; }, {&node});
  EXPECT_EQ(node.connections_seen, 1u);
}

TEST_F(client_test, new_requests_go_to_the_next_node_after_a_silent_node_times_out) {
  fake_node hung(1);
  fake_node other(2);
  make({hung.where(), other.where()});
  connect_to(hung);
  outcome_of_call call;
  submit(call, 60);
  until([&] { return call.calls == 1; }, {&hung, &other});
  EXPECT_EQ(call.failed->code, errc::timeout);
  outcome_of_call next;
  submit(next);
  until([&] { return other.requests.size() == 1; }, {&hung, &other});
  other.answer(other.requests[0], {});
  until([&] { return next.calls == 1 && hung.connections_ended == 1; }, {&hung, &other});
  EXPECT_FALSE(next.failed);
  EXPECT_EQ(client_->connected_node(), node_id{2});
  EXPECT_EQ(hung.requests.size(), 1u) << "the hung node must get no new requests";
  EXPECT_EQ(other.requests.size(), 1u) << "the timed-out request must not be retried implicitly";
}

TEST_F(client_test, a_silent_node_blocks_neither_commands_nor_reads_once_another_node_leads) {
  fake_node hung(1);
  fake_node other(2);
  make({hung.where(), other.where()});
  connect_to(hung);
  hung.hangs = true;
  outcome_of_call write;
  outcome_of_call read;
  outcome_of_call stale;
  submit(write);
  submit(read, 10'000, "read", 0, frame_kind::query);
  submit(stale, 10'000, "stale", 0, frame_kind::local);
  for (const std::uint64_t leader : {0, 1, 2}) {  // a slow election
    until([&] { return !other.requests.empty(); }, {&hung, &other});
    EXPECT_TRUE(other.requests[0].query().has_cluster_status());
    EXPECT_EQ(write.calls, 0);
    pb::Answer status;
    status.mutable_status()->set_leader(leader);
    other.answer(other.requests[0], status);
    other.requests.clear();
  }
  until([&] { return write.calls == 1 && !other.requests.empty(); }, {&hung, &other});
  EXPECT_EQ(write.failed->code, errc::leadership_lost);
  EXPECT_EQ(other.requests[0].body, "read");
  other.answer(other.requests[0], {});
  until([&] { return read.calls == 1; }, {&hung, &other});
  EXPECT_FALSE(read.failed);
  EXPECT_EQ(client_->outstanding(), 1u);
  hung.answer(hung.requests[2], {});
  until([&] { return stale.calls == 1 && hung.connections_ended == 1; }, {&hung, &other});
  EXPECT_FALSE(stale.failed) << "a local read stays on its original connection";
}

TEST_F(client_test, a_node_that_answers_pings_is_waited_for) {
  fake_node slow(1);
  fake_node other(2);
  make({slow.where(), other.where()});
  connect_to(slow);
  outcome_of_call call;
  submit(call, 1500);
  until([&] { return call.calls == 1; }, {&slow, &other});
  EXPECT_EQ(call.failed->code, errc::timeout);
  EXPECT_EQ(other.connections_seen, 0u);
}

TEST_F(client_test, ordered_requests_do_not_overtake_each_other_on_another_connection) {
  fake_node hung(1);
  fake_node other(2);
  make({hung.where(), other.where()});
  connect_to(hung);
  hung.hangs = true;
  std::vector<std::string> failed;
  const auto put = [&](const std::string& what) {
    client_->submit({frame_kind::command, slice::copy_of(what), {}, 10'000, true},
                    [&failed, what](const reply& r) {
                      if (!r) failed.push_back(what);
                    });
  };
  put("first");
  until([&] { return !other.requests.empty(); }, {&hung, &other});  // the leader query
  put("second");
  until([&] { return hung.requests.size() == 2; }, {&hung, &other});
  pb::Answer status;
  status.mutable_status()->set_leader(2);
  other.answer(other.requests[0], status);
  until([&] { return failed.size() == 2; }, {&hung, &other});
  put("third");
  until([&] { return other.requests.size() == 2; }, {&hung, &other});
  EXPECT_EQ(other.requests[1].body, "third");
}

TEST_F(client_test, an_abandoned_connection_stays_open_for_its_outstanding_requests) {
  fake_node hung(1);
  fake_node other(2);
  make({hung.where(), other.where()});
  connect_to(hung);
  outcome_of_call late;
  outcome_of_call long_running;
  outcome_of_call cancelled;
  submit(late, 60);
  submit(long_running);
  const auto id = submit(cancelled);
  until([&] { return late.calls == 1; }, {&hung, &other});
  outcome_of_call next;
  submit(next);
  until([&] { return other.requests.size() == 1; }, {&hung, &other});
  client_->cancel(id);
  for (const auto& r : hung.requests) hung.answer(r, {});  // the node recovers
  until([&] { return long_running.calls == 1 && hung.connections_ended == 1; }, {&hung, &other});
  EXPECT_FALSE(long_running.failed);
  EXPECT_EQ(late.calls, 1);
  EXPECT_EQ(cancelled.calls, 0);
  outcome_of_call last;
  submit(last);
  until([&] { return other.requests.size() == 2; }, {&hung, &other});
  EXPECT_EQ(other.connections_seen, 1u) << "the client does not switch back to the recovered node";
}

TEST_F(client_test, an_abandoned_connection_may_break_and_be_reopened) {
  fake_node first(1);
  fake_node second(2);
  make({first.where(), second.where()});
  connect_to(first);
  for (int round = 0; round < 4; ++round) {
    auto& hung = round % 2 == 0 ? first : second;
    auto& other = round % 2 == 0 ? second : first;
    outcome_of_call late;
    outcome_of_call long_running;
    const auto before = other.requests.size();
    submit(late, 60);
    submit(long_running);
    until([&] { return late.calls == 1; }, {&hung, &other});
    outcome_of_call next;
    submit(next, 10'000);
    until([&] { return other.requests.size() == before + 1; }, {&hung, &other});
    hung.drop_connections();
    until([&] { return long_running.calls == 1; }, {&hung, &other});
    EXPECT_EQ(long_running.failed->code, errc::connection_lost);
    EXPECT_EQ(next.calls, 0);
    other.answer(other.requests.back(), {});
    until([&] { return next.calls == 1; }, {&hung, &other});
    EXPECT_FALSE(next.failed);
  }
}

TEST_F(client_test, one_late_answer_does_not_cause_a_failover_from_a_responsive_node) {
  fake_node node(1);
  fake_node other(2);
  make({node.where(), other.where()});
  connect_to(node);
  outcome_of_call slow;
  outcome_of_call quick;
  submit(slow, 1000);
  submit(quick);
  until([&] { return node.requests.size() == 2; }, {&node, &other});
  node.answer(node.requests[1], {});
  until([&] { return slow.calls == 1; }, {&node, &other});
  EXPECT_EQ(quick.calls, 1);
  outcome_of_call next;
  submit(next);
  until([&] { return node.requests.size() == 3; }, {&node, &other});
  EXPECT_EQ(other.connections_seen, 0u);
}

TEST_F(client_test, the_hung_node_is_tried_again_if_no_other_is_reachable) {
  fake_node node(1);
  make({node.where(), closed_endpoint(), closed_endpoint()});
  connect_to(node);
  outcome_of_call call;
  submit(call, 60);
  until([&] { return call.calls == 1; }, {&node});
  outcome_of_call next;
  submit(next);
  until([&] { return node.requests.size() == 2; }, {&node});
  node.answer(node.requests[1], {});
  until([&] { return next.calls == 1; }, {&node});
  EXPECT_FALSE(next.failed);
}

TEST_F(client_test, a_request_is_certainly_unsent_if_connecting_times_out) {
  fake_node silent;
  silent.mute = true;
  make({silent.where()}, 1, 60'000);
  outcome_of_call call;
  submit(call, 50);
  until([&] { return call.calls == 1; }, {&silent});
  EXPECT_EQ(call.failed->code, errc::unavailable);
}

TEST_F(client_test, a_node_that_is_slow_to_answer_the_hello_gets_the_full_request_timeout) {
  for (const bool alone : {true, false}) {
    fake_node slow;  // never polled, but the kernel accepts the connection
    make(alone ? std::vector{slow.where()} : std::vector{closed_endpoint(), slow.where()}, 1, 5);
    outcome_of_call call;
    submit(call);
    const auto begin = shell::system_clock().mono_ms;
    until([&] { return shell::system_clock().mono_ms > begin + 50; }, {});
    EXPECT_EQ(call.calls, 0) << "the request failed before its timeout";
    until([&] { return !slow.requests.empty(); }, {&slow});
    if (alone) {
      EXPECT_EQ(slow.connections_seen, 1u);
    }
  }
}

TEST_F(client_test, a_node_that_hangs_leaves_time_for_the_next) {
  fake_node silent;
  silent.mute = true;
  fake_node good(3);
  make({silent.where(), good.where()}, 1, 60'000);
  outcome_of_call call;
  submit(call, 2'000);
  until([&] { return !good.requests.empty(); }, {&silent, &good});
  EXPECT_EQ(call.calls, 0);
}

TEST_F(client_test, a_cancelled_request_is_never_called_back) {
  fake_node node;
  make({node.where()});
  outcome_of_call dropped;
  outcome_of_call kept;
  const auto id = submit(dropped);
  submit(kept);
  until([&] { return node.requests.size() == 2; }, {&node});
  client_->cancel(id);
  for (const auto& r : node.requests) node.answer(r, {});
  until([&] { return kept.calls == 1; }, {&node});
  EXPECT_EQ(dropped.calls, 0);
  EXPECT_EQ(client_->outstanding(), 0u);
}

TEST_F(client_test, garbage_and_oversized_frames_end_the_connection) {
  auto oversized = encode({.kind = frame_kind::answer,
                           .cls = priority::normal,
                           .flags = 0,
                           .length = 0xFFFFFFFF,
                           .deadline_ms = 0,
                           .request = request_id{1},
                           .target = {}});
  const std::vector<std::string> bad{
      std::string(64, 'x'),
      std::string(reinterpret_cast<const char*>(oversized.data()), oversized.size())};
  for (const auto& bytes : bad) {
    fake_node node;
    make({node.where()});
    outcome_of_call call;
    submit(call);
    until([&] { return !node.requests.empty(); }, {&node});
    node.send_raw(bytes);
    until([&] { return call.calls == 1; }, {&node});
    EXPECT_EQ(call.failed->code, errc::connection_lost);
  }
}

TEST_F(client_test, large_answers_and_large_requests_arrive_intact) {
  fake_node node;
  make({node.where()});
  const std::string large(3 << 20, 'v');
  outcome_of_call call;
  submit(call, 10'000, large);
  until([&] { return !node.requests.empty(); }, {&node});
  EXPECT_EQ(node.requests[0].body, large);
  pb::Answer a;
  a.mutable_kv()->set_value(large);
  // The answer is larger than the socket buffers, so the client must read while it is being
  // written.
  std::thread writer([&] { node.answer(node.requests[0], a); });
  until([&] { return call.calls == 1; }, {});
  writer.join();
  EXPECT_EQ(call.answer.kv().value(), large);
}

TEST_F(client_test, lanes_spread_over_the_addresses) {
  fake_node a(1);
  fake_node b(2);
  make({a.where(), b.where()}, 4);
  std::vector<outcome_of_call> calls(4);
  for (std::size_t i = 0; i < 4; ++i) submit(calls[i], 10'000, "x", i);
  until([&] { return a.requests.size() == 2 && b.requests.size() == 2; }, {&a, &b});
  EXPECT_EQ(a.connections_seen, 2u);
  EXPECT_EQ(b.connections_seen, 2u);
}

TEST_F(client_test, commands_go_directly_to_the_leader_once_an_answer_has_named_it) {
  fake_node follower(1);
  fake_node leader(2);
  connect_to(follower, leader);
  outcome_of_call command;
  outcome_of_call stale_read;
  submit(command);
  submit(stale_read, 10'000, "x", 0, frame_kind::local);
  until([&] { return leader.requests.size() + follower.requests.size() == 2; },
        {&follower, &leader});
  ASSERT_EQ(leader.requests.size(), 1u);
  EXPECT_EQ(leader.requests[0].header.kind, frame_kind::command);
  leader.answer(leader.requests[0], {});
  until([&] { return command.calls == 1; }, {&follower, &leader});
  EXPECT_FALSE(command.failed);
}

TEST_F(client_test, an_idle_lane_connects_to_the_named_leader) {
  fake_node follower(1);
  fake_node leader(2);
  make({follower.where(), leader.where()}, 2);
  follower.leader = 2;
  connect_to(follower);
  until([&] { return leader.connections_seen == 1; }, {&follower, &leader});
}

TEST_F(client_test, requests_return_to_their_own_lane_when_the_leader_is_unreachable) {
  fake_node follower(1);
  fake_node leader(2);
  connect_to(follower, leader);
  leader.drop_connections();
  leader.stop_listening();
  outcome_of_call unsent;  // submitted before the client notices the closed connection
  submit(unsent);
  until([&] { return follower.requests.size() == 1; }, {&follower});
  follower.answer(follower.requests[0], {});
  until([&] { return unsent.calls == 1; }, {&follower});
  EXPECT_FALSE(unsent.failed);
}

TEST_F(client_test, requests_refused_by_a_stopping_node_are_retried_on_the_next) {
  fake_node stops(1);
  fake_node next(2);
  make({stops.where(), next.where()});
  pb::Answer refusal;
  refusal.set_error(static_cast<std::uint32_t>(errc::unavailable));
  std::array<outcome_of_call, 2> calls;
  for (auto& call : calls) submit(call);
  until([&] { return stops.requests.size() == 2; }, {&stops, &next});
  for (const auto& r : stops.requests) stops.answer(r, refusal);
  until([&] { return next.requests.size() == 2; }, {&stops, &next});
  EXPECT_EQ(calls[0].calls + calls[1].calls, 0);
  for (const auto& r : next.requests) next.answer(r, {});
  until([&] { return calls[0].calls + calls[1].calls == 2; }, {&stops, &next});
  EXPECT_EQ(calls[0].answer.error() + calls[1].answer.error(), 0U);
}

TEST_F(client_test, a_request_refused_by_all_nodes_is_retried_and_finally_fails) {
  fake_node one(1);
  fake_node two(2);
  make({one.where(), two.where()});
  pb::Answer refusal;
  refusal.set_error(static_cast<std::uint32_t>(errc::unavailable));
  std::array<outcome_of_call, 2> calls;
  std::size_t answered = 0;
  const auto refuse_all = [&](std::size_t but) {
    for (auto* node : {&one, &two})
      for (const auto& r : std::exchange(node->requests, {}))
        node->answer(r, answered++ == but ? pb::Answer{} : refusal);
  };
  submit(calls[0]);
  until([&] { return refuse_all(2), calls[0].calls == 1; }, {&one, &two});
  EXPECT_EQ(calls[0].answer.error(), 0U) << "the second round reached a node that answers";
  answered = 0;
  submit(calls[1]);
  until([&] { return refuse_all(1'000), calls[1].calls == 1; }, {&one, &two});
  EXPECT_EQ(calls[1].answer.error(), refusal.error());
  EXPECT_GT(answered, 4U);
  EXPECT_LT(answered, 100U);
}

TEST_F(client_test, a_callback_may_submit_and_cancel) {
  fake_node node;
  make({node.where()});
  outcome_of_call second;
  outcome_of_call third;
  const auto victim = submit(third);
  int first_calls = 0;
  client_->submit({frame_kind::command, slice::copy_of("1"), {}, 10'000}, [&](const reply&) {
    ++first_calls;
    client_->cancel(victim);
    for (int i = 0; i < 1000; ++i) submit(second);
  });
  until([&] { return node.requests.size() == 2; }, {&node});
  node.answer(node.requests[1], {});
  until([&] { return node.requests.size() == 1002; }, {&node});
  for (const auto& r : node.requests) node.answer(r, {});
  until([&] { return client_->outstanding() == 0; }, {&node});
  EXPECT_EQ(first_calls, 1);
  EXPECT_EQ(second.calls, 1000);
  EXPECT_EQ(third.calls, 0);
}

}  // namespace
}  // namespace blixard::client
