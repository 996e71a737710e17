// Tests of the node-state actor: when a read is evaluated, and when it has to wait.
#include "actors/node_state/node_state.hpp"

#include <gtest/gtest.h>

#include "tests/actors/stubs.hpp"

namespace blixard::actors::test {
namespace {

constexpr connection_id greedy{1}, modest{2};

/// A state with the keys `small` (1 byte) and `large` (1 MiB). Clients in `do_not_read` act as if
/// they had stopped reading their answers.
struct stateful : member_environment {
  std::vector<caller> do_not_read;

  stateful() {
    to.router = system.spawn<router_stub>(seen);
    to.raft = system.spawn<raft_stub>(seen);
    state::machine machine;
    for (const auto& [key, size] : {std::pair{"small", std::size_t{1}}, {"large", limits::MiB}})
      machine.apply(entry{term{1}, machine.applied_index().next(), entry_kind::normal,
                          kv_put(key, std::string(size, 'v'), request_id{1})->body()});
    to.state = system.spawn<node_state>(
        static_cast<host*>(nullptr), to, info, std::move(machine),
        std::make_shared<const pb::Node>(), static_cast<net::loop*>(nullptr),
        [this](const caller& who) { return std::ranges::count(do_not_read, who) == 0; });
    run();
    end_turn();
  }
  void end_turn() {
    caf::anon_send(to.state, tick_atom::value);
    run();
  }
  /// Runs turns until `n` reads of the client are answered. The number of turns varies, because a
  /// turn also has a time limit.
  void end_turns_until(const origin& who, std::size_t n) {
    for (int i = 0; i < 1000 && answered_to(who) < n; ++i) end_turn();
    EXPECT_EQ(answered_to(who), n);
  }
  /// Returns a read of `key`, as sent by a client or forwarded by a peer.
  static read_request get(const std::string& key, const origin& from) {
    pb::Query q;
    q.mutable_kv_get()->set_key(key);
    return {from, frame::make({.kind = frame_kind::query, .target = from.peer}, to_slice(q))};
  }
  static origin client(connection_id c, std::uint64_t deadline_ns = 0) {
    return {.where = origin::kind::connection, .connection = c, .deadline_ns = deadline_ns};
  }
  /// Delivers `n` reads with a confirmed read index, in one message.
  void ask(const std::string& key, std::size_t n, const origin& from, std::uint64_t index = 2) {
    ready_reads r{log_index{index}, {}};
    for (; n > 0; --n) r.list.push_back(get(key, from));
    caf::anon_send(to.state, std::move(r));
    run();
  }
  std::size_t answered_to(const origin& who) {
    return static_cast<std::size_t>(std::ranges::count_if(seen.answers, [&](const answered& a) {
      return a.to.connection == who.connection && a.to.peer == who.peer &&
             answer_in(a.frame).has_kv();
    }));
  }
};

TEST(node_state, a_turn_answers_a_bounded_amount_and_the_rest_follows) {
  stateful s;
  s.ask("large", 5, s.client(greedy));
  EXPECT_EQ(s.answered_to(s.client(greedy)), 1u);
  for (std::size_t turn = 2; turn <= 5; ++turn) {
    s.end_turn();
    EXPECT_EQ(s.answered_to(s.client(greedy)), turn);
  }
}

TEST(node_state, small_reads_do_not_wait_for_another_clients_large_reads) {
  stateful s;
  s.ask("large", 9, s.client(greedy));
  s.end_turn();
  s.ask("small", 20, s.client(modest));
  s.end_turns_until(s.client(modest), 20);
  EXPECT_LT(s.answered_to(s.client(greedy)), 9u);
}

TEST(node_state, a_list_is_built_by_a_worker_from_one_consistent_state) {
  stateful s;
  committed batch;
  for (std::uint64_t i = 3; i <= 9; ++i)
    batch.entries.push_back(
        {term{1}, log_index{i}, entry_kind::normal,
         kv_put("k" + std::to_string(i), std::string(limits::MiB, 'v'), request_id{1})->body()});
  caf::anon_send(s.to.state, std::move(batch));
  pb::Query all;
  all.mutable_kv_list();
  const auto question = frame::make({.kind = frame_kind::query}, to_slice(all));
  caf::anon_send(s.to.state, ready_reads{log_index{9}, {{s.client(greedy), question}}});
  s.run();
  ASSERT_EQ(s.seen.answers.size(), 1u);
  std::string bytes;
  for (const auto& chunk : s.seen.answers[0].frame->pieces()) bytes += chunk.text();
  pb::Answer list;
  ASSERT_TRUE(list.ParseFromString(bytes));
  EXPECT_EQ(list.index(), 9u);
  EXPECT_TRUE(list.kv_items().truncated());
  EXPECT_EQ(list.kv_items().next(), list.kv_items().items().rbegin()->key());
}

TEST(node_state, a_list_of_a_state_that_was_replaced_is_rerouted) {
  stateful s;
  pb::Query all;
  all.mutable_kv_list();
  const auto question = frame::make({.kind = frame_kind::query}, to_slice(all));
  auto turns = std::make_shared<list_workers>();
  turns->in_progress = 1;
  turns->cancelled = true;
  list_read read{.asked = {s.client(greedy), question}, .list = state::machine{}.list(all)};
  s.system.spawn<list_worker>(s.to, turns, std::make_shared<list_read>(std::move(read)));
  s.run();
  ASSERT_EQ(s.seen.reroutes.size(), 1u);
  EXPECT_EQ(s.seen.reroutes.front().frame, question);
  EXPECT_EQ(turns->in_progress, 0u);
}

TEST(node_state, no_answers_are_built_for_a_client_that_does_not_read) {
  stateful s;
  const origin peer{.where = origin::kind::peer, .peer = node_id{3}};
  s.do_not_read = {{node_id{}, greedy}, {node_id{3}, connection_id{}}};
  s.ask("small", 3, s.client(greedy));
  s.ask("small", 3, peer);
  s.ask("small", 3, s.client(modest));
  s.ask("small", 3, {.where = origin::kind::local});
  s.end_turns_until(s.client(modest), 3);
  s.end_turns_until({.where = origin::kind::local}, 3);
  EXPECT_EQ(s.answered_to(s.client(greedy)) + s.answered_to(peer), 0u);
  s.do_not_read.clear();
  s.end_turns_until(s.client(greedy), 3);
  s.end_turns_until(peer, 3);
}

TEST(node_state, waiting_reads_are_bounded_and_expired_ones_are_dropped) {
  stateful s;
  s.do_not_read = {{node_id{}, greedy}};
  s.ask("small", limits::reads_max + 2, s.client(greedy, 1));  // their deadline has passed
  ASSERT_EQ(s.seen.answers.size(), 2u);
  EXPECT_EQ(answer_in(s.seen.answers[0].frame).error(),
            static_cast<std::uint32_t>(errc::overloaded));
  s.end_turn();
  s.ask("small", 1, s.client(greedy));
  s.do_not_read.clear();
  s.end_turns_until(s.client(greedy), 1);
}

TEST(node_state, a_large_answer_is_left_to_the_peer_that_forwarded_the_read) {
  stateful s;
  const origin peer{.where = origin::kind::peer, .peer = node_id{3}};
  s.ask("large", 1, peer);
  ASSERT_EQ(s.seen.answers.size(), 1u);
  const auto& reply = s.seen.answers.front().frame;
  EXPECT_EQ(reply->header().target, node_id{3});
  EXPECT_EQ(answer_in(reply).index(), 2u);
  EXPECT_LT(reply->wire_size(), 100u);
  s.ask("small", 1, peer);
  s.end_turns_until(peer, 1);
}

TEST(node_state, a_read_waits_until_its_index_is_applied) {
  stateful s;
  s.ask("new", 1, s.client(modest), 3);
  EXPECT_TRUE(s.seen.answers.empty());
  committed batch;
  batch.entries.push_back(
      {term{1}, log_index{3}, entry_kind::normal, kv_put("new", request_id{1})->body()});
  caf::anon_send(s.to.state, std::move(batch));
  s.run();
  s.end_turns_until(s.client(modest), 1);
}

TEST(node_state, a_read_is_rerouted_to_the_leader_if_its_index_is_not_applied_in_time) {
  stateful s;
  s.flags.set_raft({.leader = node_id{2}});
  s.ask("new", 1, s.client(modest), 3);
  for (int i = 0; i < 3; ++i) s.end_turn();
  ASSERT_EQ(s.seen.reroutes.size(), 1u);
  EXPECT_EQ(s.seen.reroutes.front().target, node_id{2});
  EXPECT_EQ(s.seen.reroutes.front().from.connection, modest);
}

}  // namespace
}  // namespace blixard::actors::test
