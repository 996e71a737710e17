// Tests the adaptive window of in-flight appends against a simulated network link and follower
// disk. Time is virtual, in microseconds.
#include "runtime/consensus/raft/window.hpp"

#include <gtest/gtest.h>

#include <deque>

#include "tests/unit/consensus/raft/cluster.hpp"

namespace blixard::raft::test {
namespace {

using amount = flight_window::amount;

constexpr amount limits{256, 16 << 20};

// The delays between a leader that always has data to send and its acknowledgements: half a round
// trip, the follower's CPU, a disk that syncs all waiting messages together, and half a round trip
// back. One acknowledgement covers all messages of a sync.
struct follower {
  std::uint64_t round_trip_us = 100;
  std::uint64_t sync_us = 100;
  // disk throughput, in addition to the sync time; 0 means unlimited
  std::uint64_t bytes_per_us = 500;
  std::uint64_t message_us = 0;  // CPU time per message
  std::uint64_t message_bytes = 4096;
};

struct outcome {
  amount window;
  std::uint64_t acknowledged = 0;  // messages acknowledged in the second half of the run
  std::uint64_t mean_queue = 0;    // mean number of messages in flight in the second half
};

class link {
 public:
  link(flight_window& window, bool has_clock) : window_(window), has_clock_(has_clock) {}

  outcome saturate(const follower& f, std::uint64_t duration_us) {
    outcome out;
    std::uint64_t depths = 0;
    const auto end = now_ + duration_us;
    const auto half = now_ + duration_us / 2;
    for (; now_ < end; ++now_) {
      const auto got = acknowledge(f);
      if (now_ >= half) {
        out.acknowledged += got;
        depths += in_flight_;
      }
      send(f);
      write(f);
    }
    out.window = window_.allowed();
    out.mean_queue = depths / (duration_us / 2);
    return out;
  }

 private:
  struct append {
    std::uint64_t due_us = 0;  // when the current stage of the append's path ends
    flight_window::mark mark;
  };

  void send(const follower& f) {
    while (!window_.is_full({in_flight_, in_flight_ * f.message_bytes})) {
      ++in_flight_;
      busy_until_ = std::max(busy_until_, now_ + f.round_trip_us / 2) + f.message_us;
      const auto mark =
          window_.sent({in_flight_, in_flight_ * f.message_bytes}, has_clock_ ? now_ : 0);
      outbound_.push_back({busy_until_, mark});
    }
  }
  void write(const follower& f) {
    if (!writing_.empty() && writing_.front().due_us <= now_) {
      for (auto& a : writing_) inbound_.push_back({now_ + f.round_trip_us / 2, a.mark});
      writing_.clear();
    }
    if (!writing_.empty()) return;
    for (; !outbound_.empty() && outbound_.front().due_us <= now_; outbound_.pop_front())
      writing_.push_back(outbound_.front());
    const auto bytes = writing_.size() * f.message_bytes;
    const auto took = f.sync_us + (f.bytes_per_us == 0 ? 0 : bytes / f.bytes_per_us);
    for (auto& a : writing_) a.due_us = now_ + took;
  }
  std::uint64_t acknowledge(const follower& f) {
    std::uint64_t got = 0;
    flight_window::mark newest;
    for (; !inbound_.empty() && inbound_.front().due_us <= now_; inbound_.pop_front(), ++got)
      newest = inbound_.front().mark;
    in_flight_ -= got;
    if (got != 0) window_.acknowledged({got, got * f.message_bytes}, newest, now_);
    return got;
  }

  flight_window& window_;
  bool has_clock_;
  std::uint64_t now_ = 1;
  std::uint64_t in_flight_ = 0;
  std::uint64_t busy_until_ = 0;
  std::deque<append> outbound_, writing_, inbound_;
};

struct comparison {
  outcome deep;      // with a window fixed at the limits
  outcome adaptive;  // with the adaptive window
};

comparison compare(const follower& f, std::uint64_t duration_us) {
  flight_window fixed(limits);
  flight_window adapting(limits);
  return {link(fixed, false).saturate(f, duration_us),
          link(adapting, true).saturate(f, duration_us)};
}

void expect_no_loss(const comparison& c) {
  EXPECT_GE(c.adaptive.acknowledged * 100, c.deep.acknowledged * 95);
}

TEST(window, stays_at_its_limits_without_a_clock) {
  flight_window w(limits);
  EXPECT_EQ(link(w, false).saturate({}, 100'000).window.messages, limits.messages);
  EXPECT_EQ(w.shortest_us(), 0u);
}

TEST(window, is_unbounded_if_no_limits_are_configured) {
  flight_window w({0, 0});
  for (std::uint64_t now = 1000; now < 1'000'000; now += 1000) {
    const auto mark = w.sent({50, 50'000}, now);
    w.acknowledged({50, 50'000}, mark, now + 500);
  }
  EXPECT_FALSE(w.is_full({1'000'000, std::uint64_t{1} << 40}));
}

// Disk throughput is the bottleneck, so 256 messages in flight would be far too many.
TEST(window, shrinks_to_the_throughput_of_a_slow_disk) {
  const auto c = compare({.sync_us = 20, .bytes_per_us = 20}, 4'000'000);
  expect_no_loss(c);
  EXPECT_LT(c.adaptive.mean_queue, c.deep.mean_queue / 8);
}

TEST(window, shrinks_to_the_throughput_of_a_slow_cpu) {
  const auto c = compare({.message_us = 20}, 2'000'000);
  expect_no_loss(c);
  EXPECT_LT(c.adaptive.mean_queue, c.deep.mean_queue / 4);
}

// Each sync is expensive but covers all waiting messages, so a larger window always increases
// throughput.
TEST(window, does_not_limit_throughput_where_a_larger_window_helps) {
  expect_no_loss(compare({.round_trip_us = 20'000, .bytes_per_us = 0}, 4'000'000));
  expect_no_loss(compare({.round_trip_us = 50, .sync_us = 8'000, .bytes_per_us = 0}, 8'000'000));
  expect_no_loss(compare({.round_trip_us = 0, .sync_us = 200, .bytes_per_us = 0}, 1'000'000));
}

TEST(window, is_bounded_by_bytes_for_large_messages) {
  const auto c = compare({.bytes_per_us = 50, .message_bytes = 1 << 20}, 20'000'000);
  expect_no_loss(c);
  EXPECT_LT(c.adaptive.mean_queue, c.deep.mean_queue / 2);
}

TEST(window, follows_a_disk_that_becomes_slow_and_fast_again) {
  flight_window w(limits);
  link l(w, true);
  const follower fast{.round_trip_us = 5'000, .bytes_per_us = 500};
  const follower slow{.round_trip_us = 5'000, .bytes_per_us = 10};
  const auto before = l.saturate(fast, 2'000'000);
  const auto meanwhile = l.saturate(slow, 4'000'000);
  const auto after = l.saturate(fast, 4'000'000);
  EXPECT_GT(before.window.messages, 100u);
  EXPECT_LT(meanwhile.window.messages, 40u);
  EXPECT_GE(after.acknowledged * 100, before.acknowledged * 2 * 95);
}

// After ten seconds without a shorter delay, the window shrinks briefly to measure the delay again.
TEST(window, learns_that_a_route_became_longer) {
  flight_window w(limits);
  link l(w, true);
  l.saturate({.message_us = 20}, 1'000'000);
  const follower longer{.round_trip_us = 5'000, .bytes_per_us = 0};
  const auto after = l.saturate(longer, 24'000'000);
  EXPECT_GT(w.shortest_us(), 4'000u);
  EXPECT_LT(w.shortest_us(), 8'000u);
  flight_window fixed(limits);
  const auto deep = link(fixed, false).saturate(longer, 24'000'000);
  EXPECT_GE(after.acknowledged * 100, deep.acknowledged * 95);
}

// The delay caused by the window's own queue is never mistaken for network delay.
TEST(window, does_not_grow_because_of_its_own_queue) {
  flight_window w(limits);
  link l(w, true);
  const follower slow{.sync_us = 20, .bytes_per_us = 20};
  const auto soon = l.saturate(slow, 2'000'000);
  const auto late = l.saturate(slow, 60'000'000);
  EXPECT_LE(late.window.messages, soon.window.messages * 2);
}

TEST(window, does_not_shrink_when_there_is_little_to_send) {
  flight_window w(limits);
  link l(w, true);
  const auto before = l.saturate({.round_trip_us = 5'000}, 2'000'000);
  std::uint64_t now = 10'000'000;
  for (int i = 0; i < 1000; ++i, now += 6'000) {
    const auto mark = w.sent({1, 100}, now);
    w.acknowledged({1, 100}, mark, now + 5'200);
  }
  EXPECT_GE(w.allowed().messages * 2, before.window.messages);
}

TEST(window, one_pause_of_a_follower_does_not_close_it) {
  flight_window w(limits);
  link l(w, true);
  const auto before = l.saturate({.round_trip_us = 5'000}, 2'000'000);
  const auto mark = w.sent({256, 256 * 4096}, 3'000'000);
  w.acknowledged({256, 256 * 4096}, mark, 3'900'000);
  EXPECT_GE(w.allowed().messages * 2, before.window.messages);
}

// The core has one window per follower, and measures delays with the time that the driver passes
// in.
TEST(window, adapts_to_the_delay_of_each_follower_separately) {
  cluster c({{1, 2, 3}, {}, [](config& k) {
               k.prevote = k.check_quorum = false;
               k.max_inflight_msgs = 64;
             }});
  c.elect(1);
  std::uint64_t us = 1;
  const auto answers = [&](std::uint64_t from) {
    c.at(1).set_clock_us(us);
    message m{message_type::append_resp, node_id{from}, node_id{1}};
    m.term = c.at(1).current_term();
    m.match = c.at(1).status().peers[from - 1].next.prev();
    ASSERT_TRUE(c.at(1).step(std::move(m)));
  };
  for (int i = 0; i < 30; ++i) {
    c.at(1).set_clock_us(us);
    for (int n = 0; n < 70; ++n) {  // more than the limit, so both windows fill up
      c.propose(1, "x");
      c.take(1);
    }
    c.network.clear();
    us += 100;
    answers(2);
    us += i == 0 ? 0 : 50'000;
    answers(3);
  }
  const auto peers = c.at(1).status().peers;
  EXPECT_EQ(peers[1].window_messages, 64u);
  EXPECT_EQ(peers[1].delay_us, 100u);
  EXPECT_EQ(peers[2].window_messages, flight_window::floor.messages);
}

}  // namespace
}  // namespace blixard::raft::test
