// Tests incremental rankings. After an update, a ranking must give byte for byte the same decision
// as a full scan, and a burst of placements must rarely need a full scan.
#include "runtime/state/placement/ranking.hpp"

#include <gtest/gtest.h>

#include <random>

#include "tests/unit/state/helpers.hpp"
#include "tests/unit/tier.hpp"

namespace blixard::state {
namespace {

using testing::fixture;
using testing::GiB;

constexpr plan_options without_reasons{.listed_max = 8, .rejected_max = 0};

pb::VmSpec spec_with(pb::Strategy strategy) {
  auto s = fixture::spec_of("web");
  s.set_memory_bytes(GiB);
  s.mutable_placement()->set_strategy(strategy);
  fill_defaults(s);
  return s;
}

/// An inventory that changes at random. The changes need not be realistic: placement only has to
/// follow them.
class random_fleet {
 public:
  random_fleet(std::size_t nodes, std::uint64_t seed) : nodes_(nodes), random_(seed) {
    for (std::uint64_t id = 1; id <= nodes; ++id) change_node(id);
    next_version();
  }

  std::uint64_t below(std::uint64_t n) { return random_() % n; }

  std::shared_ptr<const inventory> publish() const {
    return std::make_shared<const inventory>(in_);
  }
  /// Places one VM with one vCPU and 1 GiB of memory.
  void place(node_id where) {
    remember(where.value());
    auto n = *in_.find(where);
    n.allocated += {1, GiB, 0};
    in_.nodes.put(std::move(n));
    in_.round_robin = where;
    next_version();
  }
  void change() {
    const auto what = below(100);
    const std::uint64_t many = what == 0 ? 2 * rescored_max : 1 + below(3);
    for (std::uint64_t i = 0; i < many; ++i) change_something();
    next_version();
  }

 private:
  void next_version() { in_.version = in_.version.next(); }
  void remember(std::uint64_t id, std::string group = {}) {
    in_.remember(node_id{id}, in_.version.next(), std::move(group));
  }

  void change_something() {
    const auto what = below(10);
    if (what < 4)
      change_amounts(some_node());
    else if (what < 7)
      change_group(some_node());
    else if (what < 9)
      change_node(some_node());
    else
      in_.round_robin = node_id{below(nodes_ + 2)};
    if (below(30) == 0) change_node(++nodes_);  // a new node joins
  }
  std::uint64_t some_node() { return 1 + below(nodes_); }

  void change_amounts(std::uint64_t id) {
    remember(id);
    auto n = *in_.find(node_id{id});
    n.allocated = {below(9), below(9) * GiB, below(2) * GiB};
    ++n.vms[below(phase_count)];  // must not affect placement
    in_.nodes.put(std::move(n));
  }
  void change_group(std::uint64_t id) {
    const auto group = group_name(below(4) == 0 ? "other" : "default", "g");
    remember(id, group);
    if (below(3) == 0)
      in_.groups.erase(group_probe{group, node_id{id}});
    else
      in_.groups.put({group, node_id{id}, static_cast<std::uint32_t>(1 + below(3))});
  }
  void change_node(std::uint64_t id) {
    remember(id);
    auto info = std::make_shared<pb::Node>(fixture::node_of(id, 4 + below(8)));
    info->set_state(below(4) != 0 ? pb::NODE_READY : static_cast<pb::NodeState>(below(7)));
    info->set_removed(below(50) == 0);
    auto& zone = *info->add_labels();
    zone.set_key("zone");
    zone.set_value(std::to_string(below(3)));
    const auto* old = in_.find(node_id{id});
    node_usage n = old == nullptr ? node_usage{} : *old;
    n.id = node_id{id};
    n.capacity = from_proto(info->capacity());
    n.info = std::move(info);
    in_.nodes.put(std::move(n));
  }

  inventory in_;
  std::uint64_t nodes_;
  std::mt19937_64 random_;
};

/// Repeats one placement request and reuses its ranking where possible, as the placement cache
/// does.
struct repeated_request {
  pb::VmSpec spec;
  plan_options options;
  std::unique_ptr<ranking> known;
  int scans = 0;

  const pb::Decision& ask(const std::shared_ptr<const inventory>& in) {
    if (known && known->advance(*in)) return known->decision();
    ++scans;
    known = std::make_unique<ranking>(*in, spec, options);
    return known->decision();
  }
};

/// Returns requests that cover all strategies and options.
std::vector<repeated_request> all_kinds(const std::vector<std::uint64_t>& gave_up) {
  std::vector<repeated_request> out;
  const auto add = [&](pb::VmSpec spec, plan_options options) {
    out.push_back({std::move(spec), options, nullptr});
  };
  for (const auto strategy :
       {pb::STRATEGY_MOST_AVAILABLE, pb::STRATEGY_LEAST_AVAILABLE, pb::STRATEGY_ROUND_ROBIN}) {
    const auto plain = spec_with(strategy);
    auto one = without_reasons;
    add(plain, one);
    one.seed = 77;
    add(plain, one);
    one.resident = node_id{3};
    one.avoid = gave_up;
    one.listed_max = 3;
    add(plain, one);
    for (const bool soft : {false, true}) {
      auto grouped = plain;
      grouped.mutable_placement()->set_anti_affinity_group("g");
      grouped.mutable_placement()->set_soft(soft);
      grouped.mutable_placement()->set_max_per_node(2);
      add(grouped, without_reasons);
      auto zoned = grouped;
      auto& where = *zoned.mutable_placement()->add_constraints();
      where.set_key("zone");
      where.set_value("1");
      add(zoned, {.avoid = gave_up, .listed_max = 0, .rejected_max = 0});
    }
    // listing rejected nodes always needs a full scan
    add(plain, {.listed_max = 8, .rejected_max = 2});
  }
  auto pinned = spec_with(pb::STRATEGY_MANUAL);
  pinned.mutable_placement()->set_node(2);
  add(pinned, without_reasons);
  auto large = spec_with(pb::STRATEGY_MOST_AVAILABLE);
  large.set_vcpus(11);  // fits only occasionally, and on few nodes
  add(large, without_reasons);
  return out;
}

TEST(ranking, matches_a_full_scan_after_random_changes) {
  const std::vector<std::uint64_t> gave_up{2, 5, 9};
  for (const std::size_t nodes : {3, 40, 1500}) {
    if (is_quick_tier() && nodes > 100) break;
    for (std::uint64_t seed = 0; seed < (nodes < 100 && !is_quick_tier() ? 20U : 2U); ++seed) {
      random_fleet fleet(nodes, seed);
      auto all = all_kinds(gave_up);
      int requests = 0;
      int scans = 0;
      for (int step = 0; step < 200; ++step) {
        fleet.change();
        const auto in = fleet.publish();
        for (std::size_t i = 0; i < all.size(); ++i) {
          if (fleet.below(3) == 0) continue;  // this ranking skips some versions
          auto& one = all[i];
          ++requests;
          ASSERT_EQ(one.ask(in).SerializeAsString(),
                    plan(*in, one.spec, one.options).SerializeAsString())
              << nodes << " nodes, seed " << seed << ", step " << step << ", request " << i << "\n"
              << one.known->decision().ShortDebugString();
        }
      }
      for (const auto& one : all) scans += one.options.rejected_max == 0 ? one.scans : 0;
      EXPECT_LT(scans, requests / 2)
          << "most requests must avoid a full scan: " << nodes << " nodes, seed " << seed;
    }
  }
}

TEST(ranking, a_burst_of_placements_of_one_shape_rarely_needs_a_full_scan) {
  constexpr int placements = 3000;
  for (const auto strategy :
       {pb::STRATEGY_MOST_AVAILABLE, pb::STRATEGY_LEAST_AVAILABLE, pb::STRATEGY_ROUND_ROBIN}) {
    for (const std::size_t nodes : {400, 2000}) {
      random_fleet fleet(nodes, 1);
      repeated_request one{spec_with(strategy), without_reasons, nullptr};
      for (int i = 0; i < placements; ++i) {
        const auto in = fleet.publish();
        const auto& decision = one.ask(in);
        if (decision.node() == 0) break;  // the cluster is full
        if (i % 50 == 0) {
          ASSERT_EQ(decision.SerializeAsString(),
                    plan(*in, one.spec, one.options).SerializeAsString());
        }
        fleet.place(node_id{decision.node()});
      }
      EXPECT_LE(one.scans,
                nodes <= ranked_max ? 2 : placements / (static_cast<int>(ranked_max) / 2))
          << nodes << " nodes, strategy " << strategy;
    }
  }
}

TEST(ranking, does_not_advance_if_a_full_scan_is_cheaper) {
  random_fleet fleet(rescored_max + 2, 1);
  const auto ask = [&](std::uint64_t changed) {
    ranking known(*fleet.publish(), spec_with(pb::STRATEGY_MOST_AVAILABLE), without_reasons);
    for (std::uint64_t id = 1; id <= changed; ++id) fleet.place(node_id{id});
    return known.advance(*fleet.publish());
  };
  EXPECT_TRUE(ask(rescored_max));
  EXPECT_FALSE(ask(rescored_max + 1));
}

TEST(ranking, does_not_advance_backwards_or_beyond_the_retained_changes) {
  random_fleet fleet(40, 1);
  const auto old = fleet.publish();
  const auto spec = spec_with(pb::STRATEGY_MOST_AVAILABLE);
  ranking known(*old, spec, without_reasons);
  for (std::size_t i = 0; i < recent_changes::kept; ++i) fleet.place(node_id{1});
  EXPECT_TRUE(known.advance(*fleet.publish())) << "one node, changed often";
  EXPECT_FALSE(known.advance(*old));
  for (std::size_t i = 0; i < 2 * recent_changes::kept + 1; ++i) fleet.place(node_id{1});
  EXPECT_FALSE(known.advance(*fleet.publish()));
}

}  // namespace
}  // namespace blixard::state
