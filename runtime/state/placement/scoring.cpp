// See scoring.hpp.
#include "runtime/state/placement/scoring.hpp"

#include <algorithm>
#include <array>

#include "messages/domain/levels.hpp"
#include "messages/domain/link_faults.hpp"
#include "messages/domain/networks.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/core/level.hpp"
#include "runtime/state/placement/feasibility.hpp"
#include "runtime/state/placement/mobility.hpp"

namespace blixard::state {
namespace {

// Scores are in millionths, so that every build orders them identically.
constexpr std::int64_t one = 1'000'000;
constexpr std::int64_t gave_up_penalty =
    1'000'000 * one;  // penalty for a node that gave up on the VM
constexpr std::int64_t emulation_penalty = 100'000 * one;
constexpr std::int64_t zone_members_max = 999;  // caps the zone penalty

struct pair_of_amounts {
  std::uint64_t used_after;
  std::uint64_t capacity;
};

std::array<pair_of_amounts, 3> after_placement(const request& r, const node_usage& n) noexcept {
  const resources used = used_without(r, n);
  const auto pool = main_pool_of(r.needs);
  return {{{used.vcpus + r.needs.vcpus, n.capacity.vcpus},
           {used.memory_bytes + r.needs.memory_bytes, n.capacity.memory_bytes},
           {used.in_pool(pool) + r.needs.in_pool(pool), n.capacity.in_pool(pool)}}};
}

std::int64_t mean_free_share(const request& r, const node_usage& n) noexcept {
  std::int64_t sum = 0;
  std::int64_t counted = 0;
  for (const auto& a : after_placement(r, n)) {
    if (a.capacity == 0) continue;
    sum += share(a.capacity - std::min(a.used_after, a.capacity), a.capacity);
    ++counted;
  }
  return counted == 0 ? 0 : sum / counted;
}

std::int64_t dominant_share(const request& r, const node_usage& n) noexcept {
  std::int64_t most = 0;
  for (const auto& a : after_placement(r, n))
    if (a.capacity != 0)
      most = std::max(most, share(std::min(a.used_after, a.capacity), a.capacity));
  return most;
}

/// Permutes node ids by the seed (xor and an odd multiplier form a bijection). Seed 0 keeps the
/// order.
std::uint64_t tie_breaker_of(node_id id, std::uint64_t seed) noexcept {
  return seed == 0 ? id.value() : (id.value() ^ seed) * 0x9E3779B97F4A7C15ULL;
}

std::int64_t base_score(const request& r, const node_usage& n) noexcept {
  switch (r.strategy) {
    case pb::STRATEGY_MOST_AVAILABLE:
      return mean_free_share(r, n);
    case pb::STRATEGY_LEAST_AVAILABLE:
      return dominant_share(r, n);
    case pb::STRATEGY_ROUND_ROBIN:  // scored later, by score_by_turn()
      return 0;
    case pb::STRATEGY_MANUAL:
      return one;
    case pb::Strategy_INT_MIN_SENTINEL_DO_NOT_USE_:
    case pb::Strategy_INT_MAX_SENTINEL_DO_NOT_USE_:
      break;
  }
  return 0;
}

/// Returns the penalty that ranks a node below the other candidates, however good its base score.
std::int64_t penalty(const request& r, const node_usage& n) noexcept {
  const auto gave_up = std::ranges::find(r.avoid, n.id.value());
  std::int64_t out =
      gave_up == r.avoid.end() ? 0 : gave_up_penalty * (gave_up - r.avoid.begin() + 1);
  // Sharing a node is worse than sharing a zone with any number of VMs.
  const std::int64_t zone_weight = r.spread.empty() ? 1 : zone_members_max + 1;
  if (r.soft && !r.group.empty()) {
    const auto here = group_members(r, n);
    if (here >= r.max_per_node) out += (here - r.max_per_node + 1) * zone_weight * one;
  }
  if (!r.spread.empty()) out += std::min<std::int64_t>(zone_members(r, n), zone_members_max) * one;
  return out;
}

}  // namespace

std::int64_t share(std::uint64_t part, std::uint64_t whole) noexcept {
  return static_cast<std::int64_t>(static_cast<unsigned __int128>(part) * one / whole);
}

std::optional<scored> score(const request& r, const node_usage& n) {
  if (is_excluded_node(r, n) || !find_objections(r, n, nullptr)) return std::nullopt;
  return score_fitting(r, n);
}

std::int64_t handicap_of(const inventory& in, const pb::VmSpec& spec,
                         const pb::Node& node) noexcept {
  const auto for_bad_link = has_bad_link(node) ? emulation_penalty / 2 : 0;
  if (in.level < problems_level || runs_a_command(spec)) return for_bad_link;
  const bool lacks_link = std::ranges::any_of(
      spec.nics(), [&](const pb::NicSpec& nic) { return lacks_network(node, nic.network()); });
  return for_bad_link + (has_kvm(node) ? 0 : emulation_penalty) +
         (lacks_link ? 2 * emulation_penalty : 0);
}

scored score_fitting(const request& r, const node_usage& n) noexcept {
  const auto handicap = handicap_of(r.in, r.spec, *n.info);
  return {n.id, base_score(r, n) - penalty(r, n) - handicap, tie_breaker_of(n.id, r.seed),
          handicap};
}

std::vector<scored> score_all(const request& r, std::size_t rejected_max, pb::Decision& out) {
  std::vector<scored> candidates;
  cheapest_fix fix;
  std::vector<objection> against;
  const auto can_list_more = [&] {
    return static_cast<std::size_t>(out.rejected_size()) < rejected_max;
  };
  const auto evaluate = [&](const node_usage& n) {
    if (is_excluded_node(r, n)) return;
    against.clear();
    if (find_objections(r, n, &against)) {
      candidates.push_back(score_fitting(r, n));
      return;
    }
    if (is_allowed_by_disk(r, n.id)) fix.offer(n.id, against);
    if (can_list_more()) describe(r, n, against, *out.add_rejected());
  };
  if (r.locations.empty()) {
    r.in.nodes.for_each(evaluate);
  } else {
    for (const auto id : r.locations)
      if (const auto* n = r.in.find(node_id{id})) evaluate(*n);
    // The other nodes cannot be chosen, and are only listed as rejected.
    if (can_list_more())
      r.in.nodes.for_each_from(node_id{}, [&](const node_usage& n) {
        if (!is_allowed_by_disk(r, n.id)) evaluate(n);
        return can_list_more();
      });
  }
  if (candidates.empty()) *out.mutable_fixes() = fix.fixes(r);
  return candidates;
}

void score_by_turn(std::vector<scored>& candidates, node_id last) {
  const auto first = std::ranges::upper_bound(candidates, last, {}, &scored::node);
  const auto start = static_cast<std::size_t>(first - candidates.begin());
  const auto n = candidates.size();
  for (std::size_t i = 0; i < n; ++i) candidates[(start + i) % n].score += share(n - i, n);
}

void put_best_first(std::vector<scored>& candidates, std::size_t listed) {
  const auto sorted = std::min(std::max(listed, std::size_t{1}), candidates.size());
  std::ranges::partial_sort(candidates, candidates.begin() + static_cast<std::ptrdiff_t>(sorted),
                            is_better);
}

void choose(std::span<const scored> best, std::size_t listed_max, pb::Decision& out) {
  out.clear_candidates();
  for (std::size_t i = 0; i < std::min(listed_max, best.size()); ++i) {
    auto* c = out.add_candidates();
    c->set_node(best[i].node.value());
    // A handicap that the best node has too, as in a cluster without KVM, is not shown.
    c->set_score(static_cast<double>(best[i].score + best.front().handicap) /
                 static_cast<double>(one));
  }
  out.set_node(best.empty() ? 0 : best.front().node.value());
}

}  // namespace blixard::state
