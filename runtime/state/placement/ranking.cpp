// See ranking.hpp.
#include "runtime/state/placement/ranking.hpp"

#include <algorithm>
#include <string_view>

#include "messages/check.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/placement/feasibility.hpp"

namespace blixard::state {

bool ranking::can_advance(const pb::VmSpec& spec, const plan_options& o) noexcept {
  return o.rejected_max == 0 && o.listed_max <= ranked_max / 2 && spec.ports().empty() &&
         spec.devices().empty() && spec.placement().spread().empty();
}

ranking::ranking(const inventory& in, const pb::VmSpec& spec, const plan_options& options)
    : version_(in.version),
      spec_(std::make_shared<const pb::VmSpec>(spec)),
      avoid_(options.avoid.begin(), options.avoid.end()),
      locations_(options.locations.begin(), options.locations.end()),
      options_(options),
      is_round_robin_(spec.placement().strategy() == pb::STRATEGY_ROUND_ROBIN),
      last_(in.round_robin),
      decision_(std::make_unique<pb::Decision>()) {
  options_.avoid = avoid_;
  options_.locations = locations_;
  decision_->set_inventory_version(in.version.value());
  auto all = score_all(make_request(in, *spec_, options_), options_.rejected_max, *decision_);
  fitting_ = all.size();
  decision_->set_fitting(static_cast<std::uint32_t>(fitting_));
  if (can_advance(*spec_, options_)) keep_best(all);
  if (is_round_robin_) score_by_turn(all, last_);
  put_best_first(all, options_.listed_max);
  choose(all, options_.listed_max, *decision_);
}

ranking::ranking(const ranking& other)
    : version_(other.version_),
      spec_(other.spec_),
      avoid_(other.avoid_),
      locations_(other.locations_),
      options_(other.options_),
      is_round_robin_(other.is_round_robin_),
      last_(other.last_),
      decision_(std::make_unique<pb::Decision>(*other.decision_)),
      fitting_(other.fitting_),
      ranked_(other.ranked_),
      bound_(other.bound_) {
  options_.avoid = avoid_;
  options_.locations = locations_;
}

ranking::~ranking() = default;

std::size_t ranking::bytes() const {
  return sizeof *this + spec_->SpaceUsedLong() + decision_->SpaceUsedLong() +
         ranked_.size() * sizeof(scored);
}

/// `all` is sorted by id, and stays so for round robin.
void ranking::keep_best(std::vector<scored>& all) {
  const auto kept = std::min(ranked_max, all.size());
  const auto end = static_cast<std::ptrdiff_t>(kept);
  if (is_round_robin_) {
    const auto first = std::ranges::upper_bound(all, last_, {}, &scored::node) - all.begin();
    for (std::size_t i = 0; i < kept; ++i)
      ranked_.push_back(all[(static_cast<std::size_t>(first) + i) % all.size()]);
    if (kept < all.size()) bound_ = all[(static_cast<std::size_t>(first) + kept) % all.size()];
  } else {
    if (kept < all.size()) {
      std::ranges::nth_element(all, all.begin() + end, is_better);
      bound_ = all[kept];
    }
    std::sort(all.begin(), all.begin() + end, is_better);
    ranked_.assign(all.begin(), all.begin() + end);
  }
}

std::uint64_t ranking::turn_of(node_id id) const noexcept {
  return id.value() - last_.value() - 1;  // wraps around: the node chosen last comes last
}

bool ranking::precedes(const scored& a, const scored& b) const noexcept {
  return is_round_robin_ ? turn_of(a.node) < turn_of(b.node) : is_better(a, b);
}

bool ranking::advance(const inventory& to) {
  if (!can_advance(*spec_, options_) || to.version < version_) return false;
  auto r = make_request(to, *spec_, options_);
  if (!find_changes(to, r.group) || (is_round_robin_ && !advance_round_robin(to.round_robin)))
    return false;
  for (const auto& c : changed_) {
    r.members = c.members;
    if (c.before->info)
      if (const auto old_score = score(r, *c.before)) remove_candidate(*old_score);
    r.members.reset();
    if (const auto* now = to.find(c.id))
      if (const auto new_score = score(r, *now)) add_candidate(*new_score);
  }
  version_ = to.version;
  return write();
}

/// If a node has changed several times, its state before the earliest change is used.
bool ranking::find_changes(const inventory& to, std::string_view group) {
  changed_.clear();
  return to.recent.for_each_since(version_, [&](const node_change& c) {
    auto known = std::ranges::find(changed_, c.before.id, &changed_node::id);
    if (known == changed_.end()) {
      if (changed_.size() == rescored_max) return false;
      known = changed_.insert(known, {c.before.id, nullptr, std::nullopt});
    }
    known->before = &c.before;
    if (!group.empty() && c.group == group) known->members = c.members;
    return true;
  });
}

/// Moves the nodes that have had their turn to the end of the round.
bool ranking::advance_round_robin(node_id last) {
  if (last == last_) return true;
  const auto passed = turn_of(last);
  if (!keeps_all_fitting() && turn_of(bound_.node) <= passed) return false;
  const auto had = std::ranges::partition_point(
      ranked_, [&](const scored& s) { return turn_of(s.node) <= passed; });
  if (keeps_all_fitting())
    std::rotate(ranked_.begin(), had, ranked_.end());
  else
    ranked_.erase(ranked_.begin(), had);
  last_ = last;
  return true;
}

std::deque<scored>::iterator ranking::position_of(const scored& one) noexcept {
  // Check the ends first: the node that receives a VM was usually the best and is now the worst.
  if (ranked_.empty() || !precedes(ranked_.front(), one)) return ranked_.begin();
  if (precedes(ranked_.back(), one)) return ranked_.end();
  return std::ranges::lower_bound(ranked_, one,
                                  [&](const scored& a, const scored& b) { return precedes(a, b); });
}

void ranking::remove_candidate(const scored& old_score) {
  const auto at = position_of(old_score);
  if (at != ranked_.end() && at->node == old_score.node) ranked_.erase(at);
  CHECK_GT(fitting_, std::size_t{0});
  --fitting_;
}

void ranking::add_candidate(const scored& new_score) {
  const bool kept = keeps_all_fitting() || precedes(new_score, bound_);
  ++fitting_;
  if (!kept) return;
  ranked_.insert(position_of(new_score), new_score);
  if (ranked_.size() <= ranked_max) return;
  bound_ = ranked_.back();
  ranked_.pop_back();
}

bool ranking::write() {
  if (fitting_ == 0) return false;
  const auto listed = std::min(std::max(options_.listed_max, std::size_t{1}), fitting_);
  decision_->set_inventory_version(version_.value());
  decision_->set_fitting(static_cast<std::uint32_t>(fitting_));
  decision_->clear_fixes();
  if (is_round_robin_) return write_by_turn(listed);
  if (ranked_.size() < listed) return false;
  first_.assign(ranked_.begin(), ranked_.begin() + static_cast<std::ptrdiff_t>(listed));
  choose(first_, options_.listed_max, *decision_);
  return true;
}

/// A node's turn adds a positive score, and any penalty makes the total 0 or less. Once enough
/// nodes without a penalty are found, no node with a later turn can be better.
bool ranking::write_by_turn(std::size_t listed) {
  first_.clear();
  std::size_t without_penalty = 0;
  for (std::size_t i = 0; i < ranked_.size() && without_penalty < listed; ++i) {
    auto one = ranked_[i];
    if (one.score == 0) ++without_penalty;
    one.score += share(fitting_ - i, fitting_);
    first_.push_back(one);
  }
  if (without_penalty < listed && !keeps_all_fitting()) return false;
  put_best_first(first_, listed);
  choose(first_, options_.listed_max, *decision_);
  return true;
}

}  // namespace blixard::state
