// Tests that the client sends waiting puts and gets as batches, and that callers do not notice.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <deque>
#include <optional>

#include "messages/domain/levels.hpp"
#include "messages/key_batches.hpp"
#include "messages/proto.hpp"
#include "runtime/base/os/clocks.hpp"
#include "runtime/client/batcher.hpp"
#include "runtime/client/client.hpp"
#include "tests/unit/client/fake_node.hpp"

namespace blixard::client {
namespace {

using test::fake_node;
using testing::ElementsAre;

class batching : public testing::Test {
 protected:
  void connect(std::uint32_t level = key_batches_level) {
    node.cluster_level = other.cluster_level = level;
    to.emplace(options{.addresses = {node.where(), other.where()}});
    put("connect");
    node.answer(received(1)[0], {});
    wait_for_answers();
    results.clear();
  }
  call_id submit(frame_kind kind, slice body, std::uint32_t timeout_ms) {
    return to->submit({kind, std::move(body), {}, timeout_ms},
                      [&a = results.emplace_back()](const reply& r) {
                        if (!r) return a.set_error(static_cast<std::uint32_t>(r.error().code));
                        EXPECT_TRUE(a.ParseFromArray(r->data(), static_cast<int>(r->size())));
                      });
  }
  call_id put(const std::string& key, std::size_t bytes = 1, std::uint32_t timeout_ms = 10'000) {
    pb::Command c;
    c.set_time_ms(1);
    c.mutable_kv_put()->set_key(key);
    c.mutable_kv_put()->set_value(std::string(bytes, 'v'));
    return submit(frame_kind::command, to_slice(c), timeout_ms);
  }
  void get(const std::string& key) {
    pb::Query q;
    q.mutable_kv_get()->set_key(key);
    submit(frame_kind::query, to_slice(q), 10'000);
  }
  template <class Done>
  void until(const Done& done) {
    const auto deadline = monotonic_ns() + 10'000'000'000;
    while (!done()) {
      ASSERT_LT(monotonic_ns(), deadline);
      to->poll(1);
      node.turn();
      other.turn();
    }
  }
  void wait_for_answers() {
    until([this] { return to->outstanding() == 0; });
  }
  std::deque<fake_node::received_request> received(std::size_t frames, fake_node* by = nullptr) {
    auto& requests = (by != nullptr ? *by : node).requests;
    until([&] { return requests.size() >= frames; });
    return std::exchange(requests, {});
  }
  /// Returns the number of operations in each frame, or 0 for one that is not a batch.
  std::vector<std::size_t> batch_sizes(std::size_t frames) {
    std::vector<std::size_t> out;
    for (const auto& r : received(frames)) out.push_back(batches::size_of(r.header.kind, r.body));
    return out;
  }
  /// A version of 0 leaves that operation out.
  static pb::Answer answer_with(const std::vector<std::uint64_t>& versions) {
    pb::Answer all;
    for (const auto version : versions)
      if (auto& one = *all.mutable_kv_answers()->add_answers(); version != 0)
        one.mutable_kv()->set_version(version);
    return all;
  }
  [[nodiscard]] std::vector<std::uint64_t> versions() const {
    std::vector<std::uint64_t> out;
    for (const auto& a : results) out.push_back(a.kv().version());
    return out;
  }

  fake_node node{1};
  fake_node other{2};
  std::optional<client> to;
  std::deque<pb::Answer> results;
};

TEST_F(batching, waiting_puts_and_gets_share_a_frame_each_and_get_their_own_answers) {
  connect();
  put("a");
  get("b");
  const auto cancelled = put("c");
  put("d");
  get("e");
  const auto frames = received(2);
  ASSERT_EQ(frames[0].command().kv_puts().puts_size(), 3);
  EXPECT_EQ(frames[0].command().kv_puts().puts(2).key(), "d");
  EXPECT_EQ(frames[1].query().kv_gets().gets(1).key(), "e");
  to->cancel(cancelled);
  node.answer(frames[1], answer_with({2, 5}));
  node.answer(frames[0], answer_with({1, 3, 4}));
  wait_for_answers();
  EXPECT_THAT(versions(), ElementsAre(1, 2, 0, 4, 5));
}

TEST_F(batching, a_cluster_that_does_not_know_batches_gets_none) {
  connect(key_batches_level - 1);
  put("a");
  put("b");
  EXPECT_THAT(batch_sizes(2), ElementsAre(0, 0));
}

TEST_F(batching, another_command_a_large_put_or_another_timeout_ends_a_batch) {
  connect();
  const auto two_puts = [this](std::uint32_t timeout_ms = 10'000) {
    put("a", 1, timeout_ms);
    put("b", 1, timeout_ms);
  };
  two_puts();
  submit(frame_kind::command, slice::copy_of("x"), 10'000);
  two_puts();
  put("large", batches::put_max_bytes);
  two_puts();
  two_puts(20'000);
  EXPECT_THAT(batch_sizes(6), ElementsAre(2, 0, 2, 0, 2, 2));
}

TEST_F(batching, a_batch_is_limited_in_bytes_and_ends_at_the_limit_of_its_connection) {
  connect();
  constexpr std::size_t fitting = 9;
  for (std::size_t i = 0; i < fitting + 2; ++i) put("k", batcher::batch_max_bytes / fitting - 20);
  EXPECT_THAT(batch_sizes(2), ElementsAre(fitting, 2));
  for (std::size_t i = 0; i < 2 * limits::client_outstanding_max; ++i) put("k");
  EXPECT_THAT(batch_sizes(3), ElementsAre(limits::client_outstanding_max - fitting - 2,
                                          limits::client_outstanding_max, fitting + 2));
}

TEST_F(batching, a_get_that_was_left_out_is_sent_again_by_itself) {
  connect();
  for (const auto* key : {"a", "b", "c"}) get(key);
  node.answer(received(1)[0], answer_with({1, 0, 0}));
  for (const auto& again : received(2)) {
    pb::Answer a;
    a.mutable_kv()->set_version(again.query().kv_get().key() == "b" ? 2 : 3);
    node.answer(again, a);
  }
  wait_for_answers();
  EXPECT_THAT(versions(), ElementsAre(1, 2, 3));
}

TEST_F(batching, a_batch_that_a_stopping_node_refuses_goes_to_the_next_in_its_order) {
  connect();
  put("a");
  put("b");
  pb::Answer refusal;
  refusal.set_error(static_cast<std::uint32_t>(errc::unavailable));
  node.answer(received(1)[0], refusal);
  const auto again = received(1, &other)[0];
  ASSERT_EQ(again.command().kv_puts().puts_size(), 2);
  EXPECT_EQ(again.command().kv_puts().puts(0).key(), "a");
  refusal.set_error(static_cast<std::uint32_t>(errc::permission_denied));
  other.answer(again, refusal);
  wait_for_answers();
  for (const auto& a : results) EXPECT_EQ(a.error(), refusal.error());
}

TEST_F(batching, puts_that_may_have_been_sent_are_never_sent_again) {
  connect();
  for (const auto* key : {"a", "b", "c"}) put(key);
  node.answer(received(1)[0], answer_with({1}));  // too short, which ends the connection
  wait_for_answers();
  EXPECT_EQ(results[0].kv().version(), 1U);
  EXPECT_EQ(results[1].error(), static_cast<std::uint32_t>(errc::connection_lost));
  EXPECT_EQ(results[2].error(), static_cast<std::uint32_t>(errc::connection_lost));
  EXPECT_TRUE(other.requests.empty());
}

}  // namespace
}  // namespace blixard::client
