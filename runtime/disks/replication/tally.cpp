#include "runtime/disks/replication/tally.hpp"

#include <algorithm>

#include "runtime/base/faults/injected_replication_bugs.hpp"

namespace blixard::replication {
namespace {

using enum verdict::basis;

bool names_damage(const verdict& v) {
  return v.by == checksum || v.by == record || v.by == majority || v.by == lost;
}

/// The schedule repairs only what is proven.
bool is_repair_wanted(const verdict& v, const decision& d) {
  if (!d.repairs_damage && !injected(replication_bug::verify_repairs)) return false;
  return v.by <= (d.is_scheduled ? agreement : choice);
}

void add_differences(const block_versions& seen, const verdict& found,
                     std::vector<difference>& to) {
  const auto [disk, index] = seen.block;
  for (auto v = seen.all.begin(); v != seen.all.end(); ++v) {
    const bool is_readable = v->sum != unreadable_sum;
    if (!is_readable || (names_damage(found) && v->sum != found.good)) {
      const bool is_proven = found.by == checksum || found.by == lost;
      to.push_back({disk, index, v->sum, found.good, v->node, !is_proven});
      continue;
    }
    for (auto other = seen.all.begin(); other != v && !names_damage(found); ++other)
      if (const difference pair{disk, index, other->sum, v->sum, {}};
          other->sum != v->sum && other->sum != unreadable_sum && std::ranges::count(to, pair) == 0)
        to.push_back(pair);
  }
}

}  // namespace

tally::tally(node_id self, std::span<const node_id> others, bool has_guest)
    : self_(self), has_guest_(has_guest), all_{{{.node = self}}} {
  for (const auto node : others) all_.push_back({{.node = node}});
}

tally::compared& tally::of(node_id node) {
  return *std::ranges::find(all_, node, [](const compared& c) { return c.found.node; });
}

// --- blocks

void tally::count(const open_block& block, std::uint64_t range) {
  const auto local = block.seen.all.front().sum;
  const bool is_decided =
      names_damage(block.found) || (block.found.by == choice && !block.needs_stop);
  for (const auto& v : block.seen.all) {
    auto& f = of(v.node).found;
    if (v.sum == unreadable_sum) ++f.unreadable;
    if (v.sum == unreadable_sum || local == unreadable_sum || v.sum == local) continue;
    if (f.differing++ == 0 || range < f.first) f.first = range;
    if (is_decided) ++(v.sum == block.found.good ? f.intact : f.damaged);
  }
  if (block.found.by == majority) ++judged_.by_majority;
}

/// The other replicas get the block from the local one, so that is repaired first.
std::vector<repair_step> tally::repairs_for(const open_block& block) const {
  const auto& [by, good] = block.found;
  const auto holder = std::ranges::find(block.seen.all, good, &block_versions::version::sum)->node;
  std::vector<repair_step> out;
  for (const auto& v : block.seen.all) {
    if (v.sum == good) continue;
    repair fix{v.sum, good};
    if (v.sum == unreadable_sum && by == choice)
      fix.damaged = any_content;
    else if (v.sum == unreadable_sum && (by == agreement || v.node == self_))
      fix.intact = 0;  // the guest may have written since
    out.push_back({block.seen.block, v.node == self_ ? holder : self_, v.node, fix});
  }
  return out;
}

std::vector<repair_step> tally::add(const block_versions& seen, std::uint64_t range,
                                    const decision& d) {
  open_block block{seen, judge(seen, d)};
  const auto& [by, good] = block.found;
  const auto local = seen.all.front().sum;
  const bool replaces_local = by != none && local != unreadable_sum && local != good;
  const bool is_unproven = replaces_local && by != checksum && by <= choice;
  block.needs_stop = is_unproven && has_guest_;
  doubts_local_ = doubts_local_ || replaces_local;
  has_wrong_checksums_ = has_wrong_checksums_ || is_unproven;
  count(block, range);
  std::vector<repair_step> repairs;
  if (is_repair_wanted(block.found, d) && !block.needs_stop) {
    repairs = repairs_for(block);
    if (repairs.empty()) return {};  // the user has accepted what all replicas have
  }
  open_.push_back(std::move(block));
  return repairs;
}

void tally::add_unsettled(const block_versions& seen) {
  has_wrong_checksums_ = true;
  for (const auto& v : seen.all)
    if (v.sum != seen.all.front().sum) ++of(v.node).found.unsettled;
}

void tally::note_doubts(std::span<const anomaly> all) {
  has_doubts_ = has_doubts_ || std::ranges::any_of(all, &anomaly::is_doubt);
}

void tally::repaired(const repair_step& done) {
  const auto block =
      std::ranges::find(open_, done.block, [](const open_block& b) { return b.seen.block; });
  if (block == open_.end()) return;
  auto& all = block->seen.all;
  const auto good = block->found.by == none ? all.front().sum : block->found.good;
  auto& target = *std::ranges::find(all, done.target, &block_versions::version::node);
  if (done.target == self_ && target.sum == unreadable_sum) ++rewritten_;
  target.sum = good;
  if (std::ranges::count(all, good, &block_versions::version::sum) != std::ssize(all)) return;
  if (block->found.by == none) ++judged_.by_default;
  open_.erase(block);
}

// --- replicas

std::size_t tally::open_blocks_of(node_id node) const {
  return static_cast<std::size_t>(std::ranges::count_if(open_, [node](const open_block& b) {
    const auto v = std::ranges::find(b.seen.all, node, &block_versions::version::node);
    return v != b.seen.all.end() &&
           (v->sum != b.seen.all.front().sum || v->sum == unreadable_sum || b.found.by == lost);
  }));
}

bool tally::is_full(node_id node) const { return open_blocks_of(node) >= differences_max; }

void tally::cut_short(node_id node) { of(node).found.more = of(node).has_rest = true; }

bool tally::local_wins(const decision& d) const {
  if (injected(replication_bug::verify_repairs)) return true;
  return all_.front().found.unreadable == rewritten_ &&
         (d.chosen == self_ || (d.repair_from == self_ && !doubts_local_));
}

std::vector<repair_step> tally::repairs_by_default(node_id target) const {
  std::vector<repair_step> out;
  for (const auto& block : open_) {
    const auto local = block.seen.all.front().sum;
    for (const auto& v : block.seen.all)
      if (v.node == target && v.sum != local &&
          (block.found.by == none || block.found.good == local))
        out.push_back({block.seen.block, self_, target, {v.sum, local}});
  }
  return out;
}

void tally::overwrote_rest(node_id node) { of(node).has_rest = false; }

// --- the result

bool tally::may_keep_checksums(const decision& d) const {
  const auto is_covered = [this](const replica& c) {
    return (c.state != replica_state::in_sync && c.stamp == 0) ||
           std::ranges::any_of(all_, [&c](const compared& one) {
             return one.found.node == c.node && !one.has_rest;
           });
  };
  const auto is_proven = [](const open_block& b) {
    return b.found.by == checksum || (b.found.by == lost && b.seen.all.front().required != 0);
  };
  return !has_wrong_checksums_ && std::ranges::all_of(d.replicas, is_covered) &&
         std::ranges::all_of(open_, is_proven);
}

void tally::write_result(const decision& d, proposal& to) const {
  to.unreadable = all_.front().found.unreadable - rewritten_;
  to.rewritten = rewritten_;
  for (auto [found, has_rest] : std::span{all_}.subspan(1)) {
    found.repaired =
        !has_rest && open_blocks_of(found.node) == 0 && found.differing + found.unreadable != 0;
    to.found.push_back(found);
  }
  auto judged = judged_;
  const bool has_default = !doubts_local_ && to.unreadable == 0 &&
                           (!d.repairs_damage || d.is_scheduled || d.repair_from == self_);
  for (const auto& [seen, found, needs_stop] : open_) {
    if (d.uses_checksums) add_differences(seen, found, to.differences);
    if (needs_stop) ++judged.need_stop;
    if (found.by == lost) ++judged.lost;
    if (found.by == ambiguous || (found.by == none && !has_default)) ++judged.need_choice;
  }
  to.judged = judged;
  to.has_doubts = has_doubts_ && !may_keep_checksums(d);
}

}  // namespace blixard::replication
