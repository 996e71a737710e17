// Tests batches of puts and gets: their wire form against Protobuf, and what the state machine does
// with them.
#include "messages/key_batches.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <map>
#include <random>

#include "messages/byte_limits.hpp"
#include "messages/proto.hpp"
#include "runtime/state/tables/key_requests.hpp"
#include "runtime/state/tables/tables.hpp"
#include "tests/unit/state/key_batches.hpp"

namespace blixard::state {
namespace {

using batches::form;
using testing::batch_of;
using testing::code_of;
using testing::fixture;
using testing::raise_level_to;

pb::Query gets_of(const std::vector<std::string>& keys) {
  pb::Query q;
  for (const auto& key : keys) q.mutable_kv_gets()->add_gets()->set_key(key);
  return q;
}

std::vector<batches::operation> operations_in(frame_kind kind, std::string_view request) {
  std::vector<batches::operation> out;
  (void)batches::read(kind, request, out);
  return out;
}

/// Returns `good` cut off at every length, and with every single bit flipped.
std::vector<std::string> damaged_forms_of(const std::string& good) {
  std::vector<std::string> out{good + good};
  for (std::size_t size = 0; size <= good.size(); ++size) out.push_back(good.substr(0, size));
  for (std::size_t bit = 0; bit < 8 * good.size(); ++bit)
    out.emplace_back(good)[bit / 8] ^= static_cast<char>(1 << bit % 8);
  return out;
}

TEST(batch_format, puts_are_read_as_protobuf_reads_them_or_declined) {
  auto lone = fixture::put_command("key", std::string(130, 'v'));
  lone.set_time_ms(1234);
  for (const auto& good : {lone, batch_of({{"a", "1"}, {"b", ""}, {"", "3"}, {"", ""}})}) {
    std::size_t accepted = 0;
    for (const auto& bytes : damaged_forms_of(good.SerializeAsString())) {
      const auto puts = operations_in(frame_kind::command, bytes);
      if (puts.empty()) continue;
      ++accepted;
      pb::Command c;
      ASSERT_TRUE(c.ParseFromString(bytes) && c.client().empty() && !c.has_who());
      ASSERT_EQ(puts.size(), c.has_kv_put() ? 1 : c.kv_puts().puts_size());
      EXPECT_EQ(batches::size_of(frame_kind::command, bytes), c.kv_puts().puts_size());
      for (int i = 0; const auto& put : puts) {
        const auto& expected = c.has_kv_put() ? c.kv_put() : c.kv_puts().puts(i++);
        EXPECT_EQ(put.key, expected.key());
        EXPECT_EQ(put.value, expected.value());
        EXPECT_FALSE(expected.if_version_set());
      }
    }
    EXPECT_GT(accepted, 10U) << "a flipped bit in a key or value is still a put";
  }
}

TEST(batch_format, gets_are_read_as_protobuf_reads_them_or_declined) {
  pb::Query lone;
  lone.set_stale(true);
  lone.mutable_kv_get()->set_key(std::string(130, 'k'));
  for (const auto& good : {lone, gets_of({"a", "", "ccc"})}) {
    EXPECT_FALSE(operations_in(frame_kind::query, good.SerializeAsString()).empty());
    for (const auto& bytes : damaged_forms_of(good.SerializeAsString())) {
      const auto gets = operations_in(frame_kind::query, bytes);
      if (gets.empty()) continue;
      pb::Query q;
      ASSERT_TRUE(q.ParseFromString(bytes) && !q.has_who());
      ASSERT_EQ(gets.size(), q.has_kv_get() ? 1 : q.kv_gets().gets_size());
      EXPECT_EQ(batches::is_stale(bytes), q.stale());
      for (int i = 0; const auto& get : gets)
        EXPECT_EQ(get.key, q.has_kv_get() ? q.kv_get().key() : q.kv_gets().gets(i++).key());
    }
  }
}

TEST(batch_format, a_put_with_a_condition_or_a_sequence_is_not_plain) {
  auto conditional = fixture::put_command("k", "v");
  conditional.mutable_kv_put()->set_if_version_set(true);
  auto repeatable = fixture::put_command("k", "v");
  repeatable.set_client("c");
  repeatable.set_seq(1);
  auto batch = batch_of({{"a", "1"}, {"b", "2"}});
  batch.mutable_kv_puts()->mutable_puts(1)->set_if_version_set(true);
  for (const auto& c : {conditional, repeatable, batch})
    EXPECT_TRUE(operations_in(frame_kind::command, c.SerializeAsString()).empty());
}

TEST(batch_format, a_batch_among_other_fields_is_unreadable_and_a_huge_one_is_not_counted_out) {
  auto puts = batch_of({{"a", "1"}});
  EXPECT_EQ(subject_of(frame_kind::command, to_slice(puts)), subject::key_write);
  puts.set_seq(1);
  EXPECT_EQ(subject_of(frame_kind::command, to_slice(puts)), subject::unreadable);
  const auto gets = gets_of(std::vector<std::string>(5000, "k")).SerializeAsString();
  const auto stale = testing::from_text<pb::Query>("stale: true").SerializeAsString();
  EXPECT_EQ(subject_of(frame_kind::query, slice::copy_of(stale + gets)), subject::key_read);
  EXPECT_EQ(subject_of(frame_kind::query, slice::copy_of(gets + stale)), subject::unreadable);
  EXPECT_EQ(batches::size_of(frame_kind::query, gets), batches::operations_max + 1);
}

TEST(batch_format, requests_are_encoded_as_protobuf_encodes_them) {
  const auto puts = batch_of({{"a", std::string(300, 'v')}, {"b", ""}}).SerializeAsString();
  EXPECT_EQ(batches::encode(frame_kind::command, operations_in(frame_kind::command, puts)).text(),
            puts);
  const auto gets = gets_of({"a", "b"}).SerializeAsString();
  EXPECT_EQ(batches::encode(frame_kind::query, operations_in(frame_kind::query, gets)).text(),
            gets);
}

TEST(batch_format, answers_are_those_of_protobuf_and_are_split_again) {
  constexpr auto most = UINT64_MAX;
  const std::string value(20'000, 'v');
  const auto refusal = testing::from_text<pb::Answer>("error: 3 message: 'no'").SerializeAsString();
  const std::vector<batches::key_outcome> outcomes{
      {"k", value, most, {}}, {"l", {}, 1, {}}, {{}, {}, 0, refusal}, {}};
  const auto max = std::to_string(most);
  const auto head = " index: " + max + " term: 2 node: 3 ";
  const std::vector<std::string> expected{
      head + "kv { key: 'k' value: '" + value + "' version: " + max + " }",
      head + "kv { key: 'l' version: 1 }", head + "error: 3 message: 'no'", ""};
  const batches::answer_head numbers{log_index{most}, term{2}, node_id{3}};
  const auto encoded = batches::encode_answer(form::batch, numbers, outcomes);
  auto whole = testing::from_text<pb::Answer>(head);
  batches::answer_reader reader{encoded.text()};
  for (std::size_t i = 0; i < outcomes.size(); ++i) {
    const auto one = testing::from_text<pb::Answer>(expected[i]);
    *whole.mutable_kv_answers()->add_answers() = one;
    EXPECT_EQ(reader.next(), one.SerializeAsString());
    EXPECT_EQ(batches::encode_answer(form::lone, numbers, {&outcomes[i], 1}).text(),
              one.SerializeAsString());
  }
  EXPECT_EQ(encoded.text(), whole.SerializeAsString());
  EXPECT_FALSE(reader.next());
  EXPECT_FALSE(batches::answer_reader{encoded.text().substr(0, 100)}.next());
  batches::answer_reader refused{refusal};
  EXPECT_EQ(refused.next(), refusal);
  EXPECT_EQ(refused.next(), refusal);
}

TEST(batch_of_puts, each_put_has_its_own_version_and_outcome) {
  fixture f;
  raise_level_to(f, key_batches_level);
  const auto done = f.apply(batch_of({{"a", "1"}, {"", "empty"}, {"a", "3"}, {"b", "4"}}));
  const auto first = done.answer->index();
  ASSERT_EQ(done.refused_puts.size(), 1U);
  EXPECT_EQ(done.refused_puts[0].first, 1U);
  EXPECT_THAT(done.refused_puts[0].second, ::testing::HasSubstr("the key is empty"));
  EXPECT_EQ(code_of(*done.answer), errc::ok);
  EXPECT_EQ(f.get("a").kv().value(), "3");
  EXPECT_EQ(f.get("a").kv().version(), first + 2);
  EXPECT_EQ(f.get("b").kv().version(), first + 3);
  EXPECT_EQ(code_of(f.put_if("a", "5", first)), errc::conflict);
  EXPECT_EQ(f.put_if("a", "5", first + 2).kv().version(), first + 4);
}

TEST(batch_of_puts, a_version_is_not_issued_again_after_a_deletion_a_snapshot_or_a_recovery) {
  fixture f;
  raise_level_to(f, key_batches_level);
  const auto last = f.run(batch_of(testing::pairs(100, {"k", "v"}))).kv().version();
  f.del("k");
  fixture loaded;
  ASSERT_TRUE(loaded.sm.load(f.sm.view().encode({}).bytes()));
  EXPECT_EQ(loaded.sm.digest(), f.sm.digest());
  EXPECT_EQ(loaded.sm.size().keys, 0U);
  EXPECT_EQ(loaded.put("k", "v").kv().version(), last + 1);

  constexpr std::int64_t in_2100_ms = 4'102'444'800'000;
  f.sm.begin_cluster({.former = cluster_id{7}, .member = node_id{1}, .unix_ms = in_2100_ms});
  const auto recovered = f.run(batch_of({{"a", "1"}, {"b", "2"}})).kv().version();
  EXPECT_GT(recovered, last);
  EXPECT_LT(recovered, 1ULL << 53U) << "a JSON number holds it exactly";
}

TEST(batch_of_puts, has_at_most_a_thousand_puts) {
  fixture f;
  raise_level_to(f, key_batches_level);
  auto full = batch_of(testing::pairs(batches::operations_max, {"k", "v"}));
  const auto last = f.run(full).kv().version();
  EXPECT_EQ(f.put("k", "next").kv().version(), last + 1) << "the next entry's versions follow";
  *full.mutable_kv_puts()->add_puts() = full.kv_puts().puts(0);
  EXPECT_EQ(code_of(f.run(full)), errc::invalid_argument);
  full.mutable_kv_puts()->clear_puts();
  EXPECT_EQ(code_of(f.run(full)), errc::invalid_argument);
  EXPECT_EQ(f.get("k").kv().value(), "next");
}

TEST(batch_of_puts, a_full_state_refuses_only_the_puts_that_would_grow_it) {
  fixture f;
  raise_level_to(f, key_batches_level);
  f.put("old", "value");
  testing::fill(f.sm);
  f.put("rest", std::string(limits::state_max_bytes - f.sm.size().bytes - 100, 'r'));
  const auto batch = batch_of({{"fits", "1"}, {"new", std::string(40, 'n')}, {"old", "other"}});
  std::uint64_t added = 0;
  const auto bytes = batch.SerializeAsString();
  EXPECT_FALSE(cannot_fail(f.sm.contents(), operations_in(frame_kind::command, bytes), added));
  const auto done = f.apply(batch);
  ASSERT_EQ(done.refused_puts.size(), 1U);
  EXPECT_EQ(done.refused_puts[0].first, 1U);
  EXPECT_EQ(f.get("fits").kv().value(), "1");
  EXPECT_EQ(f.get("old").kv().value(), "other");
  EXPECT_LE(f.sm.size().bytes, limits::state_max_bytes);
}

TEST(batch_of_puts, stored_keys_keep_their_versions_and_hashes_when_the_level_rises) {
  fixture f;
  raise_level_to(f, key_batches_level - 1);
  const auto old = f.put("old", "1");
  EXPECT_EQ(old.kv().version(), old.index());
  f.put("replaced", "2");
  EXPECT_NE(code_of(f.run(batch_of({{"early", "x"}, {"old", "x"}}))), errc::ok);
  const auto keys_sum = f.sm.contents().kv.sum();
  auto released_sum = hash_of(object_kind::kv, old.index(), "old", "1");
  released_sum += hash_of(object_kind::kv, old.index() + 1, "replaced", "2");
  EXPECT_EQ(keys_sum, released_sum);

  raise_level_to(f, key_batches_level);
  EXPECT_EQ(f.sm.contents().kv.sum(), keys_sum);
  EXPECT_GT(f.run(batch_of({{"new", "3"}, {"replaced", "4"}})).kv().version(), old.index() + 1);
  EXPECT_EQ(f.get("old").kv().version(), old.index());
  EXPECT_EQ(f.sm.digest(), f.sm.digest_from_scratch());
  machine loaded;
  ASSERT_TRUE(loaded.load(f.sm.view().encode({}).bytes()));
  EXPECT_EQ(loaded.digest(), f.sm.digest());
}

TEST(batch_of_gets, values_that_do_not_fit_into_the_answer_are_left_out) {
  fixture f;
  f.put("large", std::string(limits::value_max_bytes, 'v'));
  f.put("half", std::string(gets_answer_max_bytes / 2, 'v'));
  f.put("small", "v");
  found_keys found;
  const auto sizes = [&](const std::vector<std::string>& keys) {
    const auto query = gets_of(keys).SerializeAsString();
    get_keys(f.sm.contents(), operations_in(frame_kind::query, query), found);
    std::vector<std::size_t> out;
    for (const auto& one : found.outcomes) out.push_back(one.value.size());
    return out;
  };
  EXPECT_THAT(sizes({"large", "small"}), ::testing::ElementsAre(limits::value_max_bytes, 0));
  EXPECT_THAT(sizes({"half", "half", "missing", "small"}),
              ::testing::ElementsAre(gets_answer_max_bytes / 2, 0, 0, 1));
  EXPECT_EQ(found.outcomes[1].version, 0U);
  EXPECT_EQ(found.outcomes[1].refusal, "");
  EXPECT_THAT(std::string{found.outcomes[2].refusal}, ::testing::HasSubstr("does not exist"));
}

using key_model = std::map<std::string, std::string>;

key_model contents_of(const key_copy& copy) {
  key_model out;
  for (const auto& item : copy.items) out.emplace(item->key(), item->value());
  return out;
}

// The index grows and evicts, and items are overwritten in place while copies exist.
TEST(key_table, agrees_with_a_map_and_never_changes_a_copy) {
  std::mt19937_64 random{1};
  key_table table;
  key_model model;
  std::vector<std::pair<key_copy, key_model>> copies;
  for (std::uint64_t version = 1; version <= 60'000; ++version) {
    const auto key = "k" + std::to_string(random() % (1 + version / 20));
    const auto* found = table.find(hashed_key{key});
    ASSERT_EQ(found != nullptr, model.contains(key));
    if (found != nullptr) ASSERT_EQ(found->value(), model[key]);
    if (random() % 8 == 0) {
      ASSERT_EQ(table.erase(hashed_key{key}), model.erase(key) == 1);
      continue;
    }
    const auto& value = model[key] = std::string(random() % 200, static_cast<char>(version));
    table.put(hashed_key{key}, {value, {}, version, random() % 2 == 0});
    if (random() % 5000 == 0) copies.emplace_back(table.frozen(), model);
  }
  EXPECT_EQ(table.sum(), table.sum_from_scratch());
  copies.emplace_back(table.frozen(), model);
  for (const auto& [copy, expected] : copies) EXPECT_EQ(contents_of(copy), expected);
  std::uint64_t bytes = 0;
  for (const auto& [key, value] : model) bytes += kv_item::stored_bytes(key.size(), value.size());
  EXPECT_EQ(table.stored_bytes(), bytes);
}

}  // namespace
}  // namespace blixard::state
