// Tests client sessions, which make commands idempotent: a retried command is answered with its
// first result and is not applied again.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "messages/domain/error_details.hpp"
#include "messages/domain/levels.hpp"
#include "runtime/state/tables/sessions.hpp"
#include "runtime/state/tables/tables.hpp"
#include "tests/unit/state/helpers.hpp"

namespace blixard::state {
namespace {

using testing::code_of;
using testing::fixture;
using verdict = session_table::verdict;

pb::Command in_session(pb::Command c, std::string client, std::uint64_t seq) {
  c.set_client(std::move(client));
  c.set_seq(seq);
  return c;
}

pb::Command cas_command(std::string from, std::string to) {
  pb::Command c;
  c.mutable_kv_cas()->set_key("k");
  c.mutable_kv_cas()->set_expected(std::move(from));
  c.mutable_kv_cas()->set_value(std::move(to));
  return c;
}

TEST(session, a_repeated_command_is_not_executed_again) {
  fixture f;
  f.put("k", "a");
  const auto command = in_session(cas_command("a", "b"), "c1", 1);
  const auto first = f.apply(command);
  EXPECT_FALSE(first.duplicate);
  f.put("k", "a");  // now the cas would succeed again
  const auto second = f.apply(command);
  EXPECT_TRUE(second.duplicate);
  EXPECT_FALSE(second.changed.kv);
  EXPECT_EQ(second.answer->SerializeAsString(), first.answer->SerializeAsString());
  EXPECT_EQ(second.answer->index(), 2) << "the index of the first attempt";
  EXPECT_EQ(f.get("k").kv().value(), "a");
}

TEST(session, failures_are_remembered_too) {
  fixture f;
  const auto command = in_session(cas_command("a", "b"), "c1", 1);
  EXPECT_EQ(code_of(f.run(command)), errc::not_found);
  f.put("k", "a");
  EXPECT_EQ(code_of(f.run(command)), errc::not_found);
  EXPECT_EQ(f.get("k").kv().value(), "a");
}

TEST(session, the_fast_decoder_and_the_protobuf_parser_share_sessions) {
  fixture f;
  const auto fast = in_session(fixture::put_command("k", "v1"), "c", 1);
  f.run(fast);
  // Append the unknown field 2000, which forces the command through the Protobuf parser.
  const auto slow = fast.SerializeAsString() + std::string{"\x82\x7d\x01x", 4};
  EXPECT_TRUE(f.apply_bytes(slow).duplicate);
}

TEST(session, clients_do_not_see_each_others_sequences) {
  fixture f;
  f.run(in_session(fixture::put_command("a", "1"), "c1", 1));
  EXPECT_FALSE(f.apply(in_session(fixture::put_command("b", "1"), "c2", 1)).duplicate);
  EXPECT_FALSE(f.apply(fixture::put_command("c", "1")).duplicate) << "no client, no session";
  EXPECT_EQ(f.sm.size().sessions, 2);
}

TEST(session, commands_within_the_window_may_arrive_in_any_order_and_be_retried) {
  fixture f;
  for (const std::uint64_t seq : {3, 1, 2})
    EXPECT_FALSE(f.apply(in_session(fixture::put_command("k", "v"), "c", seq)).duplicate) << seq;
  for (const std::uint64_t seq : {1, 2, 3})
    EXPECT_TRUE(f.apply(in_session(fixture::put_command("k", "v"), "c", seq)).duplicate) << seq;
}

TEST(session, a_command_older_than_the_window_is_not_run_and_its_outcome_is_unknown) {
  fixture f;
  for (std::uint64_t seq = 1; seq <= limits::session_window + 1; ++seq)
    f.run(in_session(fixture::put_command("k", std::to_string(seq)), "c", seq));
  const auto old = f.apply(in_session(fixture::put_command("k", "1"), "c", 1));
  EXPECT_EQ(code_of(*old.answer), errc::internal)
      << "the error must not imply that the command was never applied";
  EXPECT_FALSE(old.duplicate);
  EXPECT_NE(f.get("k").kv().value(), "1");
  EXPECT_TRUE(f.apply(in_session(fixture::put_command("k", "2"), "c", 2)).duplicate);
}

TEST(session, sequence_numbers_start_at_one_and_client_names_are_limited) {
  fixture f;
  EXPECT_EQ(code_of(f.run(in_session(fixture::put_command("k", "v"), "c", 0))),
            errc::invalid_argument);
  EXPECT_EQ(code_of(f.run(in_session(fixture::put_command("k", "v"), std::string(256, 'c'), 1))),
            errc::invalid_argument);
  EXPECT_EQ(f.sm.size().sessions, 0);
  EXPECT_EQ(f.sm.size().keys, 0);
}

/// A state machine at the tested feature level. Unlike level 0, it detects a different command that
/// reuses a sequence number.
struct raised_fixture : fixture {
  raised_fixture() {
    auto n = node_of(1);
    n.set_level(limits::level);
    register_node(n);
    pb::Command c;
    c.mutable_cluster_level()->set_level(testing::tested_level());
    EXPECT_EQ(code_of(run(c)), errc::ok);
  }
};

TEST(session, a_different_command_with_the_same_sequence_number_is_rejected) {
  raised_fixture f;
  f.run(in_session(fixture::put_command("a", "1"), "c", 1));
  const auto other = f.apply(in_session(fixture::put_command("a", "2"), "c", 1));
  EXPECT_EQ(code_of(*other.answer), errc::conflict);
  EXPECT_EQ(details_of(*other.answer).cause, error_cause::sequence_reused);
  EXPECT_FALSE(other.duplicate);
  EXPECT_EQ(f.get("a").kv().value(), "1");
  auto again = in_session(fixture::put_command("a", "1"), "c", 1);
  again.set_time_ms(99);  // a retry has a different timestamp
  EXPECT_TRUE(f.apply(again).duplicate);
}

TEST(session, a_retried_create_may_carry_a_different_placement_decision) {
  raised_fixture f;
  auto create = in_session(fixture::create_command(fixture::spec_of("web"), 1), "c", 1);
  create.mutable_vm_create()->set_uuid("0123456789abcdef");
  EXPECT_EQ(code_of(f.run(create)), errc::ok);
  create.mutable_vm_create()->mutable_decision()->set_node(7);
  create.mutable_vm_create()->set_uuid("another uuid too");
  create.mutable_vm_create()->set_disk_id("and a disk's id.");
  EXPECT_TRUE(f.apply(create).duplicate);
  create.mutable_vm_create()->mutable_spec()->set_vcpus(2);
  EXPECT_EQ(code_of(f.run(create)), errc::conflict);
}

TEST(session, a_retried_failure_returns_the_same_text_even_after_a_snapshot) {
  raised_fixture f;
  const auto twice = in_session(fixture::create_command(fixture::spec_of("web"), 1), "c", 2);
  f.run(in_session(fixture::create_command(fixture::spec_of("web"), 1), "c", 1));
  const auto first = f.run(twice);
  EXPECT_EQ(first.message(), "VM 'web' exists");
  const auto same = [&](const pb::Answer& again) {
    EXPECT_EQ(again.message(), first.message());
    EXPECT_EQ(again.hint(), first.hint());
  };
  same(*f.apply(twice).answer);
  machine restored;
  const auto bytes = f.sm.view().encode({});
  ASSERT_TRUE(restored.load({bytes.data(), bytes.size()}));
  EXPECT_EQ(restored.digest(), f.sm.digest());
  const auto again =
      restored.apply({restored.applied_term(), restored.applied_index().next(), entry_kind::normal,
                      slice::copy_of(testing::with_caller(restored, twice).SerializeAsString())});
  EXPECT_TRUE(again.duplicate);
  same(*again.answer);
}

TEST(session, the_text_of_an_answer_is_not_part_of_the_digest) {
  session_table a;
  session_table b;
  a.remember("c", 1, 7, "answer", 1, "no node can take it");
  b.remember("c", 1, 7, "answer", 1, "it fits nowhere");
  EXPECT_EQ(a.sum(), b.sum());
  EXPECT_NE(*a.look_up("c", 1).texts, *b.look_up("c", 1).texts);
}

TEST(session, the_details_of_an_error_are_repeated_but_are_not_part_of_the_digest) {
  raised_fixture raised;
  fixture at_level_0;
  const auto create = fixture::create_command(fixture::spec_of("web"), 1);
  at_level_0.register_node(fixture::node_of(1));
  for (auto* f : std::array<fixture*, 2>{&raised, &at_level_0}) {
    f->run(create);
    ASSERT_EQ(code_of(f->run(in_session(create, "c", 1))), errc::already_exists);
    pb::Answer digested;
    ASSERT_TRUE(digested.ParseFromString(*f->sm.contents().sessions.look_up("c", 1).answer));
    EXPECT_FALSE(digested.has_details());
  }
  const auto repeated = raised.run(in_session(create, "c", 1));
  EXPECT_EQ(details_of(repeated).names.size(), testing::tested_level() >= codes_level ? 1U : 0U);
}

TEST(session, at_level_0_only_the_sequence_number_identifies_a_retry) {
  fixture f;
  f.run(in_session(fixture::put_command("a", "1"), "c", 1));
  EXPECT_TRUE(f.apply(in_session(fixture::put_command("a", "2"), "c", 1)).duplicate);
}

TEST(session, a_command_from_an_evicted_client_is_not_applied_twice) {
  raised_fixture f;
  f.run(in_session(fixture::put_command("a", "1"), "forgotten", 7));
  for (std::size_t i = 0; i < limits::sessions_max; ++i)
    f.run(in_session(fixture::put_command("b", "1"), "c" + std::to_string(i), 1 + i % 9));
  f.put("a", "2");
  const auto again = f.apply(in_session(fixture::put_command("a", "1"), "forgotten", 7));
  EXPECT_EQ(code_of(*again.answer), errc::internal)
      << "the outcome is reported as unknown; the command was in fact applied";
  EXPECT_EQ(f.get("a").kv().value(), "2");
  // The forgotten client's record survives a snapshot, and the client can continue with its next
  // command.
  machine other;
  const auto bytes = f.sm.view().encode({});
  ASSERT_TRUE(other.load(bytes.bytes()));
  EXPECT_EQ(other.digest(), f.sm.digest());
  EXPECT_EQ(f.sm.digest(), f.sm.digest_from_scratch());
  EXPECT_EQ(code_of(f.run(in_session(fixture::put_command("a", "3"), "forgotten", 8))), errc::ok);
  EXPECT_EQ(code_of(f.run(in_session(fixture::put_command("a", "1"), "forgotten", 7))),
            errc::internal);
  EXPECT_EQ(f.get("a").kv().value(), "3");
  EXPECT_EQ(f.sm.digest(), f.sm.digest_from_scratch());
}

// ---------------------------------------------------------------- the table and its bounds

TEST(session_table, evicts_the_least_recently_active_client) {
  session_table t{{.clients = 2, .results = 100, .window = 10}};
  t.remember("a", 1, 1, "ra");
  t.remember("b", 1, 2, "rb");
  t.touch("a", 3);
  t.remember("c", 1, 4, "rc");
  EXPECT_EQ(t.look_up("a", 1).what, verdict::repeated);
  EXPECT_EQ(t.look_up("b", 1).what, verdict::fresh)
      << "the client was evicted entirely, so it counts as new";
  EXPECT_EQ(*t.look_up("c", 1).answer, "rc");
  EXPECT_EQ(t.clients().size(), 2);
  EXPECT_EQ(t.results().size(), 2);
}

TEST(session_table, remembers_the_highest_sequence_number_of_a_limited_number_of_evicted_clients) {
  session_table t{{.clients = 1, .results = 100, .window = 10, .forgotten = 2}};
  t.remember("a", 3, 1, "x", 9);
  t.remember("a", 5, 2, "x", 9);
  for (std::uint64_t i = 0; i < 2; ++i) t.remember(std::string(1, 'b' + i), 1, 3 + i, "x", 9);
  EXPECT_EQ(t.look_up("a", 5, 9).what, verdict::forgotten);
  EXPECT_EQ(t.look_up("a", 4, 9).what, verdict::forgotten)
      << "it is unknown whether this command was applied";
  EXPECT_EQ(t.look_up("a", 6, 9).what, verdict::fresh);
  t.remember("d", 1, 5, "x", 9);
  EXPECT_EQ(t.former().size(), 2);
  EXPECT_EQ(t.look_up("a", 5, 9).what, verdict::fresh)
      << "once its record is evicted too, the client counts as new";
}

TEST(session_table, a_returning_client_keeps_its_record_when_it_evicts_another) {
  session_table t{{.clients = 1, .results = 100, .window = 10, .forgotten = 1}};
  t.remember("a", 5, 1, "x", 9);
  t.remember("b", 1, 2, "x", 9);
  t.remember("a", 6, 3, "x", 9);
  EXPECT_EQ(t.look_up("a", 5, 9).what, verdict::forgotten);
  EXPECT_EQ(t.look_up("b", 1, 9).what, verdict::forgotten);
}

TEST(session_table, evicts_the_oldest_answer_but_remembers_that_the_command_was_seen) {
  session_table t{{.clients = 10, .results = 2, .window = 10}};
  t.remember("a", 5, 1, "x");
  t.remember("b", 1, 2, "y");
  t.remember("b", 2, 3, "z");
  EXPECT_EQ(t.look_up("a", 5).what, verdict::forgotten);
  EXPECT_EQ(t.look_up("a", 5).floor, 5);
  EXPECT_EQ(t.look_up("a", 6).what, verdict::fresh);
  EXPECT_EQ(t.look_up("b", 1).what, verdict::repeated);
}

TEST(session_table, evicts_the_oldest_answers_when_over_the_byte_limit) {
  session_table t{{.clients = 10, .results = 10, .window = 10, .bytes = 1000}};
  t.remember("a", 1, 1, std::string(900, 'x'));
  t.remember("b", 1, 2, std::string(100, 'y'));
  EXPECT_EQ(t.look_up("a", 1).what, verdict::repeated);
  t.remember("b", 2, 3, "z");
  EXPECT_EQ(t.look_up("a", 1).what, verdict::forgotten);
  EXPECT_EQ(t.look_up("b", 1).what, verdict::repeated);
  t.remember("b", 3, 4, std::string(5000, 'z'));
  EXPECT_EQ(t.look_up("b", 3).what, verdict::repeated) << "the latest answer is always kept";
  EXPECT_EQ(t.results().size(), 1);
  t.remember("b", 4, 5, std::string(1000, 'z'));
  EXPECT_EQ(t.look_up("b", 4).what, verdict::repeated)
      << "evicted answers do not count towards the limit";
  EXPECT_EQ(t.results().size(), 1);
}

TEST(session_table, the_incremental_checksum_matches_the_contents) {
  session_table t{{.clients = 3, .results = 8, .window = 4}};
  std::uint64_t index = 0;
  for (std::uint64_t i = 0; i < 200; ++i) {
    const std::string client(1, static_cast<char>('a' + i * 7 % 5));
    if (t.look_up(client, i / 5 + 1).what == verdict::fresh)
      t.remember(client, i / 5 + 1, ++index, "answer " + std::to_string(i));
    else
      t.touch(client, ++index);
    std::size_t counted = 0;
    t.clients().for_each([&](const session& s) { counted += s.results; });
    ASSERT_EQ(t.sum_from_scratch(), t.sum()) << i;
    ASSERT_EQ(counted, t.results().size()) << i;
    ASSERT_LE(t.clients().size(), 3);
    ASSERT_LE(t.results().size(), 8);
  }
}

}  // namespace
}  // namespace blixard::state
