#include "runtime/disks/replication/evidence.hpp"

#include <algorithm>
#include <iterator>
#include <utility>

#include "runtime/base/faults/injected_replication_bugs.hpp"

namespace blixard::replication {
namespace {

using version = block_versions::version;
using basis = verdict::basis;

std::vector<difference> verdicts_for(block_id block, const decision& d) {
  std::vector<difference> out;
  if (injected(replication_bug::verdict_ignored)) return out;
  std::ranges::copy_if(d.differences, std::back_inserter(out),
                       [block](const difference& one) { return one.id() == block && one.damaged; });
  return out;
}

/// Returns the checksum that a damaged version should have, or 0 if none proves the damage. A
/// recorded one holds for as long as the damaged content is unchanged.
block_sum missed_checksum(const version& v, std::span<const difference> recorded) {
  if (v.required != 0) return v.required == v.sum ? 0 : v.required;
  const auto same = std::ranges::find_if(
      recorded, [&v](const difference& one) { return one.first == v.sum && one.is_proven(); });
  return same == recorded.end() ? 0 : same->second;
}

/// Returns the checksum that decides all readable versions, or 0.
block_sum deciding_checksum(const block_versions& seen, std::span<const difference> recorded) {
  block_sum wanted = 0;
  for (const auto& v : seen.all) wanted = std::max(wanted, missed_checksum(v, recorded));
  const auto is_decided = [&](const version& v) {
    return v.sum == wanted || v.sum == unreadable_sum || missed_checksum(v, recorded) == wanted;
  };
  return std::ranges::all_of(seen.all, is_decided) ? wanted : 0;
}

/// A replica stays damaged if the guest overwrites a part of the block, and so is any equal one.
std::vector<version> undamaged_versions(const block_versions& seen,
                                        std::span<const difference> recorded) {
  const auto is_named = [&](const version& v) {
    if (v.sum == unreadable_sum || missed_checksum(v, recorded) != 0) return true;
    return std::ranges::any_of(recorded, [&v](const difference& one) {
      if (one.first == unreadable_sum && one.is_outvoted) return false;  // rewritten since
      return v.sum != one.second && (v.node == one.damaged || v.sum == one.first);
    });
  };
  auto out = seen.all;
  for (const auto& named : seen.all)
    if (is_named(named)) std::erase_if(out, [&](const version& v) { return v.sum == named.sum; });
  return out;
}

/// Returns true if the two may have got the block from each other, or from a third one that has
/// had it too. A source that differs now has changed since.
bool are_related(node_id a, node_id b, std::span<const version> outvoted, const decision& d) {
  const auto sources_of = [&d](node_id node) {
    const auto known = std::ranges::find(d.replicas, node, &replica::node);
    auto out = known == d.replicas.end() ? std::vector<node_id>{} : known->sources;
    out.push_back(node);
    return out;
  };
  const auto of_b = sources_of(b);
  return std::ranges::any_of(sources_of(a), [&](node_id source) {
    return std::ranges::count(of_b, source) != 0 &&
           std::ranges::count(outvoted, source, &version::node) == 0;
  });
}

verdict vote(std::vector<version> voters, const decision& d) {
  const auto votes_for = [&voters](const version& v) {
    return std::ranges::count(voters, v.sum, &version::sum);
  };
  const auto best = *std::ranges::max_element(voters, {}, votes_for);
  const auto votes = votes_for(best);
  if (votes < 2 || injected(replication_bug::majority_ignored)) return {};
  if (2 * votes <= std::ssize(voters)) return {basis::ambiguous};
  std::ranges::sort(voters, {}, [&best](const version& v) { return v.sum != best.sum; });
  const std::span<const version> outvoted{voters.begin() + votes, voters.end()};
  for (auto a = voters.begin(); a != voters.begin() + votes; ++a)
    for (auto b = voters.begin(); b != a; ++b)
      if (!are_related(a->node, b->node, outvoted, d) ||
          injected(replication_bug::related_replicas_vote))
        return {basis::majority, best.sum};
  return {basis::ambiguous};
}

}  // namespace

expectation expectation_of(std::span<const anomaly> all, std::uint64_t range) noexcept {
  const auto found = std::ranges::find(all, range, &anomaly::range);
  return found == all.end() ? expectation{} : found->stored;
}

/// An unreadable block cannot show that it is unchanged, so the change map has to.
bool may_repair(repair fix, expectation stored, block_sum has, block_sum gets) noexcept {
  if (!fix.accepts(gets) || (fix.is_void_if_written && stored.is_written)) return false;
  if (fix.damaged != unreadable_sum) return fix.damaged == any_content || fix.damaged == has;
  return stored.required() == gets || (stored.required() == 0 && fix.intact == 0);
}

std::optional<repair> repair_for(const anomaly& found) noexcept {
  if (!found.is_damage()) return {};
  if (found.sum != unreadable_sum && injected(replication_bug::copies_unchecked)) return {};
  const auto intact = found.stored.required();
  return repair{found.sum, intact, intact != 0};
}

std::optional<repair> repair_for(const difference& recorded) noexcept {
  if (!recorded.is_proven()) return {};
  return repair{recorded.first, recorded.second, true};
}

bool may_supply(repair fix, candidate from) noexcept {
  const bool is_current = from.has_all_writes || injected(replication_bug::repairs_from_stale);
  return fix.intact != 0 || (is_current && !from.has_known_damage);
}

std::vector<replica> idle_suppliers(const decision& d, node_id self, block_id block, repair fix) {
  std::vector<replica> out;
  for (auto c : d.replicas) {
    const candidate from{.has_all_writes = c.state == replica_state::in_sync && !d.open,
                         .has_known_damage = is_recorded_as_damaged(d, block, c.node)};
    if (fix.intact != 0) c.stamp = 0;
    if (c.node != self && !c.address.empty() && may_supply(fix, from)) out.push_back(std::move(c));
  }
  return out;
}

verdict judge(const block_versions& seen, const decision& d) {
  if (!d.uses_checksums) return {};
  const auto recorded = verdicts_for(seen.block, d);
  const auto holders_of = [&seen](block_sum sum) {
    return sum == 0 ? 0 : std::ranges::count(seen.all, sum, &version::sum);
  };
  const auto wanted = deciding_checksum(seen, recorded);
  if (holders_of(wanted) != 0) return {basis::checksum, wanted};
  if (const auto chosen = std::ranges::find(seen.all, d.chosen, &version::node);
      chosen != seen.all.end() && chosen->sum != unreadable_sum)
    return {basis::choice, chosen->sum};
  const auto left = undamaged_versions(seen, recorded);
  if (left.empty()) return {basis::lost, wanted};
  if (holders_of(left.front().sum) == std::ssize(left)) {
    const auto unreadable = std::ranges::count(seen.all, unreadable_sum, &version::sum);
    const bool has_excluded = std::ssize(left) + unreadable < std::ssize(seen.all);
    return {has_excluded ? basis::record : basis::agreement, left.front().sum};
  }
  // While both versions of a verdict exist, no write explains a third one.
  for (const auto& one : recorded)
    if (holders_of(one.first) != 0 && std::ranges::contains(left, one.second, &version::sum))
      return {basis::record, one.second};
  const auto voted = vote(left, d);
  const bool doubts_local =
      left.front().node != seen.all.front().node || holders_of(seen.doubted) != 0;
  return voted.by == basis::none && doubts_local ? verdict{basis::ambiguous} : voted;
}

/// A difference that a verification has reported stays for the user to decide. Otherwise the
/// target's version is saved if no write is known to explain the difference.
treatment treatment_of(const decision& d, const difference& seen, expectation stored,
                       bool has_all_writes) noexcept {
  const bool may_match =
      stored.sum != 0 && (seen.second == stored.sum || seen.second == unreadable_sum);
  const bool is_doubtful =
      (has_all_writes || may_match) && !injected(replication_bug::doubts_not_saved);
  auto out = is_doubtful ? treatment::save : treatment::overwrite;
  if (injected(replication_bug::differences_forgotten)) return out;
  for (const auto& one : d.differences) {
    if (one.id() != seen.id()) continue;
    const bool is_unchanged =
        one.is_between(seen.first, seen.second) && !(one.is_proven() && stored.is_written);
    out = std::max(out, is_unchanged ? treatment::leave : treatment::save);
  }
  return out;
}

bool may_be_only_good_version(const decision& d, block_id block, bool is_source_damaged,
                              bool is_overruled) noexcept {
  if (injected(replication_bug::differences_forgotten)) return false;
  return is_source_damaged || d.lists_difference_in(block) ||
         (d.has_more_differences && !is_overruled);
}

std::optional<repair> source_flaws::add(const anomaly& found, block_id block) {
  has_doubts = has_doubts || found.is_doubt();
  const auto fix = repair_for(found);
  if (!fix || damage.contains(found.range)) return {};
  if (damage.size() == differences_max) {
    has_more = true;
    return {};
  }
  damage[found.range] = found.as_damage_of({}, block);
  return fix;
}

void source_flaws::report(node_id source, node_id target, proposal& to) const {
  for (const auto& [range, one] : damage)
    for (const auto node : {source, target}) to.differences.emplace_back(one).damaged = node;
  to.rewritten = repaired;
  to.has_more_damage = has_more;
  to.has_doubts = has_doubts;
}

bool is_recorded_as_damaged(const decision& d, block_id block, node_id node) noexcept {
  return std::ranges::any_of(d.differences, [&](const difference& one) {
    return one.id() == block && one.damaged == node;
  });
}

}  // namespace blixard::replication
