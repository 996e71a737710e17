// The truth tables of the functions that judge blocks.
#include "runtime/disks/replication/evidence.hpp"

#include <gtest/gtest.h>

#include <map>
#include <optional>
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
