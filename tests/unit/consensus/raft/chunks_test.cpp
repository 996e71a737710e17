// Tests the chunked transfer of Raft snapshots. After a loss, only the data in flight is sent
// again; a restarted sender or receiver resumes where the transfer stopped; and the rate limit
// holds.
#include "runtime/consensus/raft/chunks.hpp"

#include <gtest/gtest.h>

#include <deque>
#include <string>
#include <vector>

#include "runtime/consensus/raft/snapshots.hpp"

namespace blixard::raft {
namespace {

constexpr std::uint64_t ms = 1'000'000;
constexpr auto chunk_bytes = chunk_max_bytes;

std::shared_ptr<const snapshot> make_snapshot(std::size_t bytes, std::uint64_t index = 7,
                                              char salt = 'a') {
  std::string text;
  text.reserve(bytes);
  while (text.size() < bytes) text.append(std::to_string(text.size())).append(500, salt);
  text.resize(bytes);
  return std::make_shared<const snapshot>(
      snapshot{log_index{index}, term{2}, {}, slice::copy_of(text)});
}

/// A sender, a receiver and the connection between them. The test decides which chunks arrive.
struct transfer {
  std::shared_ptr<const snapshot> original;
  snapshot_sender sender;
  snapshot_receiver receiver;
  std::deque<snapshot_chunk> wire;
  std::uint64_t now = 0;
  std::uint64_t bytes_sent = 0;

  explicit transfer(std::size_t bytes) : original(make_snapshot(bytes)), sender(original, 0) {}

  std::size_t send() {
    std::size_t n = 0;
    for (; const auto c = sender.next(now); ++n) {
      bytes_sent += c->data.size();
      wire.push_back(*c);
    }
    return n;
  }
  void deliver_one() {
    const auto c = wire.front();
    wire.pop_front();
    const auto a = receiver.take(sender.name(), c);
    sender.answered(a.received, a.gap, now);
  }
  void deliver_all() {
    while (!wire.empty()) deliver_one();
  }
  void run() {
    for (int i = 0; i < 10'000 && !sender.complete(); ++i) {
      now += ms;
      send();
      deliver_all();
    }
  }
  void expect_intact() {
    ASSERT_TRUE(sender.complete());
    ASSERT_TRUE(receiver.complete());
    EXPECT_EQ(receiver.finish(), original->data);
  }
};

TEST(chunks, a_snapshot_of_any_size_arrives_intact_and_each_byte_is_sent_once) {
  for (const std::size_t bytes : {std::size_t{0}, std::size_t{1}, chunk_bytes - 1, chunk_bytes,
                                  chunk_bytes + 1, 40 * chunk_bytes + 5}) {
    transfer t(bytes);
    t.run();
    t.expect_intact();
    EXPECT_EQ(t.bytes_sent, bytes);
  }
}

TEST(chunks, the_sender_sends_one_chunk_until_the_first_answer_and_then_a_window) {
  transfer t(100 * chunk_bytes);
  EXPECT_EQ(t.send(), 1u);
  t.deliver_all();
  EXPECT_EQ(t.send(), chunk_window_bytes / chunk_bytes);
  EXPECT_EQ(t.send(), 0u);
  t.deliver_one();
  EXPECT_EQ(t.send(), 1u);
}

TEST(chunks, a_transfer_resumes_at_the_received_offset_after_a_disconnect) {
  transfer t(100 * chunk_bytes);
  for (int i = 0; i < 5; ++i) {
    t.send();
    t.deliver_all();
  }
  const auto received_offset = t.sender.received();
  ASSERT_GT(received_offset, 50 * chunk_bytes);
  t.send();
  const auto lost = t.wire.size() * chunk_bytes;
  t.wire.clear();
  EXPECT_EQ(t.send(), 0u) << "the chunks in flight may still arrive";
  t.now += chunk_repeat_ns + ms;
  EXPECT_EQ(t.send(), 1u) << "a single chunk probes the receiver";
  EXPECT_EQ(t.wire.front().offset, received_offset);
  t.run();
  t.expect_intact();
  EXPECT_EQ(t.bytes_sent, t.original->data.size() + lost);
}

TEST(chunks, a_lost_chunk_in_the_middle_is_requested_once) {
  transfer t(100 * chunk_bytes);
  t.send();
  t.deliver_all();
  t.send();
  t.wire.pop_front();  // the remaining chunks arrive after a gap
  t.deliver_all();
  t.run();
  t.expect_intact();
  EXPECT_LE(t.bytes_sent, t.original->data.size() + chunk_window_bytes);
}

TEST(chunks, lost_answers_cost_one_extra_chunk) {
  transfer t(10 * chunk_bytes);
  t.send();
  t.deliver_all();
  t.send();
  while (!t.wire.empty()) {
    (void)t.receiver.take(t.sender.name(), t.wire.front());
    t.wire.pop_front();
  }
  t.now += chunk_repeat_ns + ms;
  t.run();
  t.expect_intact();
  EXPECT_EQ(t.bytes_sent, t.original->data.size() + chunk_bytes);
}

TEST(chunks, a_restarted_sender_resumes_at_the_receivers_offset) {
  transfer t(20 * chunk_bytes);
  t.send();
  t.deliver_all();
  t.send();
  for (int i = 0; i < 10; ++i) t.deliver_one();
  t.wire.clear();
  t.sender = snapshot_sender(make_snapshot(20 * chunk_bytes), t.now);  // the same bytes, reloaded
  t.run();
  t.expect_intact();
  EXPECT_EQ(t.bytes_sent, (1 + 16 + 1 + 9) * chunk_bytes) << "only the first chunk is sent twice";
}

TEST(chunks, a_restarted_receiver_resumes_from_its_stored_data) {
  transfer t(20 * chunk_bytes);
  t.send();
  t.deliver_all();
  t.send();
  for (int i = 0; i < 10; ++i) t.deliver_one();
  auto data = buffer::make(20 * chunk_bytes);
  const auto kept = 8 * chunk_bytes + 17;  // less than the receiver had acknowledged
  std::memcpy(data->data(), t.original->data.data(), kept);
  t.receiver = snapshot_receiver();
  t.receiver.resume(t.sender.name(), std::move(data), kept);
  t.wire.clear();
  t.now += chunk_repeat_ns + ms;
  t.run();
  t.expect_intact();
}

TEST(chunks, a_receiver_that_lost_everything_gets_everything) {
  transfer t(20 * chunk_bytes);
  t.send();
  t.deliver_all();
  t.send();
  t.deliver_one();
  t.receiver = snapshot_receiver();
  t.run();
  t.expect_intact();
}

TEST(chunks, partial_data_of_a_different_snapshot_is_not_resumed) {
  const auto first = make_snapshot(4 * chunk_bytes, 7, 'a');
  const auto second =
      make_snapshot(4 * chunk_bytes, 7, 'b');  // same index and term, different bytes
  ASSERT_NE(name_of(*first), name_of(*second));
  snapshot_receiver r;
  (void)r.take(name_of(*first), {0, first->data.size(), first->data.sub(0, 2 * chunk_bytes)});
  const auto gap = r.take(name_of(*second), {2 * chunk_bytes, second->data.size(),
                                             second->data.sub(2 * chunk_bytes, chunk_bytes)});
  EXPECT_TRUE(gap.gap);
  EXPECT_EQ(gap.received, 0u);
  (void)r.take(name_of(*second), {0, second->data.size(), second->data});
  ASSERT_TRUE(r.complete());
  EXPECT_EQ(r.finish(), second->data);
}

TEST(chunks, the_name_of_a_large_snapshot_is_stable_and_depends_on_its_last_byte) {
  const auto data = make_snapshot(30 * chunk_bytes);
  auto other = std::string{data->data.text()};
  other.back() ^= 1;
  EXPECT_NE(name_of(*data), name_of({data->index, data->term, {}, slice::copy_of(other)}));
  EXPECT_EQ(name_of(*data), name_of(*make_snapshot(30 * chunk_bytes)));
}

TEST(chunks, a_transfer_stalls_only_after_a_long_time_without_progress) {
  transfer t(2000 * chunk_bytes);
  t.send();
  t.deliver_all();
  for (int i = 0; i < 30; ++i) {
    t.now += chunk_stalled_ns / 2;
    t.send();
    EXPECT_FALSE(t.sender.stalled(t.now));
    t.deliver_all();
  }
  t.now += chunk_stalled_ns + ms;
  EXPECT_TRUE(t.sender.stalled(t.now));
}

TEST(chunks, an_answer_beyond_the_end_is_ignored) {
  transfer t(chunk_bytes);
  t.sender.answered(5 * chunk_bytes, false, 0);
  EXPECT_FALSE(t.sender.complete());
  t.run();
  t.expect_intact();
}

// ---------------------------------------------------------------- rate limit

TEST(byte_rate, over_a_second_no_more_than_the_limit_and_a_chunk_is_sent) {
  for (const std::uint64_t rate :
       {std::uint64_t{100'000}, std::uint64_t{8} << 20, std::uint64_t{64} << 20}) {
    byte_rate limit(rate);
    std::uint64_t sent = 0;
    for (std::uint64_t now = 0; now < 1000 * ms; now += 10 * ms)
      while (limit.allows(now)) {
        limit.spend(chunk_bytes, now);
        sent += chunk_bytes;
      }
    EXPECT_LE(sent, rate + rate / 50 + chunk_bytes) << rate;
    EXPECT_GE(sent + chunk_bytes + rate / 50, rate) << rate << ": the throughput is too low";
  }
}

TEST(byte_rate, an_idle_period_is_not_followed_by_a_burst) {
  byte_rate limit(std::uint64_t{64} << 20);
  limit.spend(chunk_bytes, 0);
  std::uint64_t burst = 0;
  const std::uint64_t later = 60'000 * ms;
  while (limit.allows(later)) {
    limit.spend(chunk_bytes, later);
    burst += chunk_bytes;
  }
  EXPECT_LE(burst, (std::uint64_t{64} << 20) / 50 + chunk_bytes);
}

TEST(byte_rate, zero_is_no_limit) {
  byte_rate limit(0);
  for (int i = 0; i < 1000; ++i) limit.spend(chunk_bytes, 5);
  EXPECT_TRUE(limit.allows(5));
}

/// Returns the receivers of the first 12 chunks, at one chunk a second. A snapshot has three
/// chunks, and a learner needs another snapshot as soon as it has received one.
std::string order_of_chunks(node_id voter) {
  snapshots_out out(chunk_bytes);
  std::uint64_t now = 0;
  std::uint64_t index = 7;
  const auto start_transfer = [&](node_id follower) {
    message m{message_type::snapshot, node_id{1}, follower};
    m.snapshot = make_snapshot(3 * chunk_bytes, ++index, 'a');
    EXPECT_TRUE(out.start(std::move(m), follower == voter, now));
  };
  for (const std::uint64_t id : {2, 3, 4}) start_transfer(node_id{id});
  std::string order;
  for (; order.size() < 12 && now < 30'000 * ms; now += 100 * ms) {
    std::vector<decoded_message> answers;
    out.pump(now, [&](const message& head, const snapshot_chunk& chunk) {
      if (!chunk.data.empty()) order += to_string(head.to);
      auto& a = answers.emplace_back();
      a.msg = head;
      a.msg.from = head.to;
      a.chunk.total = chunk.total;
      a.chunk.offset = chunk.offset + chunk.data.size();
    });
    for (const auto& a : answers) out.answered(a, now);
    node_id done;
    out.finish(now, [&](node_id follower, report_kind kind) {
      EXPECT_EQ(kind, report_kind::snapshot_ok);
      done = follower;
    });
    if (done && done != voter) start_transfer(done);
  }
  return order;
}

TEST(snapshots_out, at_a_limited_rate_followers_take_turns_snapshot_by_snapshot) {
  EXPECT_EQ(order_of_chunks({}), "222333444222");
}

TEST(snapshots_out, a_voter_goes_before_the_learners) {
  EXPECT_EQ(order_of_chunks(node_id{4}), "444222333222");
}

}  // namespace
}  // namespace blixard::raft
