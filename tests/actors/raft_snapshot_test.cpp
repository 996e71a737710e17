// Tests of the Raft actor: snapshot transfer, and how much of the log is retained.
#include "tests/actors/raft_node.hpp"

namespace blixard::actors::test {
namespace {

/// Returns a frame with one contiguous body, as the transport delivers it.
frame_ptr one_chunk(const std::vector<slice>& pieces) {
  std::vector<std::byte> bytes;
  for (const auto& p : pieces) bytes.insert(bytes.end(), p.bytes().begin(), p.bytes().end());
  return frame::make({.kind = frame_kind::raft}, slice::copy_of(std::span<const std::byte>{bytes}));
}

/// Returns a snapshot message from leader 2 in term 2 to the node under test.
raft::message snapshot_message(std::uint64_t index, const slice& data) {
  auto m = message_from(2, raft::message_type::snapshot);
  m.to = node_id{1};
  m.snapshot = std::make_shared<const snapshot>(
      snapshot{log_index{index}, term{2}, {.voters = {node_id{1}, node_id{2}, node_id{3}}}, data});
  m.nonce = raft::name_of(*m.snapshot).content;
  return m;
}

struct snapshot_follower : raft_node {
  slice data = slice::copy_of(std::string(3000, 'x'));
  raft::message message = snapshot_message(50, data);

  snapshot_follower() : raft_node({node_id{1}, node_id{2}, node_id{3}}) {}

  void chunk(std::uint64_t offset, std::uint64_t size) {
    std::vector<slice> pieces;
    raft::encode_chunk(message, {offset, data.size(), data.sub(offset, size)}, pieces);
    caf::anon_send(to.raft, raft_frames{message.from, {one_chunk(pieces)}});
    run();
  }
  /// Returns the latest answer to a chunk: the bytes received, and whether the chunk left a gap.
  std::pair<std::uint64_t, bool> answer() const {
    std::pair<std::uint64_t, bool> newest{UINT64_MAX, false};
    for (const auto& f : seen.peer_frames)
      if (const auto m = raft::decode(f.frame->body());
          m && m->msg.type == raft::message_type::snapshot && m->msg.reject)
        newest = {m->chunk.offset, m->msg.notice};
    return newest;
  }
  bool installed() const {
    return std::ranges::any_of(seen.persists, [this](const persist_request& p) {
      return p.snap && p.snap->index == log_index{50} && p.snap->data == data;
    });
  }
};

TEST(raft_actor, each_snapshot_chunk_is_answered_with_the_bytes_received_and_stored_for_a_restart) {
  snapshot_follower n;
  n.chunk(0, 1000);
  EXPECT_EQ(n.answer(), (std::pair{std::uint64_t{1000}, false}));
  n.chunk(2000, 1000);
  EXPECT_EQ(n.answer(), (std::pair{std::uint64_t{1000}, true}));
  n.chunk(0, 1000);
  EXPECT_EQ(n.answer(), (std::pair{std::uint64_t{1000}, false}));
  n.chunk(1000, 1000);
  ASSERT_EQ(n.seen.kept.size(), 2u);
  EXPECT_EQ(n.seen.kept.back().offset, 1000u);
  EXPECT_EQ(n.seen.kept.back().part.total, 3000u);
  EXPECT_FALSE(n.installed());
  n.chunk(2000, 1000);
  EXPECT_TRUE(n.installed());
  n.chunk(2000, 1000);
  EXPECT_EQ(n.answer(), (std::pair{std::uint64_t{3000}, false}))
      << "the snapshot is already committed";
}

TEST(raft_actor, a_chunk_from_an_earlier_leader_is_ignored) {
  snapshot_follower n;
  n.receive(message_from(3, raft::message_type::heartbeat, term{9}));
  n.chunk(0, 3000);
  EXPECT_FALSE(n.installed());
}

// The membership changed while this node was away. The current leader is not in the node's
// configuration, and only the snapshot would add it.
TEST(raft_actor, accepts_a_snapshot_from_a_leader_that_is_not_in_the_old_configuration) {
  snapshot_follower n;
  n.message.from = node_id{9};
  n.chunk(0, 3000);
  EXPECT_FALSE(n.installed()) << "chunks from an unknown peer are not buffered";
  n.receive(message_from(9, raft::message_type::heartbeat));
  n.chunk(0, 3000);
  EXPECT_TRUE(n.installed());
}

/// A leader whose log starts after entry 2.
struct snapshot_leader : raft_node {
  explicit snapshot_leader(std::uint64_t tick_ns = 0)
      : raft_node({node_id{1}, node_id{2}, node_id{3}}, 0, tick_ns) {}

  void lead_with_snapshot() {
    lead_three();
    propose(kv_put("a"), request_id{5});
    run();
    sync();
    others_acknowledge(3);
    apply(3);
    caf::anon_send(to.raft,
                   snapshot_stored{{.index = log_index{3},
                                    .term = term{2},
                                    .conf = {.voters = {node_id{1}, node_id{2}, node_id{3}}},
                                    .data = slice::copy_of(std::string(600'000, 's'))}});
    run();
  }
  /// Makes node 3 report that it has lost its log.
  void node_3_is_empty() {
    auto m = message_from(3, raft::message_type::heartbeat_resp);
    m.repair = 99;
    receive(std::move(m));
    tick(5);
    auto refused = message_from(3, raft::message_type::append_resp);
    refused.repair = 99;
    refused.reject = true;
    for (const auto& f : seen.peer_frames)
      if (const auto d = raft::decode(f.frame->body());
          d && f.to == node_id{3} && d->msg.type == raft::message_type::append)
        refused.rejected = d->msg.log_index;
    receive(std::move(refused));
  }
  std::vector<raft::decoded_message> chunks() const {
    std::vector<raft::decoded_message> all;
    for (const auto& f : seen.peer_frames) {
      if (!f.bulk) continue;
      EXPECT_EQ(f.to, node_id{3});
      const auto pieces = f.frame->pieces();
      all.push_back(*raft::decode(one_chunk({pieces.begin(), pieces.end()})->body()));
    }
    return all;
  }
  void answer(std::uint64_t received, bool gap, std::uint64_t content) {
    auto m = message_from(3, raft::message_type::snapshot);
    m.to = info.self;
    m.reject = true;
    m.notice = gap;
    m.nonce = content;
    m.snapshot = std::make_shared<const snapshot>(snapshot{log_index{3}, term{2}, {}, {}});
    std::vector<slice> pieces;
    raft::encode_chunk(m, {received, 600'000, {}}, pieces);
    caf::anon_send(to.raft, raft_frames{node_id{3}, {one_chunk(pieces)}});
    run();
  }
};

TEST(raft_actor,
     a_snapshot_transfer_resumes_at_the_receivers_offset_and_ends_with_its_last_answer) {
  snapshot_leader n;
  n.lead_with_snapshot();
  n.node_3_is_empty();
  ASSERT_EQ(n.chunks().size(), 1u) << "only the first chunk is sent until it is answered";
  const auto first = n.chunks().front();
  EXPECT_EQ(first.chunk.offset, 0u);
  EXPECT_EQ(first.chunk.total, 600'000u);
  EXPECT_EQ(first.msg.nonce,
            raft::name_of({log_index{3}, term{2}, {}, slice::copy_of(std::string(600'000, 's'))})
                .content);
  n.answer(1000, false, first.msg.nonce + 1);
  EXPECT_EQ(n.chunks().size(), 1u) << "an answer for a different snapshot is ignored";
  // the receiver kept this much from an earlier transfer
  n.answer(500'000, false, first.msg.nonce);
  ASSERT_EQ(n.chunks().size(), 2u);
  EXPECT_EQ(n.chunks().back().chunk.offset, 500'000u);
  EXPECT_EQ(n.chunks().back().chunk.data.size(), 100'000u);
  n.answer(300'000, true, first.msg.nonce);  // the receiver has lost part of it
  ASSERT_EQ(n.chunks().size(), 3u);
  EXPECT_EQ(n.chunks().back().chunk.offset, 300'000u);
  n.answer(600'000, false, first.msg.nonce);
  n.tick(30);
  EXPECT_EQ(n.chunks().size(), 3u);
}

/// The leader of a three-node cluster in which node 2 is unreachable.
struct leader_without_2 : snapshot_leader {
  leader_without_2() : snapshot_leader(1'000'000'000) {}
  void lead() {
    become_leader_of_three(3);
    node_3_has(2);
    ASSERT_TRUE(flags.is_leader());
  }
  void node_3_has(std::uint64_t match) {
    auto m = message_from(3, raft::message_type::append_resp);
    m.match = log_index{match};
    receive(std::move(m));
    sync();
    apply(match);
  }
  /// Commits `n` puts of half a mebibyte each.
  void put_half_mebibytes(std::uint64_t n) {
    for (std::uint64_t i = 0; i < n; ++i) {
      propose(kv_put("a", std::string(limits::MiB / 2, 'v'), {}), request_id{10 + i});
      run();
      sync();
      node_3_has(3 + i);
    }
  }
  void pass(int ticks) {
    for (int i = 0; i < ticks; ++i) {
      tick(1);
      receive(message_from(3, raft::message_type::heartbeat_resp));
    }
  }
  void node_2_is_back() {
    for (int i = 0; i < 3; ++i) {
      receive(message_from(2, raft::message_type::heartbeat_resp));
      pass(1);
    }
  }
};

TEST(raft_actor, part_of_the_log_stays_in_memory_for_an_unreachable_member) {
  leader_without_2 n;
  n.lead();
  n.pass(15);
  n.put_half_mebibytes(1);
  n.pass(2);
  n.node_2_is_back();
  EXPECT_EQ(n.seen.snapshots_wanted, 0);
}

TEST(raft_actor, low_disk_space_triggers_a_snapshot_only_if_there_are_new_entries) {
  raft_node n({node_id{1}, node_id{2}, node_id{3}});
  const auto report_low_space = [&n] {
    caf::anon_send(n.to.raft, disk_space{false, true});
    n.run();
  };
  report_low_space();
  EXPECT_EQ(n.seen.snapshots_wanted, 0);
  EXPECT_EQ(n.seen.compacted, std::vector{log_index{1}})
      << "entries that the last snapshot covers are deleted";
  n.lead_three();
  report_low_space();
  EXPECT_EQ(n.seen.snapshots_wanted, 1);
}

TEST(raft_actor, a_snapshot_is_taken_on_demand_for_a_member_behind_the_in_memory_log) {
  leader_without_2 n;
  n.lead();
  n.pass(15);
  n.put_half_mebibytes(20);
  n.pass(2);
  EXPECT_EQ(n.seen.snapshots_wanted, 0) << "no member needs a snapshot, and none is due";
  EXPECT_TRUE(n.seen.compacted.empty()) << "the log on disk is compacted only after a snapshot";
  n.node_2_is_back();
  EXPECT_EQ(n.seen.snapshots_wanted, 1);
  n.pass(5);
  EXPECT_EQ(n.seen.snapshots_wanted, 1) << "a snapshot is already in progress";
  caf::anon_send(n.to.raft,
                 snapshot_stored{{.index = log_index{22},
                                  .term = term{2},
                                  .conf = {.voters = {node_id{1}, node_id{2}, node_id{3}}},
                                  .data = slice::copy_of("state")}});
  n.run();
  n.node_2_is_back();
  std::size_t snapshots = 0;
  for (const auto& f : n.seen.peer_frames) snapshots += f.bulk && f.to == node_id{2};
  EXPECT_EQ(snapshots, 1u);
  EXPECT_EQ(n.seen.snapshots_wanted, 1);
}

TEST(raft_actor, the_size_of_the_log_also_triggers_a_snapshot) {
  leader_without_2 n;
  n.lead();
  n.put_half_mebibytes(2 * limits::snapshot_log_bytes / limits::MiB);
  EXPECT_EQ(n.seen.snapshots_wanted, 1);
}

TEST(raft_actor, a_snapshot_leaves_only_16_mebibytes_of_the_entries_that_no_member_needs) {
  leader_without_2 n;
  n.lead();
  n.pass(15);
  n.put_half_mebibytes(80);
  caf::anon_send(n.to.raft,
                 snapshot_stored{{.index = log_index{82},
                                  .term = term{2},
                                  .conf = {.voters = {node_id{1}, node_id{2}, node_id{3}}},
                                  .data = slice::copy_of("state")}});
  n.run();
  ASSERT_EQ(n.seen.compacted.size(), 1u);
  EXPECT_GE(n.seen.compacted.front(), log_index{82 - 32});
}

TEST(raft_actor, the_log_is_retained_for_a_lagging_member_that_still_answers) {
  leader_without_2 n;
  n.lead();
  n.node_2_is_back();
  n.put_half_mebibytes(20);
  n.pass(2);
  EXPECT_EQ(n.seen.snapshots_wanted, 0);
}

}  // namespace
}  // namespace blixard::actors::test
