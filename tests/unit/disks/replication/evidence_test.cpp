// The truth tables of the functions that judge blocks.
#include "runtime/disks/replication/evidence.hpp"

#include <gtest/gtest.h>

#include <map>
#include <optional>
#include <tuple>
#include <vector>

#include "runtime/disks/replication/tally.hpp"
#include "tests/unit/disks/replication/rig.hpp"

namespace blixard::replication {
namespace {

using by = verdict::basis;
constexpr block_sum good = 11;
constexpr block_sum rot = 13;
constexpr block_sum newer = 15;

struct block_case {
  const char* name;
  verdict expected;
  std::vector<block_sum> sums;           // of the nodes 1, 2, ...
  std::vector<block_sum> required = {};  // likewise
  std::vector<difference> recorded = {};
  std::vector<node_id> sources_of_third = {};
  node_id chosen = {};
  block_sum doubted = 0;

  [[nodiscard]] block_versions versions() const {
    block_versions out{.doubted = doubted};
    for (std::size_t i = 0; i < sums.size(); ++i)
      out.all.push_back({node_id{i + 1}, sums[i], i < required.size() ? required[i] : 0});
    return out;
  }
  [[nodiscard]] decision rules() const {
    return {.replicas = {{.node = third_id, .sources = sources_of_third}},
            .repair_from = local_id,
            .uses_checksums = true,
            .repairs_damage = true,
            .differences = recorded,
            .chosen = chosen};
  }
};

TEST(evidence, is_weighed_in_order) {
  const difference proven{0, 0, rot, good, local_id};
  const difference outvoted{0, 0, rot, good, local_id, true};
  for (const auto& c : std::vector<block_case>{
           {"nothing is known", {}, {rot, good}},
           {"a checksum", {by::checksum, good}, {rot, good}, {good}},
           {"a checksum beats the majority", {by::checksum, good}, {rot, rot, good}, {good, good}},
           {"and the choice", {by::checksum, good}, {rot, good}, {good}, {}, {}, local_id},
           {"but never a write", {}, {good, newer}, {good}},
           {"none has the checksum", {by::lost, good}, {rot, rot}, {good, good}},
           {"which can be accepted", {by::choice, rot}, {rot}, {good}, {}, {}, local_id},
           {"one is unreadable", {by::agreement, good}, {0, good}},
           {"and the other damaged", {by::lost, good}, {0, rot}, {good, good}},
           {"a recorded checksum", {by::checksum, good}, {rot, good}, {}, {proven}},
           {"a recorded majority", {by::record, good}, {rot, good}, {}, {outvoted}},
           {"and more rot since", {by::record, good}, {rot, 17, good}, {}, {outvoted}},
           {"which may be a write", {by::ambiguous}, {19, 17, good}, {}, {outvoted}},
           {"a verdict outlasts a write", {by::record, newer}, {17, newer}, {}, {proven}},
           {"and beats the majority", {by::record, newer}, {17, newer, 17}, {}, {proven}},
           {"but not the choice", {by::choice, rot}, {rot, good}, {}, {outvoted}, {}, local_id},
           {"a majority", {by::majority, good}, {rot, good, good}},
           {"from the outvoted one", {by::majority, good}, {rot, good, good}, {}, {}, {local_id}},
           {"from each other", {by::ambiguous}, {rot, good, rot}, {}, {}, {local_id}},
           {"a tie", {by::ambiguous}, {rot, good, rot, good}},
           {"the local one has no say", {by::ambiguous}, {0, good, rot}},
           {"a checksum in doubt", {by::ambiguous}, {rot, good}, {}, {}, {}, {}, good}})
    EXPECT_EQ(judge(c.versions(), c.rules()), c.expected) << c.name;
}

TEST(evidence, only_a_checksum_overwrites_the_readable_replica_of_a_running_guest) {
  const auto repairs = [](const block_case& c, bool has_guest) {
    tally found{local_id, std::vector{remote_id, third_id}, has_guest};
    return found.add(c.versions(), 0, c.rules()).size();
  };
  EXPECT_EQ(repairs({.sums = {rot, good, good}}, true), 0U);
  EXPECT_EQ(repairs({.sums = {rot, good, good}}, false), 1U);
  EXPECT_EQ(repairs({.sums = {rot, good, good}, .required = {good}}, true), 1U);
  EXPECT_EQ(repairs({.sums = {0, good, good}}, true), 1U);
  EXPECT_EQ(repairs({.sums = {good, rot, good}}, true), 1U);
}

TEST(evidence, an_old_version_replaces_an_unreadable_block_only_while_it_is_provably_unwritten) {
  EXPECT_TRUE(may_repair({unreadable_sum, good}, {good, true}, unreadable_sum, good));
  EXPECT_FALSE(may_repair({unreadable_sum, good}, {good, false}, unreadable_sum, good));
  EXPECT_FALSE(may_repair({unreadable_sum, good}, {}, unreadable_sum, good));
  EXPECT_FALSE(may_repair({}, {good, true}, unreadable_sum, rot));
  EXPECT_TRUE(may_repair({}, {}, unreadable_sum, newer));
  EXPECT_FALSE(may_repair({rot, good}, {}, newer, good));
}

TEST(evidence, a_write_voids_a_waiting_repair_even_if_it_equals_the_damage) {
  for (const auto fix : {repair_for(anomaly{0, rot, {good, true}}),
                         repair_for(difference{0, 0, rot, good, local_id})}) {
    ASSERT_TRUE(fix);
    EXPECT_TRUE(may_repair(*fix, {good, true}, rot, good));
    EXPECT_FALSE(may_repair(*fix, {.is_written = true}, rot, good));
  }
}

TEST(evidence, a_stamp_proves_a_record_if_it_is_complete_and_as_new) {
  EXPECT_TRUE(proves(complete_stamp(5), {.stamp = 5}));
  EXPECT_TRUE(proves(complete_stamp(6), {.stamp = 5}));
  EXPECT_FALSE(proves(complete_stamp(4), {.stamp = 5}));
  EXPECT_FALSE(proves(partial_stamp(6), {.stamp = 5}));
  EXPECT_FALSE(proves({6, stamp::condition::restored}, {.stamp = 5}));
  EXPECT_TRUE(proves({}, {.stamp = 0}));
}

TEST(evidence, a_source_is_repaired_if_it_is_unreadable_or_a_checksum_proves_the_damage) {
  using terms = std::optional<std::tuple<block_sum, block_sum, bool>>;
  const auto terms_for = [](const auto& flaw) -> terms {
    return repair_for(flaw).transform([](repair fix) {
      return std::tuple{fix.damaged, fix.intact, fix.is_void_if_written};
    });
  };
  EXPECT_EQ(terms_for(anomaly{0, rot, {good, true}}), terms({rot, good, true}));
  EXPECT_EQ(terms_for(anomaly{0, rot, {good, false}}), terms{});
  EXPECT_EQ(terms_for(anomaly{0, newer, {.is_written = true}}), terms{});
  EXPECT_EQ(terms_for(anomaly{0, unreadable_sum, {good, true}}), terms({0, good, true}));
  EXPECT_EQ(terms_for(anomaly{0, unreadable_sum, {good, false}}), terms({0, 0, false}));
  EXPECT_EQ(terms_for(difference{0, 0, rot, good, local_id}), terms({rot, good, true}));
  EXPECT_EQ(terms_for(difference{0, 0, rot, good, local_id, true}), terms{}) << "outvoted";
  EXPECT_EQ(terms_for(difference{0, 0, rot, good, {}}), terms{}) << "undecided";
  EXPECT_EQ(terms_for(difference{0, 0, unreadable_sum, good, local_id}), terms{});
}

TEST(evidence, without_a_checksum_only_a_current_and_undamaged_replica_supplies_a_block) {
  struct row {
    block_sum intact;
    bool has_all_writes, has_known_damage, may_supply;
  };
  for (const auto& r : std::vector<row>{{0, true, false, true},
                                        {0, true, true, false},
                                        {0, false, false, false},
                                        {0, false, true, false},
                                        {good, true, false, true},
                                        {good, true, true, true},
                                        {good, false, false, true},
                                        {good, false, true, true}})
    EXPECT_EQ(may_supply({.intact = r.intact}, {r.has_all_writes, r.has_known_damage}),
              r.may_supply)
        << r.intact << " " << r.has_all_writes << " " << r.has_known_damage;
}

TEST(evidence, a_replica_of_an_idle_disk_is_current_if_it_is_in_sync_and_the_disk_is_closed) {
  using enum replica_state;
  decision d{.replicas = {{node_id{1}, in_sync, 5, 0, "local"},
                          {node_id{2}, in_sync, 5, 0, "current"},
                          {node_id{3}, in_sync, 5, 0, "damaged in block 7"},
                          {node_id{4}, out, 4, 0, "out of date"},
                          {node_id{5}, in_sync, 5, 0, ""}},
             .differences = {{0, 7, rot, good, third_id}}};
  using nodes_and_stamps = std::map<std::uint64_t, std::uint64_t>;
  const auto suppliers = [&d](std::uint64_t block, block_sum intact) {
    nodes_and_stamps all;
    for (const auto& c : idle_suppliers(d, local_id, {0, block}, {.intact = intact}))
      all[c.node.value()] = c.stamp;
    return all;
  };
  EXPECT_EQ(suppliers(6, 0), (nodes_and_stamps{{2, 5}, {3, 5}}));
  EXPECT_EQ(suppliers(7, 0), (nodes_and_stamps{{2, 5}}));
  d.open = true;
  EXPECT_EQ(suppliers(6, 0), nodes_and_stamps{});
  EXPECT_EQ(suppliers(7, good), (nodes_and_stamps{{2, 0}, {3, 0}, {4, 0}}));
}

TEST(evidence, a_comparison_saves_what_no_write_explains_and_leaves_a_reported_difference) {
  using enum treatment;
  struct row {
    const char* name;
    treatment expected;
    block_sum target;  // the source has `rot`
    expectation stored = {};
    bool has_all_writes = false;
    std::vector<difference> recorded = {};
  };
  const difference undecided{0, 0, rot, good, {}};
  const difference proven{0, 0, rot, good, local_id};
  for (const auto& r : std::vector<row>{
           {"a missed write explains it", overwrite, good},
           {"the target has missed no write", save, good, {}, true},
           {"it has the stored checksum", save, good, {good}},
           {"it may have it", save, unreadable_sum, {good}},
           {"it has another", overwrite, newer, {good}},
           {"the difference was reported", leave, good, {}, false, {undecided}},
           {"it has changed since", save, newer, {}, false, {undecided}},
           {"the damage was proven", leave, good, {}, false, {proven}},
           {"the guest has written the same", save, good, {.is_written = true}, false, {proven}}})
    EXPECT_EQ(treatment_of({.differences = r.recorded}, {0, 0, rot, r.target, {}}, r.stored,
                           r.has_all_writes),
              r.expected)
        << r.name;
}

TEST(evidence, a_target_may_have_the_only_good_version_wherever_the_source_is_in_question) {
  struct row {
    bool is_source_damaged, is_listed, has_more, is_overruled, expected;
  };
  for (const auto& r : std::vector<row>{{false, false, false, false, false},
                                        {true, false, false, false, true},
                                        {false, true, false, false, true},
                                        {false, false, true, false, true},
                                        {false, false, true, true, false},
                                        {true, false, true, true, true},
                                        {false, true, true, true, true}}) {
    const decision d{.differences = {{r.is_listed ? 0U : 1U, 7, rot, good, {}}},
                     .has_more_differences = r.has_more};
    EXPECT_EQ(may_be_only_good_version(d, {0, 7}, r.is_source_damaged, r.is_overruled), r.expected)
        << r.is_source_damaged << r.is_listed << r.has_more << r.is_overruled;
  }
}

TEST(evidence, a_copy_reports_each_damaged_block_for_both_replicas_up_to_a_limit) {
  source_flaws flaws;
  EXPECT_FALSE(flaws.add({0, newer, {.is_written = true}}, {1, 0}));
  EXPECT_FALSE(flaws.has_doubts);
  EXPECT_FALSE(flaws.add({0, rot, {good, false}}, {1, 0}));
  EXPECT_TRUE(flaws.add({0, rot, {good, true}}, {1, 0}));
  EXPECT_FALSE(flaws.add({0, rot, {good, true}}, {1, 0})) << "it is known";
  proposal found;
  flaws.report(local_id, remote_id, found);
  EXPECT_EQ(found,
            (proposal{.differences = {{1, 0, rot, good, local_id}, {1, 0, rot, good, remote_id}},
                      .has_doubts = true}));

  for (std::uint64_t at = 1; at < differences_max; ++at) EXPECT_TRUE(flaws.add({at}, {1, at}));
  EXPECT_TRUE(flaws.allows_copy(true));
  EXPECT_FALSE(flaws.add({differences_max}, {1, differences_max}));
  EXPECT_FALSE(flaws.allows_copy(true)) << "to a complete replica";
  EXPECT_TRUE(flaws.allows_copy(false));
  flaws.report(local_id, remote_id, found);
  EXPECT_TRUE(found.has_more_damage);
}

/// Reports `count` ranges as unreadable in every job, and returns the relay when it is at rest.
rig resynchronised_despite_bad_ranges(std::uint64_t count) {
  rig r({replica_state::in_sync, replica_state::out});
  r.finish_jobs();
  r.decide_open();
  r.connect(remote_id, complete_stamp(3));
  for (auto all = r.take_actions(); !all.empty(); all = r.take_actions()) {
    for (const auto& a : all) {
      for (auto range = a.ranges.first; range < std::min(a.ranges.end(), count); ++range)
        r->found_anomalies(a.job, std::vector<anomaly>{{range}});
      a.what == kind::pause_guest ? r->paused(r.now()) : r->finished(a.job, 0, r.now());
    }
    if (r.proposes(change::rewrite, remote_id)) r.decide_state(remote_id, replica_state::rewritten);
  }
  return r;
}

TEST(evidence, a_resynchronisation_reports_bad_ranges_and_spoils_no_replica_for_too_many) {
  auto some = resynchronised_despite_bad_ranges(differences_max);
  ASSERT_TRUE(some.proposes(change::in_sync, remote_id));
  EXPECT_EQ(some->wanted()->differences.size(), 2 * differences_max);
  EXPECT_FALSE(some->can_read_from(remote_id, {0, 1}));
  auto many = resynchronised_despite_bad_ranges(differences_max + 1);
  EXPECT_EQ(many.why(remote_id), source_is_damaged);
  EXPECT_EQ(many->decided().replicas.at(1).state, replica_state::out);
}

/// A running guest with three replicas, whose jobs succeed and whose changes the cluster accepts.
struct three_replicas {
  three_replicas() {
    for (const auto node : {remote_id, third_id}) r.connect(node, complete_stamp(5));
    (void)run_until_remote_repair();
    r.decide_open();
    (void)run_until_remote_repair();
  }
  void lose(node_id node) {
    r->lost(node, "reset", r.now());
    (void)run_until_remote_repair();
  }
  void reconnect(node_id node) { r.connect(node, stamps.at(node)); }

  std::optional<action> run_until_remote_repair() {
    for (int round = 0; round < 100; ++round) {
      const auto repairs = r.take_actions(kind::repair_remote);
      if (!repairs.empty()) return repairs.front();
      for (const auto& a : r.take_actions()) complete(a);
      for (const auto node : {remote_id, third_id}) {
        if (r.proposes(change::out, node)) r.decide_state(node, replica_state::out);
        if (r.proposes(change::rewrite, node)) r.decide_state(node, replica_state::rewritten);
        if (r.proposes(change::in_sync, node)) r.decide_state(node, replica_state::in_sync);
      }
      r.advance(20);
    }
    return std::nullopt;
  }
  void complete(const action& a) {
    if (a.what == kind::write_stamp) stamps[a.replica] = a.mark;
    if (a.what == kind::copy_ranges && a.replica == remote_id) copied.push_back(a.ranges.first);
    if (a.what == kind::pause_guest)
      r->paused(r.now());
    else if (a.what == kind::repair_local)
      r->repaired(a.job, true, r.now());
    else if (a.job != 0)
      r->finished(a.job, 0, r.now());
  }

  rig r{std::vector(3, replica_state::in_sync)};
  std::map<node_id, stamp> stamps;
  std::vector<std::uint64_t> copied;  // the ranges that node 2 was sent
};

TEST(evidence, a_replica_that_misses_a_repair_gets_the_range_when_it_returns) {
  enum class outcome : std::uint8_t { done, link_lost, refused };
  for (const auto how : {outcome::done, outcome::link_lost, outcome::refused}) {
    SCOPED_TRACE(static_cast<int>(how));
    three_replicas all;
    auto& r = all.r;
    all.lose(third_id);
    r.decide([](decision& d) {
      d.differences = {{0, 7, unreadable_sum, 0, remote_id}};
      rig::of(d, local_id).sources = {third_id};  // so that the relay need not report that
    });
    r->unreadable({7, 1}, r.now());
    all.reconnect(third_id);
    const auto passed_on = all.run_until_remote_repair().value_or(action{});
    ASSERT_EQ(passed_on.replica, remote_id);
    if (how == outcome::link_lost) r->lost(remote_id, "reset", r.now());
    r->repaired(passed_on.job, how == outcome::done, r.now());
    EXPECT_EQ(r.mode_of(remote_id) == mode::mirroring, how == outcome::done);
    all.lose(remote_id);
    all.reconnect(remote_id);
    EXPECT_FALSE(all.run_until_remote_repair());
    EXPECT_EQ(r.mode_of(remote_id), mode::mirroring);
    EXPECT_EQ(all.copied, std::vector<std::uint64_t>(how == outcome::done ? 0 : 1, 7));
  }
}

TEST(evidence, after_a_crash_no_uncompared_replica_replaces_what_the_guest_has_read) {
  for (const bool has_crashed : {false, true}) {
    rig r({replica_state::in_sync, replica_state::in_sync}, has_crashed);
    r.connect(remote_id, complete_stamp(5));
    r.finish_jobs();
    r.decide_open();
    r->was_read({7, 1});
    EXPECT_TRUE(r->can_read_from(remote_id, {6, 1}));
    EXPECT_EQ(r->can_read_from(remote_id, {6, 2}), !has_crashed);
    r.catch_up();
    r->was_read({7, 1});
    EXPECT_TRUE(r->can_read_from(remote_id, {6, 2}));
  }
}

}  // namespace
}  // namespace blixard::replication
