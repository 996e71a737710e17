// Tests of the Raft actor: which messages, writes and answers it sends, and when.
#include <set>

#include "runtime/consensus/member/lease_codec.hpp"
#include "runtime/state/core/inventory.hpp"
#include "tests/actors/raft_node.hpp"

namespace blixard::actors::test {
namespace {

TEST(raft_actor, a_single_voter_commits_only_durable_entries) {
  raft_node n({node_id{1}});
  n.lead();
  n.propose(kv_put("a"), request_id{3});
  n.run();
  EXPECT_EQ(n.committed_commands(), 0u) << "nothing is durable yet";
  n.sync();
  ASSERT_EQ(n.committed_commands(), 1u);
  ASSERT_EQ(n.seen.commits.back().origins.size(), 1u);
  EXPECT_EQ(n.seen.commits.back().origins.front().second.request, request_id{3});
}

TEST(raft_actor, proposals_of_a_new_term_are_not_confused_with_overwritten_ones) {
  raft_node n({node_id{1}, node_id{2}, node_id{3}});
  n.lead_three();
  for (std::uint64_t i = 0; i < 4; ++i) n.propose(kv_put("lost"), request_id{10 + i});
  n.run();
  // Another leader with a shorter log overwrites these entries. Then this node leads again.
  auto m = message_from(2, raft::message_type::append, term{3});
  m.log_index = log_index{2};
  m.log_term = term{2};
  m.entries = {{.term = term{3}, .index = log_index{3}}};
  n.receive(std::move(m));
  n.sync();
  n.tick(8);
  n.receive(message_from(2, raft::message_type::prevote_resp, term{4}));
  n.sync();
  n.receive(message_from(2, raft::message_type::vote_resp, term{4}));
  n.sync();
  ASSERT_TRUE(n.flags.is_leader());
  n.propose(kv_put("kept"), request_id{20});
  n.propose(kv_put("kept"), request_id{21});
  n.run();
  n.others_acknowledge(6, term{4});
  std::set<std::uint64_t> refused;
  for (const auto& a : n.seen.answers) refused.insert(a.to.request.value());
  EXPECT_EQ(refused, (std::set<std::uint64_t>{10, 11, 12, 13}));
  std::set<std::uint64_t> applied;
  for (const auto& c : n.seen.commits)
    for (const auto& [index, to] : c.origins) applied.insert(to.request.value());
  EXPECT_EQ(applied, (std::set<std::uint64_t>{20, 21}));
}

TEST(raft_actor, a_committed_entry_of_the_next_leader_fails_all_proposals_from_its_index_on) {
  raft_node n({node_id{1}, node_id{2}, node_id{3}});
  n.lead_three();
  for (std::uint64_t i = 1; i <= 3; ++i) n.propose(kv_put("a"), request_id{i});
  n.run();
  auto m = message_from(2, raft::message_type::append, term{3});
  m.log_index = log_index{2};
  m.log_term = term{2};
  m.commit = log_index{3};
  m.entries.push_back({term{3}, log_index{3}, entry_kind::normal, {}});
  n.receive(std::move(m));
  n.sync();
  ASSERT_EQ(n.seen.answers.size(), 3u) << "no later entry may come to resolve the other proposals";
  for (const auto& a : n.seen.answers)
    EXPECT_EQ(answer_in(a.frame).error(), static_cast<std::uint32_t>(errc::not_leader));
}

// A member that has missed several configuration changes may not recognise its leader.
TEST(raft_actor, a_leader_ignores_removal_notices_from_lagging_members) {
  raft_node n({node_id{1}, node_id{2}, node_id{3}}, 0, 100'000'000);
  n.lead_three();
  for (int i = 0; i < 60; ++i) {
    n.tick(1);
    n.others_answer_heartbeat();
    for (const std::uint64_t id : {2, 3}) caf::anon_send(n.to.raft, removed_notice{node_id{id}});
    n.run();
  }
  EXPECT_TRUE(n.flags.is_leader());
  EXPECT_EQ(n.exit_code, 0);
}

TEST(raft_actor, an_unknown_leader_is_not_sent_removal_notices) {
  raft_node n({node_id{1}, node_id{2}, node_id{3}}, 0, 100'000'000);
  n.apply(1);
  for (int i = 0; i < 20; ++i) {
    n.receive(message_from(9, raft::message_type::heartbeat));
    n.tick(1);
  }
  const auto notices_sent = std::ranges::count_if(n.seen.peer_frames, [](const peer_frame& f) {
    return f.to == node_id{9} && f.frame->header().kind == frame_kind::removed;
  });
  EXPECT_LE(notices_sent, 1) << "at most one notice, before it was recognised as the leader";
}

void ask_to_remove_itself(raft_node& n) {
  pb::AdminRequest remove;
  remove.set_remove(1);
  const auto frame = frame::make({.kind = frame_kind::admin}, to_slice(remove));
  caf::anon_send(n.to.raft, admin_request{{.where = origin::kind::connection}, frame});
  n.run();
}

/// Both ends tell the leader that the paths from `node` to the others are down.
void break_paths(raft_node& n, node_id node, const std::vector<node_id>& others) {
  const auto report = [&n](node_id from, const std::vector<node_id>& unreached) {
    consensus::lease_request what{.node = from};
    for (const auto to : unreached)
      what.host.paths.faults.push_back({to, false, path_verdict::unreachable});
    caf::anon_send(n.to.raft, lease_frame{from, frame::make({}, encode_lease_request(what))});
  };
  report(node, others);
  for (const auto other : others) report(other, {node});
  n.run();
}

TEST(raft_actor, a_removal_is_refused_if_it_would_cut_off_a_learner_with_vms) {
  raft_node n({node_id{1}, node_id{2}, node_id{3}}, 0, 0, {node_id{4}});
  n.lead_three();
  const auto nodes = std::make_shared<state::inventory>();
  state::node_usage learner;
  learner.id = node_id{4};
  learner.info = std::make_shared<const pb::Node>();
  learner.vms.at(pb::PHASE_RUNNING) = 1;
  nodes->nodes.put(learner);
  n.info.inventory.store(nodes);
  break_paths(n, node_id{4}, {node_id{2}, node_id{3}});
  ask_to_remove_itself(n);
  ASSERT_EQ(n.seen.answers.size(), 1U);
  EXPECT_THAT(answer_in(n.seen.answers[0].frame).message(),
              testing::HasSubstr("without node 1, node 4 would be cut off"));
}

TEST(raft_actor, a_leader_transfers_leadership_and_forwards_its_own_removal) {
  raft_node n({node_id{1}, node_id{2}, node_id{3}});
  n.lead_three();
  n.others_answer_heartbeat();
  const auto written = n.seen.persists.size();
  ask_to_remove_itself(n);
  const auto asked = [](const peer_frame& f) {
    const auto m = raft::decode(f.frame->body());
    return m && m->msg.type == raft::message_type::timeout_now;
  };
  EXPECT_EQ(std::ranges::count_if(n.seen.peer_frames, asked), 1);
  EXPECT_EQ(n.seen.persists.size(), written) << "nothing is proposed during the transfer";
  EXPECT_TRUE(n.seen.reroutes.empty());
  n.receive(message_from(2, raft::message_type::heartbeat, term{3}));
  EXPECT_FALSE(n.flags.is_leader());
  ASSERT_EQ(n.seen.reroutes.size(), 1U) << "the request is forwarded to the new leader";
  EXPECT_EQ(n.seen.reroutes[0].frame->header().kind, frame_kind::admin);
  n.tick(2);
  EXPECT_EQ(n.seen.reroutes.size(), 1U);
}

TEST(raft_actor, a_new_leader_changes_membership_only_after_its_first_commit) {
  raft_node n({node_id{1}, node_id{2}, node_id{3}});
  n.become_leader_of_three();
  pb::AdminRequest remove;
  remove.set_remove(3);
  const auto frame = frame::make({.kind = frame_kind::admin}, to_slice(remove));
  caf::anon_send(n.to.raft, admin_request{{.where = origin::kind::connection}, frame});
  n.run();
  n.tick(1);
  EXPECT_EQ(n.seen.persists.back().entries.back().index, log_index{2}) << "only its empty entry";
  EXPECT_TRUE(n.seen.answers.empty());
  n.others_acknowledge(2);
  n.apply(2);
  n.tick(1);
  EXPECT_EQ(n.seen.persists.back().entries.back().kind, entry_kind::conf);
}

TEST(raft_actor, a_membership_change_that_expires_before_the_first_commit_is_dropped) {
  constexpr std::uint64_t tick_ns = 1000;
  raft_node n({node_id{1}, node_id{2}, node_id{3}}, 0, tick_ns);
  n.become_leader_of_three();
  pb::AdminRequest remove;
  remove.set_remove(3);
  const auto frame = frame::make({.kind = frame_kind::admin}, to_slice(remove));
  caf::anon_send(n.to.raft, admin_request{{.where = origin::kind::connection,
                                           .deadline_ns = (n.ticked + 1) * tick_ns},
                                          frame});
  n.run();
  n.tick(2);
  n.others_acknowledge(2);
  n.apply(2);
  n.tick(1);
  ASSERT_TRUE(n.flags.is_leader());
  EXPECT_EQ(n.seen.persists.back().entries.back().index, log_index{2}) << "only its empty entry";
}

TEST(raft_actor, a_removed_leader_leads_until_the_others_know_of_the_commit_and_then_exits) {
  raft_node n({node_id{1}, node_id{2}, node_id{3}});
  n.lead_three();
  ask_to_remove_itself(n);
  for (int i = 0; i < 7; ++i) {  // no other node takes over
    n.tick(1);
    n.others_answer_heartbeat();
  }
  n.others_acknowledge(3);
  n.apply(3);
  EXPECT_EQ(n.exit_code, 0)
      << "the others do not know of the commit yet, so they could not elect a leader";
  EXPECT_TRUE(n.flags.is_leader());
  n.others_acknowledge(3);
  n.others_answer_heartbeat();
  n.tick(2);
  n.others_answer_heartbeat();
  EXPECT_FALSE(n.flags.is_leader());
  EXPECT_EQ(n.exit_code, 0) << "the others may lose their leader before all of them know";
  n.tick(16);
  EXPECT_EQ(n.exit_code, 13);
}

TEST(raft_actor, a_leader_without_a_successor_refuses_its_removal_if_the_others_have_no_majority) {
  raft_node n({node_id{1}, node_id{2}, node_id{3}});
  n.lead_three();
  n.others_answer_heartbeat();
  ask_to_remove_itself(n);
  ASSERT_TRUE(n.seen.answers.empty());
  n.info.links.store(std::make_shared<const link_view>(link_view{{{node_id{2}, true}}}));
  for (int i = 0; i < 7; ++i) {
    n.tick(1);
    n.others_answer_heartbeat();
  }
  ASSERT_EQ(n.seen.answers.size(), 1U);
  EXPECT_EQ(answer_in(n.seen.answers[0].frame).error(),
            static_cast<std::uint32_t>(errc::invalid_state));
  for (const auto& written : n.seen.persists)
    for (const auto& e : written.entries) EXPECT_NE(e.kind, entry_kind::conf);
}

TEST(raft_actor, followers_are_notified_of_a_commit_after_the_command_is_applied) {
  raft_node n({node_id{1}, node_id{2}, node_id{3}});
  n.lead_three();
  n.propose(kv_put("a"), request_id{3});
  n.run();
  const auto before = n.notices();
  n.others_acknowledge(3);
  ASSERT_EQ(n.committed_commands(), 1u) << "a quorum has the entry, even without the leader's disk";
  EXPECT_EQ(n.notices(), before);
  n.apply(3);
  EXPECT_EQ(n.notices(), before + 1);
}

TEST(raft_actor, the_next_append_replaces_a_commit_notice_that_is_still_waiting) {
  raft_node n({node_id{1}, node_id{2}, node_id{3}});
  n.lead_three();
  n.propose(kv_put("a"), request_id{3});
  n.run();
  n.others_acknowledge(3);
  const auto before = n.notices();
  n.propose(kv_put("b"), request_id{4});
  n.run();
  n.apply(3);
  EXPECT_EQ(n.notices(), before);
}

TEST(raft_actor, the_limits_on_proposals_and_reads_count_the_operations_of_batches) {
  constexpr std::uint16_t size = limits::client_outstanding_max;
  raft_node n({node_id{1}, node_id{2}, node_id{3}});
  n.lead_three();
  pb::Command c;
  for (std::size_t i = 0; i < size; ++i) c.mutable_kv_puts()->add_puts()->set_key("k");
  const auto batch = frame::make({.kind = frame_kind::command}, to_slice(c));
  for (std::size_t i = 0; i < limits::proposals_max / size; ++i) n.propose(batch, request_id{1});
  reads gets;
  gets.list.assign(limits::reads_max / size,
                   {origin{.where = origin::kind::connection, .batch_size = size}, batch});
  caf::anon_send(n.to.raft, std::move(gets));
  n.run();
  EXPECT_TRUE(n.seen.answers.empty());
  n.propose(kv_put("a"), request_id{2});
  reads one_more;
  one_more.list.push_back({origin{.where = origin::kind::connection}, batch});
  caf::anon_send(n.to.raft, std::move(one_more));
  n.run();
  EXPECT_EQ(n.seen.answers.size(), 2u);
}

TEST(raft_actor, writing_only_a_commit_index_is_delayed_by_a_tenth_of_a_second) {
  raft_node n({node_id{1}});
  n.lead();
  n.propose(kv_put("a"), request_id{3});
  n.run();
  const auto written = n.seen.persists.size();
  n.sync();
  ASSERT_EQ(n.committed_commands(), 1u);
  EXPECT_EQ(n.seen.persists.size(), written);
  n.tick(10);
  ASSERT_EQ(n.seen.persists.size(), written + 1);
  EXPECT_FALSE(n.seen.persists.back().must_sync);
  ASSERT_TRUE(n.seen.persists.back().hard);
  EXPECT_EQ(n.seen.persists.back().hard->commit, log_index{3});
}

TEST(raft_actor, proposals_of_one_turn_share_one_write) {
  raft_node n({node_id{1}});
  n.lead();
  const auto before = n.seen.persists.size();
  for (std::uint64_t i = 0; i < 100; ++i) n.propose(kv_put("k" + std::to_string(i)), request_id{i});
  n.run();
  ASSERT_EQ(n.seen.persists.size(), before + 1);
  EXPECT_EQ(n.seen.persists.back().entries.size(), 100u);
}

TEST(raft_actor, a_single_small_entry_is_copied_out_of_its_receive_buffer) {
  raft_node n({node_id{1}});
  n.lead();
  const auto f = kv_put("a");
  n.propose(f, request_id{1});
  n.run();
  ASSERT_EQ(n.seen.persists.back().entries.size(), 1u);
  const auto& kept = n.seen.persists.back().entries.back().data;
  EXPECT_EQ(kept, f->body());
  EXPECT_NE(kept.data(), f->body().data());
  EXPECT_LE(kept.owner()->capacity(), kept.size());
}

TEST(raft_actor, an_entry_of_a_full_batch_shares_the_buffer_of_its_frame) {
  raft_node n({node_id{1}});
  n.lead();
  const auto f = kv_put(std::string(consensus::member::sparse_bytes, 'k'));
  n.propose(f, request_id{1});
  n.run();
  ASSERT_EQ(n.seen.persists.back().entries.size(), 1u);
  EXPECT_EQ(n.seen.persists.back().entries.back().data.data(), f->body().data());
  n.sync();
  EXPECT_EQ(n.seen.commits.back().entries.back().data.data(), f->body().data());
}

TEST(raft_actor, a_vote_request_waits_for_the_disk) {
  raft_node n({node_id{1}, node_id{2}, node_id{3}});
  n.tick(4);  // pre-votes are sent immediately, because they promise nothing
  ASSERT_EQ(n.seen.peer_frames.size(), 2u);
  const auto before = n.seen.peer_frames.size();
  n.receive(message_from(2, raft::message_type::prevote_resp));
  ASSERT_FALSE(n.seen.persists.empty());
  EXPECT_EQ(n.seen.persists.back().hard->vote, node_id{1});
  EXPECT_EQ(n.seen.peer_frames.size(), before)
      << "vote requests were sent before the vote was durable";
  n.sync();
  EXPECT_EQ(n.seen.peer_frames.size(), before + 2);
}

TEST(raft_actor, a_follower_returns_commands_and_reads_to_the_router) {
  raft_node n({node_id{1}, node_id{2}, node_id{3}});
  n.propose(kv_put("a"), request_id{1});
  reads r;
  r.list.push_back(
      {origin{.where = origin::kind::connection, .request = request_id{2}}, kv_put("q")});
  caf::anon_send(n.to.raft, std::move(r));
  n.run();
  ASSERT_EQ(n.seen.reroutes.size(), 2u);
  EXPECT_FALSE(n.seen.reroutes[0].target);
  EXPECT_TRUE(n.seen.persists.empty());
}

TEST(raft_actor, proposals_over_the_limit_are_refused_with_a_retry_time) {
  raft_node n({node_id{1}});
  n.lead();
  const auto f = kv_put("a");
  for (std::uint64_t i = 0; i < limits::proposals_max + 1; ++i) n.propose(f, request_id{i});
  n.run();
  ASSERT_EQ(n.seen.answers.size(), 1u);
  const auto a = answer_in(n.seen.answers.front().frame);
  EXPECT_EQ(a.error(), static_cast<std::uint32_t>(errc::overloaded));
  EXPECT_GT(a.retry_after_ms(), 0u);
}

// Promoting the learners one at a time would pass through two voters, which tolerate no failure.
TEST(raft_actor, learners_that_have_caught_up_become_voters_together) {
  raft_node n({node_id{1}}, 0, 0, {node_id{2}, node_id{3}});
  n.lead();
  n.apply(2);
  const auto proposed = [&] {
    std::vector<raft::conf_change> out;
    for (const auto& p : n.seen.persists)
      for (const auto& e : p.entries)
        if (e.kind == entry_kind::conf) out.push_back(*raft::decode_conf_change(e.data));
    return out;
  };
  const auto members = [&](const std::string& kind, int count) {
    const auto shown = n.info.registry->text("blixard_raft_members");
    return shown.find("blixard_raft_members{kind=\"" + kind + "\"} " + std::to_string(count) +
                      "\n") != std::string::npos;
  };
  const auto pass_time = [&](std::uint64_t acknowledged) {
    for (int i = 0; i < 30; ++i) {
      n.others_acknowledge(acknowledged, term{3});
      n.tick(1);
    }
  };
  pass_time(2);
  n.sync();
  ASSERT_EQ(proposed().size(), 1u);
  EXPECT_EQ(proposed()[0].changes,
            (std::vector<raft::conf_change::single>{{raft::conf_op::voter, node_id{2}},
                                                    {raft::conf_op::voter, node_id{3}}}));
  // Applying the change enters joint consensus, and the leader immediately proposes to leave it.
  n.apply(3);
  const auto outgoing = [&] { return n.info.registry->text("blixard_raft_outgoing_voters"); };
  EXPECT_THAT(outgoing(), testing::HasSubstr("blixard_raft_outgoing_voters 1\n"));
  EXPECT_TRUE(members("voter", 3));
  EXPECT_TRUE(members("learner", 0));
  ASSERT_EQ(proposed().size(), 2u);
  EXPECT_TRUE(proposed()[1].changes.empty());
  pass_time(3);
  EXPECT_EQ(proposed().size(), 2u);  // no other change is proposed meanwhile
  n.sync();
  n.others_acknowledge(4, term{3});
  n.apply(4);
  EXPECT_THAT(outgoing(), testing::HasSubstr("blixard_raft_outgoing_voters 0\n"));
  EXPECT_TRUE(members("voter", 3));
}

TEST(raft_actor, each_member_is_counted_in_one_kind) {
  raft_node n({node_id{1}, node_id{2}, node_id{3}}, 0, 0, {node_id{5}});
  n.lead_three();
  pb::AdminRequest admission;
  admission.mutable_join()->set_node(4);
  admission.mutable_join()->set_address("127.0.0.1:7004");
  admission.mutable_join()->set_witness(true);
  const auto frame = frame::make({.kind = frame_kind::admin}, to_slice(admission));
  caf::anon_send(n.to.raft, admin_request{{.where = origin::kind::connection}, frame});
  n.run();
  n.sync();
  n.others_acknowledge(3);
  n.apply(3);
  const auto shown = n.info.registry->text("blixard_raft_members");
  for (const auto* counted : {"voter\"} 3", "learner\"} 1", "witness\"} 1"})
    EXPECT_THAT(shown, testing::HasSubstr("{kind=\"" + std::string(counted) + "\n"));
}

TEST(raft_actor, a_leader_reports_how_many_more_voters_may_fail) {
  raft_node n({node_id{1}, node_id{2}, node_id{3}}, 0, 0, {node_id{5}});
  const auto spare = [&] { return n.info.registry->text("blixard_raft_spare_voters"); };
  n.lead_three();
  for (int i = 0; i < 30; ++i) {
    n.others_acknowledge(2);
    n.tick(1);
  }
  EXPECT_THAT(spare(), testing::HasSubstr("blixard_raft_spare_voters 1\n"));
  for (int i = 0; i < 30; ++i) {
    break_paths(n, node_id{2}, {node_id{3}});
    n.others_acknowledge(2);
    n.tick(1);
  }
  ASSERT_TRUE(n.flags.is_leader());
  EXPECT_THAT(spare(), testing::HasSubstr("blixard_raft_spare_voters 0\n"));
}

TEST(raft_actor, a_single_voter_evaluates_a_read_at_the_last_committed_index) {
  raft_node n({node_id{1}});
  n.lead();
  n.propose(kv_put("a"), request_id{1});
  n.run();
  n.sync();
  reads r;
  r.list.push_back(
      {origin{.where = origin::kind::connection, .request = request_id{2}}, kv_put("q")});
  caf::anon_send(n.to.raft, std::move(r));
  n.run();
  ASSERT_EQ(n.seen.evaluated.size(), 1u);
  EXPECT_EQ(n.seen.evaluated.front().index, n.seen.commits.back().entries.back().index);
}

TEST(raft_actor, a_status_query_publishes_a_current_view) {
  raft_node n({node_id{1}, node_id{2}, node_id{3}});
  n.lead_three();
  for (std::uint64_t i = 0; i < 5; ++i) n.propose(kv_put("a"), request_id{i + 1});
  n.run();
  n.sync();
  n.others_acknowledge(7);
  caf::anon_send(n.to.raft, status_query{origin{.request = request_id{9}}, kv_put("q")});
  n.run();
  ASSERT_EQ(n.seen.status_queries.size(), 1u);
  EXPECT_EQ(n.seen.status_queries.front().from.request, request_id{9});
  const auto view = n.info.raft.load();
  EXPECT_EQ(view->commit, log_index{7});
  ASSERT_EQ(view->peers.size(), 3u);
  for (const auto& p : view->peers) EXPECT_EQ(p.match, log_index{7}) << p.id.value();
}

void ask_many(raft_node& n, std::size_t count, std::uint64_t deadline_ns) {
  reads r;
  const auto query = kv_put("q");
  for (std::size_t i = 0; i < count; ++i)
    r.list.push_back({origin{.where = origin::kind::connection,
                             .request = request_id{i + 1},
                             .deadline_ns = deadline_ns},
                      query});
  caf::anon_send(n.to.raft, std::move(r));
  n.run();
}

TEST(raft_actor, unconfirmed_reads_are_bounded_and_expire_at_their_deadlines) {
  constexpr std::uint64_t tick_ns = 10'000'000;
  raft_node n({node_id{1}, node_id{2}, node_id{3}}, 0, tick_ns);
  n.lead_three();
  for (int round = 0; round < 3; ++round) {
    n.seen.answers.clear();
    // The reads fill two read-index rounds, and all of them expire within two ticks.
    const auto deadline = (n.ticked + 2) * tick_ns;
    ask_many(n, limits::reads_max - 1, deadline);
    ask_many(n, 1, deadline);
    EXPECT_TRUE(n.seen.answers.empty());
    ask_many(n, 1, deadline);
    ASSERT_EQ(n.seen.answers.size(), 1u) << "one too many";
    EXPECT_EQ(answer_in(n.seen.answers.front().frame).error(),
              static_cast<std::uint32_t>(errc::overloaded));
    for (int i = 0; i < 20; ++i) {
      n.tick(1);
      n.others_acknowledge(2);  // keeps the node leading
    }
    ASSERT_TRUE(n.flags.is_leader());
  }
}

TEST(raft_actor, a_lease_is_granted_even_if_the_reads_of_its_round_expired) {
  raft_node n({node_id{1}, node_id{2}, node_id{3}}, 0, 10'000'000);
  n.lead_three();
  caf::anon_send(n.to.raft, leaseholders{{{node_id{2}, 7, false}}});
  pb::LeaseRenewal wanted;
  wanted.set_node(2);
  wanted.set_incarnation(7);
  caf::anon_send(n.to.raft, lease_frame{node_id{2}, frame::make({}, to_slice(wanted))});
  ask_many(n, 1, (n.ticked + 2) * 10'000'000);
  for (int i = 0; i < 20; ++i) {
    n.tick(1);
    n.others_acknowledge(2);  // the quorum is slow to confirm the round
  }
  n.others_answer_heartbeat();
  EXPECT_EQ(n.seen.peer_frames.back().frame->header().kind, frame_kind::lease_grant);
}

TEST(raft_actor, a_node_can_renew_only_its_own_lease) {
  raft_node n({node_id{1}, node_id{2}, node_id{3}});
  n.lead_three();
  caf::anon_send(n.to.raft, leaseholders{{{node_id{2}, 7, false}, {node_id{3}, 7, false}}});
  pb::LeaseRenewal wanted;
  wanted.set_node(2);
  wanted.set_incarnation(7);
  const auto granted_when_asked_by = [&](node_id who) {
    n.seen.peer_frames.clear();
    caf::anon_send(n.to.raft, lease_frame{who, frame::make({}, to_slice(wanted))});
    n.run();
    n.others_answer_heartbeat();
    return std::ranges::count_if(n.seen.peer_frames, [](const peer_frame& f) {
      return f.frame->header().kind == frame_kind::lease_grant;
    });
  };
  EXPECT_EQ(granted_when_asked_by(node_id{3}), 0);
  EXPECT_EQ(granted_when_asked_by(node_id{2}), 1);
}

// Returns an append of entries 2 and 3 from leader 2 in term 2, with the id of this node's log
// repair and the last index that the repair needs.
raft::message repairing_append(std::uint64_t repair, std::uint64_t last) {
  auto m = message_from(2, raft::message_type::append);
  m.log_index = log_index{1};
  m.log_term = term{1};
  for (const std::uint64_t i : {2, 3})
    m.entries.push_back({.term = term{2}, .index = log_index{i}});
  m.repair = repair;
  m.match = log_index{last};
  return m;
}

TEST(raft_actor, a_damaged_log_is_reported_until_its_repair_is_durable) {
  raft_node n({node_id{1}, node_id{2}, node_id{3}}, 77);
  n.tick(20);
  EXPECT_TRUE(n.info.raft.load()->recovering);
  const auto shown = n.info.registry->text("blixard_raft_recovering");
  EXPECT_NE(shown.find("blixard_raft_recovering 1"), std::string::npos) << shown;
  EXPECT_FALSE(n.flags.is_leader());
  n.receive(repairing_append(77, 3));
  EXPECT_EQ(n.seen.repaired, 0) << "the entries are not durable yet";
  n.sync();
  EXPECT_EQ(n.seen.repaired, 1);
  EXPECT_FALSE(n.info.raft.load()->recovering);
}

TEST(raft_actor, a_leader_shows_which_member_is_recovering) {
  raft_node n({node_id{1}, node_id{2}, node_id{3}});
  n.lead_three();
  auto m = message_from(3, raft::message_type::heartbeat_resp);
  m.repair = 77;
  n.receive(std::move(m));
  n.tick(10);
  for (const auto& p : n.info.raft.load()->peers) {
    EXPECT_EQ(p.recovering, p.id == node_id{3});
  }
}

}  // namespace
}  // namespace blixard::actors::test
