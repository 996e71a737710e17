// Tests the puts that are answered at their commit and applied later: that their answers are right,
// and that nothing can miss them.
#include <gtest/gtest.h>

#include <map>

#include "messages/byte_limits.hpp"
#include "messages/proto.hpp"
#include "runtime/consensus/member/state_replica.hpp"
#include "tests/unit/state/key_batches.hpp"

namespace blixard::consensus {
namespace {

using state::testing::batch_of;
using state::testing::code_of;
using state::testing::fixture;

/// A leader's replica. Each caller is known by its request ID.
struct leading_replica final : state_replica::listener {
  explicit leading_replica(fixture f = at_batches_level())
      : replica(*this, std::move(f.sm), std::make_shared<const pb::Node>(fixture::node_of(1)), {}),
        committed_to(replica.state().applied_index()) {}

  static fixture at_batches_level() {
    fixture f;
    state::testing::raise_level_to(f, key_batches_level);
    return f;
  }

  /// Commits one entry, with a caller for each batch size.
  void commit(const pb::Command& c, const std::vector<std::uint16_t>& batch_sizes = {0}) {
    committed batch;
    committed_to = committed_to.next();
    batch.entries.push_back({term{1}, committed_to, entry_kind::normal, to_slice(c)});
    for (const auto size : batch_sizes)
      batch.origins.emplace_back(committed_to, origin{.where = origin::kind::connection,
                                                      .batch_size = size,
                                                      .request = request_id{callers++}});
    replica.apply(std::move(batch));
  }
  [[nodiscard]] pb::KvItem stored(const std::string& key) const {
    pb::Query q;
    q.mutable_kv_get()->set_key(key);
    return replica.state().answer(q).kv();
  }

  void answer(const origin& to, const entry&, pb::Answer& a) override {
    answers[to.request.value()] = a;
  }
  void answer_puts(const origin& to, slice a) override {
    EXPECT_TRUE(parse(answers[to.request.value()], a));
  }
  void evaluate(const ready_reads&) override { read_value = stored("k").value(); }
  void state_applied(log_index index) override { reported = index; }
  void entry_applied(const entry&) override {}
  void refuse(const origin&, const error&) override {}
  void new_state() override {}
  void on_inventory_changed() override {}
  void on_nodes_changed(std::vector<state::leaseholder>&&, voter_set&&) override {}
  void all_vms(vm_sync&&) override {}
  void vms_changed(vm_update&&) override {}
  void load(const snapshot&) override {}
  void forward_read(read_request&) override {}

  state_replica replica;
  log_index committed_to;
  log_index reported;
  std::uint64_t callers = 0;
  std::map<std::uint64_t, pb::Answer> answers;
  std::string read_value;
};

TEST(early_answer, each_caller_gets_the_versions_that_its_puts_have_once_they_are_applied) {
  leading_replica l;
  l.commit(batch_of({{"a", "1"}, {"b", "2"}, {"c", "3"}, {"d", "4"}}), {0, 2, 1});
  ASSERT_EQ(l.answers.size(), 3U);
  EXPECT_EQ(l.stored("a").version(), 0U) << "it is not applied yet";
  EXPECT_FALSE(l.reported);
  l.replica.apply_answered();
  EXPECT_EQ(l.reported, l.committed_to);
  ASSERT_EQ(l.answers[1].kv_answers().answers_size(), 2);
  ASSERT_EQ(l.answers[2].kv_answers().answers_size(), 1);
  std::string keys;
  for (const auto& a :
       {l.answers[0], l.answers[1].kv_answers().answers(0), l.answers[1].kv_answers().answers(1),
        l.answers[2].kv_answers().answers(0)}) {
    keys += a.kv().key();
    EXPECT_EQ(a.kv().version(), l.stored(a.kv().key()).version());
    EXPECT_EQ(a.index(), l.committed_to.value());
  }
  EXPECT_EQ(keys, "abcd");
}

TEST(early_answer, versions_continue_after_those_of_puts_that_are_not_applied_yet) {
  leading_replica l;
  l.commit(batch_of({{"a", "1"}, {"b", "2"}, {"c", "3"}}), {3});
  l.commit(fixture::put_command("d", "4"));
  l.replica.apply_answered();
  EXPECT_EQ(l.answers[1].kv().version(), l.stored("d").version());
  EXPECT_EQ(l.stored("d").version(), l.stored("c").version() + 1);
}

TEST(early_answer, a_read_a_conditional_write_and_a_tick_all_find_the_put) {
  leading_replica l;
  l.commit(fixture::put_command("k", "1"));
  l.replica.read({l.committed_to, {}});
  EXPECT_EQ(l.read_value, "1");

  l.commit(fixture::put_command("k", "2"));
  auto conditional = fixture::put_command("k", "3");
  conditional.mutable_kv_put()->set_if_version_set(true);
  conditional.mutable_kv_put()->set_if_version(l.answers[1].kv().version());
  l.commit(conditional);
  EXPECT_EQ(code_of(l.answers[2]), errc::ok);

  l.commit(fixture::put_command("k", "4"));
  EXPECT_EQ(l.stored("k").value(), "3");
  l.replica.tick();
  EXPECT_EQ(l.stored("k").value(), "4");
}

TEST(early_answer, a_refused_put_does_not_affect_its_neighbours) {
  leading_replica l;
  l.commit(batch_of({{"a", "1"}, {"", "2"}, {std::string(1025, 'k'), "3"}, {"d", "4"}}), {0, 0, 2});
  EXPECT_EQ(l.answers[0].kv().version(), l.stored("a").version());
  EXPECT_EQ(code_of(l.answers[1]), errc::invalid_argument);
  EXPECT_EQ(code_of(l.answers[2].kv_answers().answers(0)), errc::too_large);
  EXPECT_EQ(l.answers[2].kv_answers().answers(1).kv().version(), l.stored("d").version());
  EXPECT_NE(l.stored("d").version(), 0U);
}

TEST(early_answer, the_size_limit_counts_the_puts_that_are_not_applied_yet) {
  auto f = leading_replica::at_batches_level();
  state::testing::fill(f.sm);
  const std::string value((limits::state_max_bytes - f.sm.size().bytes) * 2 / 3, 'v');
  leading_replica l{std::move(f)};
  l.commit(fixture::put_command("first", value));
  ASSERT_EQ(l.replica.last_answered(), l.committed_to);
  l.commit(fixture::put_command("second", value));
  EXPECT_EQ(code_of(l.answers[0]), errc::ok);
  EXPECT_EQ(code_of(l.answers[1]), errc::quota_exceeded);
  EXPECT_EQ(l.stored("first").value(), value);
}

TEST(early_answer, an_entry_without_a_caller_is_applied_at_once) {
  leading_replica l;
  l.commit(fixture::put_command("k", "1"), {});
  EXPECT_EQ(l.stored("k").value(), "1");
}

}  // namespace
}  // namespace blixard::consensus
